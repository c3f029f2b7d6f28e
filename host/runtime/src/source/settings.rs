//! A job's settings as the keys of a TOML file, in both directions.

use std::time::Duration;

use aedile_control::model::millis;
use aedile_control::model::schedule::check_interval;
use aedile_control::{
    JobSpec, LimitChanges, RunLimits, Schedule, check_cron, check_lease, check_prefix,
    cron_warning, nearest,
};
use aedile_engine::{Limits, value};
use serde_json::{Value as Json, json};
use toml::{Table, Value};

/// An error in a settings file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SettingsError {
    /// The file is not valid TOML.
    #[error("not valid TOML: {0}")]
    Syntax(String),
    /// An unknown key.
    #[error("unknown key `{key}`{}", suggestion.as_ref().map(|known| format!("; did you mean `{known}`?")).unwrap_or_default())]
    UnknownKey {
        /// The key's dotted path.
        key: String,
        /// A known key that resembles it.
        suggestion: Option<String>,
    },
    /// A value of the wrong type or out of its range.
    #[error("`{key}`: {reason}")]
    Value {
        /// The key's dotted path.
        key: String,
        /// The problem and the accepted values.
        reason: String,
    },
}

/// The top-level keys of a settings file.
pub const SETTINGS_KEYS: [&str; 9] = [
    "enabled",
    "idempotent",
    "fenced",
    "lease",
    "grants",
    "kv-prefixes",
    "schedule",
    "config",
    "limits",
];
const SCHEDULE: [&str; 6] = [
    "interval",
    "jitter",
    "cron",
    "on-demand",
    "attempts",
    "deadline",
];

/// Parses a settings file.
///
/// # Errors
/// Returns the first error, with its key.
pub fn parse_settings(text: &str) -> Result<JobSpec, SettingsError> {
    parse_with_defaults(text, RunLimits::default())
}

pub(super) fn parse_with_defaults(
    text: &str,
    defaults: RunLimits,
) -> Result<JobSpec, SettingsError> {
    let table: Table = text.parse().map_err(|error: toml::de::Error| {
        SettingsError::Syntax(error.to_string().trim_end().to_owned())
    })?;
    check_keys(&table, "", &SETTINGS_KEYS)?;
    for warning in warnings_of(&table) {
        tracing::warn!("job settings: {warning}");
    }
    settings_of(&table, defaults)
}

/// Reads the [`SETTINGS_KEYS`] of a table, and ignores other keys. `defaults` has the run limits that
/// apply unless the table sets them.
///
/// # Errors
/// Returns the first error, with its key.
pub fn settings_of(table: &Table, defaults: RunLimits) -> Result<JobSpec, SettingsError> {
    let mut settings = JobSpec::default();
    if let Some(value) = table.get("enabled") {
        settings.enabled = boolean("enabled", value)?;
    }
    if let Some(value) = table.get("fenced") {
        settings.fenced = boolean("fenced", value)?;
    }
    if let Some(value) = table.get("lease") {
        let name = value
            .as_str()
            .ok_or_else(|| invalid("lease", "must be a string: \"reports\""))?;
        check_lease(name).map_err(|reason| invalid("lease", &reason))?;
        settings.lease = Some(name.to_owned());
    }
    if let Some(value) = table.get("grants") {
        settings.grants = strings("grants", value)?;
    }
    if let Some(value) = table.get("kv-prefixes") {
        settings.kv_prefixes = strings("kv-prefixes", value)?;
        for prefix in &settings.kv_prefixes {
            check_prefix(prefix).map_err(|reason| invalid("kv-prefixes", &reason))?;
        }
    }
    if let Some(value) = table.get("schedule") {
        if let Value::String(text) = value {
            return Err(invalid("schedule", &schedule_as_table(text)));
        }
        settings.schedule = schedule(subtable("schedule", value)?)?;
    }
    if let Some(value) = table.get("config") {
        settings.config = json_object(subtable("config", value)?);
    }
    if let Some(value) = table.get("limits") {
        settings.limits = limits(subtable("limits", value)?)?;
    }
    settings.run_limits = run_limits(table, &settings.schedule, defaults)?;
    if let Some(value) = table.get("idempotent") {
        settings.run_limits.idempotent = boolean("idempotent", value)?;
    }
    Ok(settings)
}

