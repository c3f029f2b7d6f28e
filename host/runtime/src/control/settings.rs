//! Validates a record and converts it to plugin settings.

use std::time::Duration;

use aedile_engine::{Declarations, Grant, Limits};

use super::{LimitChanges, Record, SHARED_LEASE, Schedule, is_name};
use crate::model::schedule::check_interval;
use crate::model::settings::{PluginSettings, ScheduleSettings};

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
    /// Converts the record to plugin settings.
    ///
    /// # Errors
    /// Returns the first setting that is out of range or needs a later version of Aedile.
    pub fn settings(&self) -> Result<PluginSettings, RecordError> {
        for text in &self.grants {
            text.parse::<Grant>()
                .map_err(|error| invalid("grants", error))?;
        }
        for prefix in &self.kv_prefixes {
            check_prefix(prefix).map_err(|reason| invalid("kv_prefixes", reason))?;
        }
        if let Some(lease) = &self.lease {
            check_lease(lease).map_err(|reason| invalid("lease", reason))?;
        }
        let schedule = &self.schedule;
        let ways = [
            schedule.interval_ms.is_some(),
            schedule.cron.is_some(),
            schedule.on_demand,
        ];
        if ways.into_iter().filter(|way| *way).count() > 1 {
            return Err(invalid(
                "schedule",
                "set only one of an interval, a cron expression and on demand",
            ));
        }
        let schedule = schedule.settings();
        for time in [schedule.interval, schedule.jitter] {
            check_interval(time.unwrap_or_default())
                .map_err(|reason| invalid("schedule", reason))?;
        }
        Ok(PluginSettings {
            enabled: self.enabled && !self.removed,
            fenced: self.fenced,
            lease: self.lease.clone(),
            grants: self.grants.clone(),
            kv_prefixes: self.kv_prefixes.clone(),
            schedule,
            config: self.config.clone().into(),
            limits: self.limits.over(Limits::default())?,
        })
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

impl Schedule {
    /// Converts the schedule to settings, without validating it.
    pub fn settings(&self) -> ScheduleSettings {
        ScheduleSettings {
            interval: self.interval_ms.map(Duration::from_millis),
            jitter: self.jitter_ms.map(Duration::from_millis),
            cron: self.cron.clone(),
            on_demand: self.on_demand,
        }
    }

    /// Converts a node's local schedule settings.
    pub fn of(set: &ScheduleSettings) -> Self {
        Self {
            interval_ms: set.interval.map(millis),
            jitter_ms: set.jitter.map(millis),
            cron: set.cron.clone(),
            on_demand: set.on_demand,
        }
    }
}

impl LimitChanges {
    /// The limits in `set` that differ from the defaults.
    pub fn of(set: &Limits) -> Self {
        let default = Limits::default();
        let size = |set: usize, default: usize| (set != default).then_some(set as u64);
        let count = |set: u64, default: u64| (set != default).then_some(set);
        let time = |set: Duration, default: Duration| (set != default).then(|| millis(set));
        Self {
            memory: size(set.memory, default.memory),
            cpu_ms: time(set.cpu, default.cpu),
            wall_ms: time(set.wall, default.wall),
            host_call_bytes: size(set.host_call_bytes, default.host_call_bytes),
            log_bytes: size(set.log_bytes, default.log_bytes),
            commands: count(set.commands, default.commands),
            storage_operations: count(set.storage_operations, default.storage_operations),
            kv_bytes: count(set.kv_bytes, default.kv_bytes),
        }
    }

    /// Applies these overrides to `limits`.
    ///
    /// # Errors
    /// Returns the first limit that is out of range.
    pub fn over(&self, mut limits: Limits) -> Result<Limits, RecordError> {
        let size = |value: u64| usize::try_from(value).unwrap_or(usize::MAX);
        if let Some(bytes) = self.memory {
            limits.memory = size(bytes);
        }
        if let Some(time) = self.cpu_ms {
            limits.cpu = Duration::from_millis(time);
        }
        if let Some(time) = self.wall_ms {
            limits.wall = Duration::from_millis(time);
        }
        if let Some(bytes) = self.host_call_bytes {
            limits.host_call_bytes = size(bytes);
        }
        if let Some(bytes) = self.log_bytes {
            limits.log_bytes = size(bytes);
        }
        if let Some(count) = self.commands {
            limits.commands = count;
        }
        if let Some(count) = self.storage_operations {
            limits.storage_operations = count;
        }
        if let Some(bytes) = self.kv_bytes {
            limits.kv_bytes = bytes;
        }
        limits
            .validate()
            .map_err(|error| invalid("limits", error))?;
        Ok(limits)
    }
}

/// The grants in `wanted` that `record` does not give. A module runs only if there are
/// none.
pub fn missing_grants(wanted: &[Grant], record: &Record) -> Vec<Grant> {
    wanted
        .iter()
        .filter(|wanted| {
            !record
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
pub(crate) fn grant_argument(grant: &Grant) -> String {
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
pub fn check_declared_lease(plugin: &str, declared: &Declarations) -> Result<(), String> {
    if declared.shared_lease {
        return Err(format!(
            "`{plugin}` must use the shared lease, because PicoMQ nodes do the same work while \
             they hold it; remove `lease` from its settings"
        ));
    }
    Ok(())
}

/// Checks that a plugin may use a named lease if its manifest does not say.
///
/// # Errors
/// The plugin must use the shared lease.
pub fn check_named_lease_allowed(plugin: &str) -> Result<(), String> {
    check_declared_lease(plugin, &Declarations::implied_by(plugin, &[]))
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
            "`{}` overlaps the control range `aedile/`, which no plugin may write",
            prefix.escape_debug()
        ));
    }
    Ok(())
}
