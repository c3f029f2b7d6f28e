//! Converts a core module with WIT metadata to a component.

use wit_component::ComponentEncoder;

use super::metadata;
use super::scan::Scan;
use crate::error::LoadError;
use crate::options::EngineOptions;
use crate::text::sanitize;

/// Module names that WASI had before components.
const PREVIEW1: [&str; 2] = ["wasi_snapshot_preview1", "wasi_unstable"];

/// Returns the validated component and its scan.
pub(super) fn wrap(
    module: &[u8],
    scan: &Scan,
    options: &EngineOptions,
) -> Result<(Vec<u8>, Scan), LoadError> {
    check(scan)?;
    let component = encode(module)?;
    match Scan::of(&component, options) {
        Ok(scan) => Ok((component, scan)),
        // The module itself is valid, so its metadata is at fault.
        Err(LoadError::Invalid { detail }) => Err(LoadError::Wrap { detail }),
        Err(other) => Err(other),
    }
}

fn check(scan: &Scan) -> Result<(), LoadError> {
    if let Some((namespace, name)) = scan
        .core_imports
        .iter()
        .find(|(namespace, _)| PREVIEW1.contains(&namespace.as_str()))
    {
        return Err(LoadError::Preview1 {
            import: sanitize(&format!("{namespace}.{name}")),
        });
    }
    if scan.metadata.is_empty() {
        return Err(LoadError::NoWorld);
    }
    for metadata in &scan.metadata {
        metadata::check(metadata)?;
    }
    Ok(())
}

/// Converts a module that [`check`] has accepted.
pub(super) fn encode(module: &[u8]) -> Result<Vec<u8>, LoadError> {
    // The encoder expects toolchain output and may panic on malicious input.
    let encoded = std::panic::catch_unwind(|| {
        ComponentEncoder::default()
            .validate(false)
            .module(module)
            .and_then(ComponentEncoder::encode)
    });
    match encoded {
        Ok(encoded) => encoded.map_err(|error| LoadError::Wrap {
            detail: sanitize(&format!("{error:#}")),
        }),
        Err(_) => Err(LoadError::Wrap {
            detail: "its WIT metadata is malformed".to_owned(),
        }),
    }
}