fn schedule(table: &Table) -> Result<Schedule, SettingsError> {
    check_keys(table, "schedule.", &SCHEDULE)?;
    let mut schedule = Schedule {
        interval_ms: period_ms(table, "interval")?,
        jitter_ms: period_ms(table, "jitter")?,
        ..Schedule::default()
    };
    if let Some(value) = table.get("cron") {
        let text = value
            .as_str()
            .ok_or_else(|| invalid("schedule.cron", "must be a string: \"0 3 * * *\""))?;
        check_cron(text).map_err(|error| invalid("schedule.cron", &error))?;
        schedule.cron = Some(text.to_owned());
    }
    if let Some(value) = table.get("on-demand") {
        schedule.on_demand = boolean("schedule.on-demand", value)?;
    }
    schedule
        .check_kind()
        .map_err(|reason| invalid("schedule", reason))?;
    Ok(schedule)
}

fn period_ms(schedule: &Table, name: &str) -> Result<Option<u64>, SettingsError> {
    let key = format!("schedule.{name}");
    let time = duration(schedule, &key, name)?;
    check_interval(time.unwrap_or_default()).map_err(|error| invalid(&key, &error))?;
    Ok(time.map(millis))
}

/// Says how to write a schedule that was given as a string.
fn schedule_as_table(text: &str) -> String {
    let key = match value::duration(text) {
        Ok(_) => "interval",
        Err(_) => "cron",
    };
    format!("must be a table: schedule = {{ {key} = {text:?} }}")
}

fn run_limits(
    file: &Table,
    schedule: &Schedule,
    defaults: RunLimits,
) -> Result<RunLimits, SettingsError> {
    defaults
        .as_defaults_for(schedule)
        .changed(
            schedule,
            schedule_text(file, "attempts").as_deref(),
            schedule_text(file, "deadline").as_deref(),
        )
        .map_err(|error| invalid(&format!("schedule.{}", error.setting), &error.reason))
}

fn schedule_text(file: &Table, key: &str) -> Option<String> {
    match file.get("schedule")?.get(key)? {
        Value::String(text) => Some(text.clone()),
        other => Some(to_json(other).to_string()),
    }
}

/// Valid values in a settings file that may not mean what was intended, each with its key.
pub fn settings_warnings(text: &str) -> Vec<String> {
    warnings_of(&text.parse().unwrap_or_default())
}

/// [`settings_warnings`] for a parsed file.
pub fn warnings_of(table: &Table) -> Vec<String> {
    let keys = SCHEDULE.iter();
    keys.filter_map(|key| schedule_warning(table, key))
        .collect()
}

fn schedule_warning(table: &Table, key: &str) -> Option<String> {
    let text = table.get("schedule")?.get(key)?.as_str()?;
    let warning = value::duration_warning(text).or_else(|| cron_warning(text))?;
    Some(format!("`schedule.{key}`: {warning}"))
}

fn boolean(key: &str, value: &Value) -> Result<bool, SettingsError> {
    let parsed = match value {
        Value::String(text) => value::boolean(text).ok(),
        Value::Integer(number) => value::boolean(&number.to_string()).ok(),
        other => other.as_bool(),
    };
    parsed.ok_or_else(|| invalid(key, "must be true or false"))
}

