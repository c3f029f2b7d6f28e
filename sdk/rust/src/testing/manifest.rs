//! Manifest validation for a plugin's unit tests.

use serde::Deserialize;
use serde_json::Value;

use super::grants::GRANTS;
use crate::{Plugin, duration};

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct Manifest {
    name: String,
    version: String,
    #[serde(default)]
    #[allow(dead_code)]
    description: String,
    grants: Vec<String>,
    schedule: Schedule,
    #[serde(default)]
    config_schema: Option<Value>,
    #[serde(default)]
    #[allow(dead_code)]
    state_version: u32,
    #[serde(default)]
    #[allow(dead_code)]
    audit_gauges: Vec<String>,
    #[serde(default)]
    #[allow(dead_code)]
    shared_lease: bool,
    #[serde(default)]
    #[allow(dead_code)]
    idempotent: bool,
    #[allow(dead_code)]
    randomness: Option<serde::de::IgnoredAny>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Schedule {
    interval: String,
    #[serde(default)]
    jitter: Option<String>,
}

/// Checks a plugin's manifest as a host does when it loads the module. Pass
/// `env!("CARGO_PKG_VERSION")` as the version that it must state.
///
/// # Errors
/// Returns the first violation.
pub fn check_manifest<P: Plugin>(version: &str) -> Result<(), String> {
    let manifest: Manifest =
        serde_json::from_str(P::MANIFEST).map_err(|error| format!("manifest: {error}"))?;
    let name = &manifest.name;
    let fits = name.len() <= 64
        && name.starts_with(|first: char| first.is_ascii_lowercase())
        && name
            .bytes()
            .all(|b| matches!(b, b'a'..=b'z' | b'0'..=b'9' | b'-'));
    if !fits {
        return Err(format!(
            "name `{name}` must be 1 to 64 characters of a-z, 0-9 and -, beginning with a letter"
        ));
    }
    if manifest.version != version {
        return Err(format!("version {} is not {version}", manifest.version));
    }
    for grant in &manifest.grants {
        if !GRANTS.contains(&grant.as_str()) {
            return Err(format!("unknown grant `{grant}`"));
        }
    }
    let Schedule { interval, jitter } = &manifest.schedule;
    if duration::parse(interval)?.is_zero() {
        return Err("schedule.interval is zero".to_owned());
    }
    if let Some(jitter) = jitter {
        duration::parse(jitter)?;
    }
    match manifest.config_schema {
        None | Some(Value::Object(_)) => Ok(()),
        Some(_) => Err("config-schema must be an object".to_owned()),
    }
}
