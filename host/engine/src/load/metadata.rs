//! Validation of a core module's WIT metadata before it is decoded.
//!
//! The metadata is itself a component, and its decoder trusts its input: cyclic package
//! dependencies overflow the stack and abort the process. Only interfaces from one version
//! of `aedile:maintenance` are therefore allowed. The world may be defined in the plugin's
//! own package, if that has no interfaces.

use wasmparser::{
    ComponentType, ComponentTypeDeclaration, InstanceTypeDeclaration, Parser, Payload,
};

use super::scan::{check_type_depth, invalid};
use crate::error::LoadError;
use crate::text::{NAME_BYTES, sanitize_to};

/// Largest metadata, in bytes.
const MAX_BYTES: usize = 1 << 20;

pub(super) fn check(metadata: &[u8]) -> Result<(), LoadError> {
    if metadata.len() > MAX_BYTES {
        return Err(LoadError::TooComplex {
            what: "the size of the WIT metadata in bytes",
            found: metadata.len() as u64,
            limit: MAX_BYTES as u64,
        });
    }
    // The legacy encoding starts with its own version header.
    if !Parser::is_component(metadata) {
        return Err(LoadError::Wrap {
            detail: "its WIT metadata has an unknown format; build it with a newer wit-bindgen"
                .to_owned(),
        });
    }
    let mut names = Names::default();
    for payload in Parser::new(0).parse_all(metadata) {
        match payload.map_err(invalid)? {
            Payload::ComponentTypeSection(section) => {
                check_type_depth(metadata, section.range())?;
                for ty in section {
                    names.check_type(&ty.map_err(invalid)?)?;
                }
            }
            Payload::ComponentExportSection(_)
            | Payload::CustomSection(_)
            | Payload::Version { .. }
            | Payload::End(_) => {}
            _ => {
                return Err(LoadError::Wrap {
                    detail: "its WIT metadata contains more than types".to_owned(),
                });
            }
        }
    }
    Ok(())
}

/// The package of the interfaces seen so far, with its version.
#[derive(Default)]
struct Names<'m> {
    package: Option<(&'m str, &'m str)>,
}

impl<'m> Names<'m> {
    fn check_type(&mut self, ty: &ComponentType<'m>) -> Result<(), LoadError> {
        match ty {
            ComponentType::Component(declarations) => {
                for declaration in declarations {
                    match declaration {
                        ComponentTypeDeclaration::Type(ty) => self.check_type(ty)?,
                        ComponentTypeDeclaration::Import(import) => {
                            self.check_name(import.name.name)?
                        }
                        ComponentTypeDeclaration::Export { name, ty } => {
                            // A component is a world: it may be the plugin's own.
                            if !matches!(ty, wasmparser::ComponentTypeRef::Component(_)) {
                                self.check_name(name.name)?;
                            }
                        }
                        ComponentTypeDeclaration::CoreType(_)
                        | ComponentTypeDeclaration::Alias(_) => {}
                    }
                }
                Ok(())
            }
            ComponentType::Instance(declarations) => {
                for declaration in declarations {
                    match declaration {
                        InstanceTypeDeclaration::Type(ty) => self.check_type(ty)?,
                        InstanceTypeDeclaration::Export { name, .. } => {
                            self.check_name(name.name)?
                        }
                        InstanceTypeDeclaration::CoreType(_)
                        | InstanceTypeDeclaration::Alias(_) => {}
                    }
                }
                Ok(())
            }
            ComponentType::Defined(_) | ComponentType::Func(_) | ComponentType::Resource { .. } => {
                Ok(())
            }
        }
    }

    fn check_name(&mut self, name: &'m str) -> Result<(), LoadError> {
        let Some((package, rest)) = name.split_once('/') else {
            // The name of a function or a type.
            return Ok(());
        };
        let (_, version) = rest.split_once('@').unwrap_or((rest, ""));
        if package != super::world::PACKAGE {
            return Err(LoadError::ForeignImport {
                import: sanitize_to(name, NAME_BYTES),
            });
        }
        match self.package.replace((package, version)) {
            Some((_, before)) if before != version => Err(LoadError::Wrap {
                detail: format!(
                    "its WIT metadata mixes versions of {package}: {} and {}",
                    sanitize_to(before, NAME_BYTES),
                    sanitize_to(version, NAME_BYTES)
                ),
            }),
            _ => Ok(()),
        }
    }
}