fn limits(table: &Table) -> Result<LimitChanges, SettingsError> {
    check_keys(table, "limits.", &LimitChanges::NAMES)?;
    let mut limits = Limits::default();
    if let Some(bytes) = size(table, "limits.memory", "memory")? {
        limits.memory = bytes;
    }
    if let Some(time) = duration(table, "limits.cpu", "cpu")? {
        limits.cpu = time;
    }
    if let Some(time) = duration(table, "limits.wall", "wall")? {
        limits.wall = time;
    }
    if let Some(bytes) = size(table, "limits.host-call-bytes", "host-call-bytes")? {
        limits.host_call_bytes = bytes;
    }
    if let Some(bytes) = size(table, "limits.log-bytes", "log-bytes")? {
        limits.log_bytes = bytes;
    }
    if let Some(count) = size(table, "limits.commands", "commands")? {
        limits.commands = count;
    }
    if let Some(count) = size(table, "limits.storage-operations", "storage-operations")? {
        limits.storage_operations = count;
    }
    if let Some(bytes) = size(table, "limits.kv-bytes", "kv-bytes")? {
        limits.kv_bytes = bytes;
    }
    limits
        .validate()
        .map_err(|error| invalid("limits", &error.to_string()))?;
    Ok(LimitChanges::of(&limits))
}

/// Checks that a table has only these keys. `place` is its path, with a trailing dot.
///
/// # Errors
/// Names an unknown key, and a known one that resembles it.
pub fn check_keys(table: &Table, place: &str, keys: &[&str]) -> Result<(), SettingsError> {
    for key in table.keys() {
        if !keys.contains(&key.as_str()) {
            return Err(SettingsError::UnknownKey {
                key: format!("{place}{key}"),
                suggestion: nearest(key, keys.iter().copied()).map(|near| format!("{place}{near}")),
            });
        }
    }
    Ok(())
}

fn invalid(key: &str, reason: &str) -> SettingsError {
    SettingsError::Value {
        key: key.to_owned(),
        reason: reason.to_owned(),
    }
}

fn subtable<'a>(key: &str, value: &'a Value) -> Result<&'a Table, SettingsError> {
    value
        .as_table()
        .ok_or_else(|| invalid(key, &format!("must be a table: {key} = {{ KEY = VALUE }}")))
}

fn strings(key: &str, value: &Value) -> Result<Vec<String>, SettingsError> {
    let list = || invalid(key, &format!("must be a list of strings: {key} = [\"…\"]"));
    value
        .as_array()
        .ok_or_else(list)?
        .iter()
        .map(|item| item.as_str().map(str::to_owned).ok_or_else(list))
        .collect()
}

fn duration(table: &Table, key: &str, name: &str) -> Result<Option<Duration>, SettingsError> {
    let Some(value) = table.get(name) else {
        return Ok(None);
    };
    let text = value
        .as_str()
        .ok_or_else(|| invalid(key, "must be a string with a unit: \"30s\", \"5m\""))?;
    value::duration(text)
        .map(Some)
        .map_err(|reason| invalid(key, &reason))
}

/// A number, or a string with a unit of bytes.
fn size<T: TryFrom<u64>>(table: &Table, key: &str, name: &str) -> Result<Option<T>, SettingsError> {
    let number = match table.get(name) {
        None => return Ok(None),
        Some(Value::Integer(number)) => u64::try_from(*number).ok(),
        Some(Value::String(text)) => value::size(text).ok(),
        Some(_) => None,
    };
    number
        .and_then(|number| T::try_from(number).ok())
        .map(Some)
        .ok_or_else(|| invalid(key, "must be a number, or a string such as \"64 MiB\""))
}

fn to_json(value: &Value) -> Json {
    match value {
        Value::String(text) => text.clone().into(),
        Value::Integer(number) => (*number).into(),
        Value::Float(number) => (*number).into(),
        Value::Boolean(truth) => (*truth).into(),
        Value::Datetime(time) => time.to_string().into(),
        Value::Array(items) => items.iter().map(to_json).collect(),
        Value::Table(table) => json_object(table).into(),
    }
}

fn json_object(table: &Table) -> serde_json::Map<String, Json> {
    let entries = table.iter();
    entries
        .map(|(key, value)| (key.clone(), to_json(value)))
        .collect()
}

/// The top-level keys with a single value that is not the default.
pub fn simple_keys(spec: &JobSpec) -> Vec<(&'static str, Json)> {
    let defaults = simple_values(&JobSpec::default());
    let mut keys = simple_values(spec);
    keys.retain(|key| !defaults.contains(key));
    keys
}

