//! The names under which one module runs several times.
//!
//! An instance's name is its manifest's, a dot and a suffix. No manifest can have a dot in its name, so
//! a module cannot take another plugin's name, keys, origins or secrets this way.

use crate::is_name;

const SEPARATOR: char = '.';

/// The name in the manifest of a plugin's module.
pub fn module_of(name: &str) -> &str {
    name.split_once(SEPARATOR)
        .map_or(name, |(module, _)| module)
}

/// The suffix, if this is an instance's name.
pub fn instance_of(name: &str) -> Option<&str> {
    name.split_once(SEPARATOR).map(|(_, suffix)| suffix)
}

/// Whether a plugin or an instance can have this name. Both have the same limit on their length.
pub fn is_job_name(name: &str) -> bool {
    match name.split_once(SEPARATOR) {
        None => is_name(name),
        Some((module, suffix)) => !suffix.is_empty() && is_name(&format!("{module}-{suffix}")),
    }
}

/// The name of an instance of `module`, from its suffix or from that name itself.
///
/// # Errors
/// No instance of the module can have it.
pub fn instance_name(module: &str, instance: &str) -> Result<String, String> {
    let prefix = format!("{module}{SEPARATOR}");
    let name = format!(
        "{prefix}{}",
        instance.strip_prefix(&prefix).unwrap_or(instance)
    );
    if is_job_name(&name) {
        return Ok(name);
    }
    Err(format!(
        "`{}` is not a valid name: after `{prefix}`, use a-z, 0-9 and `-`, up to 64 characters in all",
        name.escape_debug()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_instance_stays_within_its_module() {
        for (given, name) in [("eu", "job.eu"), ("job.eu", "job.eu"), ("2", "job.2")] {
            assert_eq!(instance_name("job", given).as_deref(), Ok(name));
            assert_eq!(module_of(name), "job");
            assert!(!is_name(name));
        }
        for given in ["", ".", "EU", "a/b", "other.eu", "a b", &"x".repeat(61)] {
            assert!(instance_name("job", given).is_err(), "{given}");
        }
        assert!(!is_job_name(".eu"));
    }
}
