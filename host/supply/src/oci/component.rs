//! Reads a component's import and export names for the OCI config blob.

use wasmparser::{Parser, Payload};

use crate::SupplyError;

/// The names at the top level of a component.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct ComponentInterface {
    pub(super) imports: Vec<String>,
    pub(super) exports: Vec<String>,
}

/// Returns a component's imports and exports, or `None` for a core module.
pub(super) fn interface(module: &[u8]) -> Result<Option<ComponentInterface>, SupplyError> {
    let broken = |error: wasmparser::BinaryReaderError| SupplyError::NotWasm {
        reason: error.to_string(),
    };
    if Parser::is_core_wasm(module) {
        return Ok(None);
    }
    if !Parser::is_component(module) {
        return Err(SupplyError::NotWasm {
            reason: "the Wasm header is missing".to_owned(),
        });
    }
    let mut names = ComponentInterface::default();
    let mut depth = 0usize;
    for payload in Parser::new(0).parse_all(module) {
        match payload.map_err(broken)? {
            Payload::Version { .. } => depth += 1,
            Payload::End(_) => depth = depth.saturating_sub(1),
            Payload::ComponentImportSection(section) if depth == 1 => {
                for import in section {
                    let name = import.map_err(broken)?.name.name;
                    names.imports.push(name.to_owned());
                }
            }
            Payload::ComponentExportSection(section) if depth == 1 => {
                for export in section {
                    let name = export.map_err(broken)?.name.name;
                    names.exports.push(name.to_owned());
                }
            }
            _ => {}
        }
    }
    Ok(Some(names))
}