fn simple_values(spec: &JobSpec) -> Vec<(&'static str, Json)> {
    vec![
        ("enabled", json!(spec.enabled)),
        ("idempotent", json!(spec.run_limits.idempotent)),
        ("fenced", json!(spec.fenced)),
        ("lease", json!(spec.lease)),
    ]
}

/// The keys of `schedule` that a file with these default run limits must set.
pub fn schedule_keys(spec: &JobSpec, defaults: RunLimits) -> Vec<(&'static str, Json)> {
    let schedule = &spec.schedule;
    let attempts = match (spec.run_limits.attempts, defaults.attempts) {
        (Some(count), _) => json!(count),
        (None, Some(_)) if !schedule.on_demand => json!("none"),
        (None, _) => Json::Null,
    };
    let mut keys = vec![
        ("cron", json!(schedule.cron)),
        ("interval", duration_text(schedule.interval_ms)),
        ("on-demand", json!(schedule.on_demand)),
        ("jitter", duration_text(schedule.jitter_ms)),
        ("attempts", attempts),
        ("deadline", duration_text(spec.run_limits.deadline_ms)),
    ];
    keys.retain(|(_, value)| !matches!(value, Json::Null | Json::Bool(false)));
    keys
}

/// The keys of `limits` that are set.
pub fn limit_keys(limits: &LimitChanges) -> Vec<(&'static str, Json)> {
    let mut keys = vec![
        ("memory", size_text(limits.memory)),
        ("cpu", duration_text(limits.cpu_ms)),
        ("wall", duration_text(limits.wall_ms)),
        ("host-call-bytes", size_text(limits.host_call_bytes)),
        ("log-bytes", size_text(limits.log_bytes)),
        ("commands", json!(limits.commands)),
        ("storage-operations", json!(limits.storage_operations)),
        ("kv-bytes", size_text(limits.kv_bytes)),
    ];
    keys.retain(|(_, value)| !value.is_null());
    keys
}

/// In the largest unit that is exact. Months and years have no whole number of days.
fn duration_text(millis: Option<u64>) -> Json {
    let units = [
        ("d", 86_400_000),
        ("h", 3_600_000),
        ("m", 60_000),
        ("s", 1000),
    ];
    json!(millis.map(|millis| in_units(millis, &units).unwrap_or(format!("{millis}ms"))))
}

