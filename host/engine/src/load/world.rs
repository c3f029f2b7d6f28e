//! Checks a component's import and export names against the plugin world. Types are checked
//! at link time.

use std::collections::BTreeSet;

use wasmparser::component_types::ComponentEntityType;
use wasmparser::types::Types;

use super::scan::Scan;
use crate::SERVED;
use crate::error::LoadError;
use crate::functions;
use crate::grant::Grant;
use crate::text::{NAME_BYTES, sanitize_to};

/// The package of the world.
pub(super) const PACKAGE: &str = "aedile:maintenance";
const EXPORTED: [&str; 2] = ["validate-config", "tick"];

pub(super) struct World {
    pub(super) version: String,
    pub(super) grants: Vec<Grant>,
    pub(super) functions: Vec<String>,
}

pub(super) fn check(scan: &Scan) -> Result<World, LoadError> {
    let types = &scan.types;
    let mut grants = BTreeSet::new();
    let mut functions = BTreeSet::new();
    if scan
        .imports
        .iter()
        .any(|name| name.starts_with("wasi:http/outgoing-handler@"))
    {
        grants.extend(Grant::of("http", "send"));
        functions.insert("http.send".to_owned());
    }
    for name in scan.imports.iter().filter(|name| !is_wasi(name)) {
        let foreign = || LoadError::ForeignImport {
            import: sanitize_to(name, NAME_BYTES),
        };
        let (interface, _) = parse_name(name)?.ok_or_else(foreign)?;
        let item = types.component_item_for_import(name).map(|item| item.ty);
        for function in instance_functions(types, item).ok_or_else(foreign)? {
            if !is_host_function(interface, &function) {
                return Err(LoadError::UnknownFunction {
                    interface: sanitize_to(interface, NAME_BYTES),
                    function: sanitize_to(&function, NAME_BYTES),
                    served: SERVED,
                });
            }
            grants.extend(Grant::of(interface, &function));
            functions.insert(format!("{interface}.{function}"));
        }
    }
    Ok(World {
        version: exported_version(scan)?,
        grants: grants.into_iter().collect(),
        functions: functions.into_iter().collect(),
    })
}

/// Whether `name` is in a WASI package that the engine links. Only sending HTTP requests needs
/// a grant.
fn is_wasi(name: &str) -> bool {
    const PACKAGES: [&str; 7] = [
        "cli",
        "clocks",
        "filesystem",
        "http",
        "io",
        "random",
        "sockets",
    ];
    let parts = || {
        let (package, rest) = name.strip_prefix("wasi:")?.split_once('/')?;
        Some((package, semver_track(rest.split_once('@')?.1)?))
    };
    parts().is_some_and(|(package, track)| PACKAGES.contains(&package) && track == "0.2")
}

/// The version of the exported interface `maintenance`.
fn exported_version(scan: &Scan) -> Result<String, LoadError> {
    let mut wrong = None;
    for name in &scan.exports {
        let (interface, version) = match parse_name(name) {
            Ok(Some(parts)) => parts,
            Ok(None) => continue,
            Err(error) => {
                wrong = Some(error);
                continue;
            }
        };
        if interface != "maintenance" {
            continue;
        }
        let item = scan
            .types
            .component_item_for_export(name)
            .map(|item| item.ty);
        let functions = instance_functions(&scan.types, item).unwrap_or_default();
        return match EXPORTED
            .iter()
            .find(|wanted| !functions.iter().any(|function| function == **wanted))
        {
            None => Ok(version.to_owned()),
            Some(missing) => Err(LoadError::MissingExport {
                missing: format!("{name}.{missing}"),
                found: format_names(&functions),
            }),
        };
    }
    Err(wrong.unwrap_or_else(|| {
        let (_, version) = SERVED.split_once('@').unwrap_or_default();
        LoadError::MissingExport {
            missing: format!("{PACKAGE}/maintenance@{version}"),
            found: format_names(&scan.exports),
        }
    }))
}

/// Splits a name in [`PACKAGE`] into interface and version. `None` for other packages.
fn parse_name(name: &str) -> Result<Option<(&str, &str)>, LoadError> {
    let Some((PACKAGE, rest)) = name.split_once('/') else {
        return Ok(None);
    };
    let (interface, version) = rest.split_once('@').unwrap_or((rest, ""));
    let (_, served) = SERVED.split_once('@').unwrap_or_default();
    if semver_track(version).is_none() || semver_track(version) != semver_track(served) {
        return Err(LoadError::WrongVersion {
            found: sanitize_to(name, NAME_BYTES),
            served: SERVED,
        });
    }
    Ok(Some((interface, version)))
}

/// The semver compatibility prefix: `1` for 1.2.3, `0.1` for 0.1.2, all of 0.0.1. A
/// pre-release is compatible only with itself.
fn semver_track(version: &str) -> Option<String> {
    if version.contains(['-', '+']) {
        return Some(version.to_owned());
    }
    let mut numbers = version.split('.').map(str::parse::<u64>);
    let (Some(Ok(major)), Some(Ok(minor)), Some(Ok(patch)), None) = (
        numbers.next(),
        numbers.next(),
        numbers.next(),
        numbers.next(),
    ) else {
        return None;
    };
    Some(match (major, minor) {
        (0, 0) => format!("0.0.{patch}"),
        (0, _) => format!("0.{minor}"),
        _ => major.to_string(),
    })
}

/// The functions of an instance; none if it is something else.
fn instance_functions(types: &Types, item: Option<ComponentEntityType>) -> Option<Vec<String>> {
    let Some(ComponentEntityType::Instance(id)) = item else {
        return None;
    };
    types[id]
        .exports
        .iter()
        .filter_map(|(name, item)| match item.ty {
            ComponentEntityType::Type { .. } => None,
            _ => Some(Some(name.clone())),
        })
        .collect()
}

fn is_host_function(interface: &str, function: &str) -> bool {
    functions::find(interface, function).is_some()
}

fn format_names(names: &[String]) -> String {
    if names.is_empty() {
        return "nothing".to_owned();
    }
    let mut text = names
        .iter()
        .take(8)
        .map(|name| format!("`{}`", sanitize_to(name, NAME_BYTES)))
        .collect::<Vec<_>>()
        .join(", ");
    if names.len() > 8 {
        text.push_str(&format!(" and {} more", names.len() - 8));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_linked_wasi_packages_are_accepted() {
        for (name, accepted) in [
            ("wasi:io/poll@0.2.0", true),
            ("wasi:cli/stdout@0.2.12", true),
            ("wasi:cli/stdout@0.3.0", false),
            ("wasi:cli/stdout@0.2.0-rc-2023-12-05", false),
            ("wasi:cli/stdout", false),
            ("wasi:http/types@0.2.0", true),
            ("wasi:keyvalue/store@0.2.0", false),
        ] {
            assert_eq!(is_wasi(name), accepted, "{name}");
        }
    }

    #[test]
    fn versions_are_compatible_within_their_track() {
        for (left, right, same) in [
            ("0.1.0", "0.1.9", true),
            ("0.1.0", "0.2.0", false),
            ("0.0.1", "0.0.2", false),
            ("1.2.3", "1.0.0", true),
            ("1.0.0", "2.0.0", false),
            ("0.1.0-rc.1", "0.1.0", false),
        ] {
            assert_eq!(
                semver_track(left) == semver_track(right),
                same,
                "{left} {right}"
            );
        }
        for broken in ["", "1", "0.1", "a.b.c", "0.1.0.0"] {
            assert_eq!(semver_track(broken), None, "{broken}");
        }
    }
}
