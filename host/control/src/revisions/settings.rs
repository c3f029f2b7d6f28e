//! Validates a job's settings.

use aedile_engine::{Grant, Manifest, upgrade};

use crate::model::schedule::check_interval;
use crate::model::spec::JobSpec;
use crate::{Record, SHARED_LEASE, is_name};

/// A setting in a record that is invalid or unsupported.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{field}`: {reason}")]
pub struct RecordError {
    /// The field.
    pub field: &'static str,
    /// The problem and the accepted values.
    pub reason: String,
}

fn invalid(field: &'static str, reason: impl ToString) -> RecordError {
    RecordError {
        field,
        reason: reason.to_string(),
    }
}

impl Record {
    /// The settings that a node runs the revision with. A removal is disabled.
    ///
    /// # Errors
    /// Returns the first setting that is out of range or needs a later version of Aedile.
    pub fn checked_spec(&self) -> Result<JobSpec, RecordError> {
        check_spec(&self.spec)?;
        Ok(JobSpec {
            enabled: self.spec.enabled && !self.removed,
            ..self.spec.clone()
        })
    }
}

fn check_spec(spec: &JobSpec) -> Result<(), RecordError> {
    for text in &spec.grants {
        text.parse::<Grant>()
            .map_err(|error| invalid("grants", error))?;
    }
    for prefix in &spec.kv_prefixes {
        check_prefix(prefix).map_err(|reason| invalid("kv_prefixes", reason))?;
    }
    if let Some(lease) = &spec.lease {
        check_lease(lease).map_err(|reason| invalid("lease", reason))?;
    }
    let schedule = &spec.schedule;
    schedule
        .check_kind()
        .map_err(|reason| invalid("schedule", reason))?;
    for time in [schedule.interval(), schedule.jitter()] {
        check_interval(time.unwrap_or_default()).map_err(|reason| invalid("schedule", reason))?;
    }
    spec.limits
        .check()
        .map_err(|error| invalid("limits", error))
}

/// The grants in `wanted` that `record` does not give. A module runs only if there are
/// none.
pub fn missing_grants(wanted: &[Grant], record: &Record) -> Vec<Grant> {
    wanted
        .iter()
        .filter(|wanted| {
            !record
                .spec
                .grants
                .iter()
                .any(|text| text.parse() == Ok(**wanted))
        })
        .copied()
        .collect()
}

/// The command that gives these grants.
pub fn grant_command(name: &str, grants: &[Grant]) -> String {
    let mut text = format!("aedile plugin grant {name}");
    for grant in grants {
        text.push(' ');
        text.push_str(&grant_argument(grant));
    }
    text
}

/// A grant as an operator must write it.
pub fn grant_argument(grant: &Grant) -> String {
    let scope = if grant.needs_scope() { ":PREFIX" } else { "" };
    format!("{grant}{scope}")
}

/// Checks the name prefix in a grant that an operator gives.
///
/// # Errors
/// The grant needs a prefix, and has none that can be granted.
pub fn check_scope(text: &str) -> Result<(), String> {
    let Some(grant) = text.parse().ok().filter(Grant::needs_scope) else {
        return Ok(());
    };
    let prefix = Grant::scope(text).unwrap_or_default();
    if grant == Grant::StateRead {
        if prefix.is_empty() || prefix.contains(|c: char| c == '*' || c.is_control()) {
            return Err(format!(
                "`{grant}` must be limited to the start of a key, as in `{grant}:aedile/kv/orders/`; use no wildcards"
            ));
        }
        return Ok(());
    }
    if !prefix.starts_with('/') || prefix.contains(|c: char| c == '*' || c.is_control()) {
        return Err(format!(
            "`{grant}` must be limited to the start of a stream name, as in `{grant}:/orders`; begin it \
             with a slash, and use no wildcards"
        ));
    }
    if prefix.starts_with("/_") {
        return Err(format!(
            "`{prefix}` is reserved for PicoMQ's internal streams"
        ));
    }
    Ok(())
}

/// Validates the name of a named lease.
///
/// # Errors
/// The name is malformed or reserved.
pub fn check_lease(lease: &str) -> Result<(), String> {
    if lease == SHARED_LEASE {
        return Err("`shared` is the default lease; omit the setting to use it".to_owned());
    }
    if !is_name(lease) {
        return Err(format!(
            "`{}` is not a valid lease name: use 1 to 64 characters of a-z, 0-9 and `-`, \
             beginning with a letter",
            lease.escape_debug()
        ));
    }
    Ok(())
}

/// Checks that a plugin may use a named lease.
///
/// # Errors
/// The plugin must use the shared lease.
pub fn check_declared_lease(manifest: &Manifest) -> Result<(), String> {
    if manifest.shared_lease {
        return Err(needs_shared_lease(&manifest.name));
    }
    Ok(())
}

/// Checks that a plugin may use a named lease if its manifest does not say.
///
/// # Errors
/// The plugin must use the shared lease.
pub fn check_named_lease_allowed(plugin: &str) -> Result<(), String> {
    if upgrade::needs_shared_lease(plugin) {
        return Err(needs_shared_lease(plugin));
    }
    Ok(())
}

fn needs_shared_lease(plugin: &str) -> String {
    format!(
        "`{plugin}` must use the shared lease, because PicoMQ nodes do the same work while they \
         hold it; remove `lease` from its settings"
    )
}

/// Checks that a key prefix may be granted to a plugin.
///
/// # Errors
/// The prefix is empty, or overlaps the control range `aedile/` outside `aedile/kv/`.
pub fn check_prefix(prefix: &str) -> Result<(), String> {
    if prefix.is_empty() {
        return Err("an empty prefix would grant every key; use a specific prefix".to_owned());
    }
    if "aedile/".starts_with(prefix)
        || (prefix.starts_with("aedile/") && !prefix.starts_with("aedile/kv/"))
    {
        return Err(format!(
            "`{}` overlaps the control range `aedile/`, which no job may write",
            prefix.escape_debug()
        ));
    }
    Ok(())
}