fn size_text(bytes: Option<u64>) -> Json {
    let units = [("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];
    let text = bytes.and_then(|bytes| in_units(bytes, &units));
    text.map_or(json!(bytes), Json::from)
}

fn in_units(amount: u64, units: &[(&str, u64)]) -> Option<String> {
    let (unit, size) = units
        .iter()
        .find(|(_, size)| amount > 0 && amount.is_multiple_of(*size))?;
    Some(format!("{}{unit}", amount / size))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_simple_key_is_read_as_it_is_written() {
        let defaults = simple_values(&JobSpec::default());
        let others = ["grants", "kv-prefixes", "schedule", "config", "limits"];
        let simple = defaults.iter().map(|(key, _)| *key);
        assert_eq!(Vec::from_iter(simple.chain(others)), SETTINGS_KEYS);
        for (key, default) in defaults {
            let value = match default {
                Json::Bool(default) => json!(!default),
                _ => json!("text"),
            };
            let spec = parse_settings(&format!("{key} = {value}")).expect(key);
            assert_eq!(simple_keys(&spec), [(key, value)]);
        }
    }

    #[test]
    fn every_key_is_read() {
        let settings = parse_settings(
            r#"
            enabled = false
            fenced = true
            lease = "reports"
            grants = ["state", "commands.put-kv"]
            kv-prefixes = ["tmp/"]
            [schedule]
            interval = "30s"
            jitter = "3s"
            [limits]
            memory = "32 MiB"
            cpu = "2s"
            wall = "20s"
            host-call-bytes = "512KiB"
            log-bytes = 1024
            commands = 5
            storage-operations = 6
            kv-bytes = "1 MiB"
            [config]
            keep = 7
            [config.deep]
            list = [1, "two", true]
            "#,
        )
        .expect("valid");
        assert!(!settings.enabled && settings.fenced);
        assert_eq!(settings.lease.as_deref(), Some("reports"));
        assert_eq!(settings.grants, ["state", "commands.put-kv"]);
        assert_eq!(settings.kv_prefixes, ["tmp/"]);
        assert_eq!(settings.schedule.interval(), Some(Duration::from_secs(30)));
        assert_eq!(settings.schedule.jitter(), Some(Duration::from_secs(3)));
        assert_eq!(settings.limits.applied().cpu, Duration::from_secs(2));
        assert_eq!(settings.limits.applied().wall, Duration::from_secs(20));
        assert_eq!(settings.limits.applied().kv_bytes, 1 << 20);
        assert_eq!(
            serde_json::json!(settings.config),
            serde_json::json!({"keep": 7, "deep": {"list": [1, "two", true]}})
        );
    }

    #[test]
    fn an_empty_file_gives_the_default_grants() {
        let settings = parse_settings("").expect("valid");
        assert_eq!(settings.grants, aedile_control::DEFAULT_GRANTS);
        assert!(settings.enabled && !settings.fenced && settings.kv_prefixes.is_empty());
        assert_eq!(serde_json::json!(settings.config), serde_json::json!({}));
    }

    #[test]
    fn mistakes_are_named() {
        for (text, expect) in [
            ("grant = []", "did you mean `grants`?"),
            ("kv_prefixes = []", "did you mean `kv-prefixes`?"),
            (
                "[schedule]\nintervall = \"1s\"",
                "did you mean `schedule.interval`?",
            ),
            ("[limits]\nmem = 1", "unknown key `limits.mem`"),
            ("[schedule]\ninterval = 30", "must be a string with a unit"),
            (
                "[schedule]\ncron = \"often\"",
                "not a valid cron expression",
            ),
            ("[schedule]\ncron = 3", "must be a string"),
            ("schedule = '0 3 * * *'", "{ cron = \"0 3 * * *\" }"),
            ("schedule = '5m'", "{ interval = \"5m\" }"),
            ("schedule.cron = '0 3 $ * *'", "`0 3 L * *`"),
            (
                "schedule.cron = '0 9-17,22-2/2 * * *'",
                "`22-2` runs backwards",
            ),
            (
                "schedule.cron = '0 3 * * FRI-MON'",
                "`FRI-MON` runs backwards",
            ),
            ("[schedule]\ninterval = \"366days\"", "longer than 365 days"),
            (
                "[schedule]\njitter = \"18446744073709551615s\"",
                "`schedule.jitter`",
            ),
            ("[schedule]\non-demand = 2", "must be true or false"),
            (
                "[schedule]\non-demand = true\ncron = \"* * * * *\"",
                "only one of",
            ),
            (
                "[schedule]\ninterval = \"30 parsecs\"",
                "is not a valid duration",
            ),
            ("grants = \"state\"", "must be a list of strings"),
            ("enabled = 2", "must be true or false"),
            ("fenced = \"maybe\"", "must be true or false"),
            ("lease = 1", "must be a string"),
            ("lease = \"Reports\"", "not a valid lease name"),
            ("lease = \"shared\"", "omit the setting"),
            ("kv-prefixes = [\"\"]", "empty prefix"),
            ("kv-prefixes = [\"aed\"]", "control range"),
            ("kv-prefixes = [\"aedile/\"]", "control range"),
            ("kv-prefixes = [\"aedile/plugins/\"]", "control range"),
            ("[limits]\nmemory = \"1 XB\"", "such as \"64 MiB\""),
            ("= 3", "not valid TOML"),
        ] {
            let error = parse_settings(text).expect_err(text).to_string();
            assert!(error.contains(expect), "{text}: {error}");
        }
    }
}
