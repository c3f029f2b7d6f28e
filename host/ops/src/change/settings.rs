//! Validates settings and grants, and applies them to a job.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use aedile_control as control;
use aedile_control::{JobSpec, LimitChanges, SHARED_LEASE, Schedule};
use aedile_engine::{Grant, value};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value};

use crate::Error;
use crate::change::revoke::KEY_PREFIX;

pub(crate) const MIN_INTERVAL_MS: u64 = 100;
const YEAR_MS: u64 = 365 * 86_400_000;

/// Changes to a plugin's settings. Omitted settings keep their values.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = PluginSettings))]
#[serde(deny_unknown_fields)]
pub struct Settings {
    /// The interval between ticks, such as `5s`.
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub every: Option<String>,
    /// A five-field cron schedule, in UTC unless it starts with `CRON_TZ=ZONE`.
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub cron: Option<String>,
    /// Run only on request.
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub on_demand: Option<bool>,
    /// The maximum random delay added to each tick, such as `1s`.
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub jitter: Option<String>,
    /// The consecutive failures after which a run has failed, or `none`.
    #[serde(
        default,
        deserialize_with = "count_as_text",
        skip_serializing_if = "Option::is_none"
    )]
    #[cfg_attr(feature = "openapi", schema(schema_with = attempts_schema))]
    pub attempts: Option<String>,
    /// How long after its cron time an attempt may start, such as `2h`, or `none`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub deadline: Option<String>,
    /// Declare that doing the job's work again does no harm.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub idempotent: Option<bool>,
    /// Limits by name, such as `memory`: `32MiB`. The value `default` resets a limit.
    #[serde(default)]
    pub limits: BTreeMap<String, String>,
    /// Commit the plugin's commands only while its node still holds the lease.
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub fenced: Option<bool>,
    /// The lease whose holder runs the plugin; `shared` is the default lease.
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub lease: Option<String>,
    /// Replaces the plugin's whole configuration.
    #[cfg_attr(feature = "openapi", schema(value_type = Option<Object>, nullable = false))]
    pub config: Option<Map<String, Value>>,
}

/// A whole number, or `none`.
#[derive(Deserialize)]
#[serde(untagged, expecting = "`attempts` must be a whole number, or \"none\"")]
enum Count {
    Number(i64),
    Text(String),
}

#[cfg(feature = "openapi")]
fn attempts_schema() -> utoipa::openapi::ObjectBuilder {
    use utoipa::openapi::schema::{ObjectBuilder, SchemaType, Type};

    let text = "The consecutive failures after which a run has failed, or `none`.";
    ObjectBuilder::new()
        .schema_type(SchemaType::from_iter([Type::Integer, Type::String]))
        .description(Some(text))
}

fn count_as_text<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    Ok(Option::deserialize(deserializer)?.map(|count| match count {
        Count::Number(number) => number.to_string(),
        Count::Text(text) => text,
    }))
}

impl Settings {
    pub(crate) fn apply(&self, plugin: &str, spec: &mut JobSpec) -> Result<(), Error> {
        // Without `..`, the compiler asks for the use of a new field.
        let Self {
            every: _,
            cron: _,
            on_demand: _,
            jitter: _,
            attempts,
            deadline,
            idempotent,
            limits: _,
            fenced,
            lease,
            config,
        } = self;
        self.apply_schedule(&mut spec.schedule)?;
        spec.run_limits = spec
            .run_limits
            .changed(&spec.schedule, attempts.as_deref(), deadline.as_deref())
            .map_err(|error| Error::setting(error.setting)(error.reason))?;
        spec.run_limits.idempotent = idempotent.unwrap_or(spec.run_limits.idempotent);
        self.apply_limits(&mut spec.limits)?;
        spec.fenced = fenced.unwrap_or(spec.fenced);
        match lease.as_deref() {
            None => {}
            Some(SHARED_LEASE) => spec.lease = None,
            Some(name) => {
                control::check_lease(name).map_err(Error::setting("lease"))?;
                control::check_named_lease_allowed(plugin).map_err(Error::setting("lease"))?;
                spec.lease = Some(name.to_owned());
            }
        }
        if let Some(config) = config {
            spec.config.clone_from(config);
        }
        Ok(())
    }

    fn apply_schedule(&self, schedule: &mut Schedule) -> Result<(), Error> {
        let interval = bounded(&self.every, MIN_INTERVAL_MS).map_err(Error::setting("every"))?;
        let jitter = bounded(&self.jitter, 0).map_err(Error::setting("jitter"))?;
        if let Some(cron) = &self.cron {
            aedile_control::check_cron(cron).map_err(Error::setting("cron"))?;
        }
        let on_demand = self.on_demand == Some(true);
        let modes = [interval.is_some(), self.cron.is_some(), on_demand];
        if modes.into_iter().filter(|set| *set).count() > 1 {
            let text = "`every`, `cron` and `on-demand` are mutually exclusive: set only one";
            return Err(Error::Invalid(text.to_owned()));
        }
        if modes.contains(&true) {
            schedule.interval_ms = interval;
            schedule.cron.clone_from(&self.cron);
            schedule.on_demand = on_demand;
        } else if self.on_demand == Some(false) {
            schedule.on_demand = false;
        }
        schedule.jitter_ms = jitter.or(schedule.jitter_ms);
        Ok(())
    }

    /// Applies only the limits.
    ///
    /// # Errors
    /// A limit is unknown, malformed or out of range.
    pub fn apply_limits(&self, limits: &mut LimitChanges) -> Result<(), Error> {
        let invalid = Error::setting("limit");
        for (name, value) in &self.limits {
            set_limit(name.trim(), value.trim(), limits)
                .map_err(|reason| invalid(format!("{name}={value}: {reason}")))?;
        }
        limits.check().map_err(|error| invalid(error.to_string()))
    }
}

fn millis(text: &str) -> Result<u64, String> {
    Ok(u64::try_from(value::duration(text)?.as_millis()).unwrap_or(u64::MAX))
}

pub(crate) fn bounded(text: &Option<String>, min_ms: u64) -> Result<Option<u64>, String> {
    let Some(text) = text else {
        return Ok(None);
    };
    let ms = millis(text)?;
    if !(min_ms..=YEAR_MS).contains(&ms) {
        let min = humantime::format_duration(Duration::from_millis(min_ms));
        return Err(format!("`{text}` is out of the range {min} to 365d"));
    }
    Ok(Some(ms))
}

fn count(text: &str) -> Result<u64, String> {
    text.parse()
        .map_err(|_| format!("`{text}` is not a whole number"))
}

fn set_limit(name: &str, text: &str, limits: &mut LimitChanges) -> Result<(), String> {
    let (limit, parsed) = match name {
        "memory" => (&mut limits.memory, value::size(text)),
        "cpu" => (&mut limits.cpu_ms, millis(text)),
        "wall" => (&mut limits.wall_ms, millis(text)),
        "host-call-bytes" => (&mut limits.host_call_bytes, value::size(text)),
        "log-bytes" => (&mut limits.log_bytes, value::size(text)),
        "commands" => (&mut limits.commands, count(text)),
        "storage-operations" => (&mut limits.storage_operations, count(text)),
        "kv-bytes" => (&mut limits.kv_bytes, value::size(text)),
        _ => return Err(format!("the limits are {}", LimitChanges::NAMES.join(", "))),
    };
    *limit = if text == "default" {
        None
    } else {
        Some(parsed?)
    };
    Ok(())
}

/// Permissions to grant or revoke.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Grants {
    /// Grant names, such as `commands.put-kv`.
    pub names: Vec<String>,
    /// Key prefixes that the plugin may write in addition to its own keys.
    pub kv_prefixes: Vec<String>,
}

impl Grants {
    /// Collects permissions. A name of the form `kv-prefix=PREFIX` counts as a key prefix.
    pub fn new(mut names: Vec<String>, mut kv_prefixes: Vec<String>) -> Self {
        names.retain(|name| {
            let prefix = name.strip_prefix(KEY_PREFIX);
            kv_prefixes.extend(prefix.map(str::to_owned));
            prefix.is_none()
        });
        Self { names, kv_prefixes }
    }

    /// Adds the permissions to a job's settings.
    ///
    /// # Errors
    /// A grant is unknown, or a prefix cannot be granted.
    pub fn add_to(&self, spec: &mut JobSpec) -> Result<(), Error> {
        let invalid = Error::setting("kv-prefix");
        for prefix in &self.kv_prefixes {
            control::check_prefix(prefix).map_err(&invalid)?;
            if prefix.contains('\0') {
                return Err(invalid("must not contain a NUL character".to_owned()));
            }
        }
        for name in &self.names {
            control::check_scope(name).map_err(Error::Invalid)?;
        }
        add_missing(&mut spec.grants, &self.checked_names()?);
        add_missing(&mut spec.kv_prefixes, &self.kv_prefixes);
        Ok(())
    }

    pub(crate) fn checked_names(&self) -> Result<Vec<String>, Error> {
        for name in &self.names {
            if let Err(error) = name.parse::<Grant>() {
                return Err(Error::Invalid(if name.contains('*') || name == "all" {
                    format!("{error}; wildcards are not supported, so name each grant")
                } else {
                    error.to_string()
                }));
            }
        }
        Ok(self.names.clone())
    }
}

/// Splits a comma-separated list of permissions. A prefix can contain commas, so it ends only before
/// another permission.
pub fn split_grants(list: &str) -> Vec<String> {
    let has_prefix = |text: &str| text.starts_with(KEY_PREFIX) || Grant::scope(text).is_some();
    let is_permission = |text: &str| text.starts_with(KEY_PREFIX) || text.parse::<Grant>().is_ok();
    let mut permissions: Vec<String> = Vec::new();
    for part in list.split(',') {
        match permissions.last_mut() {
            _ if part.trim().is_empty() => {}
            Some(last) if has_prefix(last) && !is_permission(part.trim()) => {
                *last = format!("{last},{part}")
            }
            _ => permissions.push(part.trim_start().to_owned()),
        }
    }
    for permission in permissions.iter_mut().filter(|text| !has_prefix(text)) {
        permission.truncate(permission.trim_end().len());
    }
    permissions
}

pub(crate) fn add_missing(list: &mut Vec<String>, items: &[impl ToString]) {
    let mut known: HashSet<String> = list.iter().cloned().collect();
    let items = items.iter().map(ToString::to_string);
    list.extend(items.filter(|item| known.insert(item.clone())));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn turning_off_on_demand_keeps_another_schedule() {
        let off = Settings {
            on_demand: Some(false),
            ..Settings::default()
        };
        for (before, after) in [
            (r#"{"cron": "0 3 * * SUN"}"#, r#"{"cron": "0 3 * * SUN"}"#),
            (r#"{"interval_ms": 60000}"#, r#"{"interval_ms": 60000}"#),
            (r#"{"on_demand": true}"#, "{}"),
        ] {
            let mut schedule = serde_json::from_str(before).expect("a schedule");
            off.apply_schedule(&mut schedule).expect("valid");
            assert_eq!(schedule, serde_json::from_str(after).expect("a schedule"));
        }
    }

    #[test]
    fn limits_are_parsed_with_units_and_reset_by_default() {
        let mut limits = LimitChanges::default();
        let values = ["32MiB", "500ms", "20s", "524288", "1KiB", "5", "6", "7MiB"];
        for (name, value) in LimitChanges::NAMES.into_iter().zip(values) {
            set_limit(name, value, &mut limits).expect(name);
        }
        let expected = LimitChanges {
            memory: Some(32 << 20),
            cpu_ms: Some(500),
            wall_ms: Some(20_000),
            host_call_bytes: Some(524_288),
            log_bytes: Some(1024),
            commands: Some(5),
            storage_operations: Some(6),
            kv_bytes: Some(7 << 20),
        };
        assert_eq!(limits, expected);
        for name in LimitChanges::NAMES {
            set_limit(name, "default", &mut limits).expect(name);
        }
        assert_eq!(limits, LimitChanges::default());
    }

    #[test]
    fn an_invalid_limit_is_refused_with_a_hint() {
        for (name, value, hint) in [
            ("mem", "1", "the limits are memory, cpu"),
            ("memory", "32XB", "32MiB"),
            ("memory", "99999999999GiB", "size"),
            ("cpu", "5", "10s"),
            ("commands", "-1", "whole number"),
        ] {
            let error = set_limit(name, value, &mut LimitChanges::default()).expect_err(value);
            assert!(error.contains(hint), "{value}: {error}");
        }
    }

    #[test]
    fn a_list_is_split_between_permissions() {
        for (list, expected) in [
            ("state", &["state"][..]),
            ("state , metrics,", &["state", "metrics"]),
            ("state,typo", &["state", "typo"]),
            ("kv-prefix=a/, state", &["kv-prefix=a/", "state"]),
            (
                "kv-prefix=a,b,kv-prefix=c",
                &["kv-prefix=a,b", "kv-prefix=c"],
            ),
            (
                "records.append:/a,records.append:/b",
                &["records.append:/a", "records.append:/b"],
            ),
        ] {
            assert_eq!(split_grants(list), expected);
        }
    }

    #[test]
    fn wildcard_grants_are_refused() {
        let check = |name: &str| Grants::new(vec![name.to_owned()], Vec::new()).checked_names();
        for name in ["*", "commands.*", "all", "commands"] {
            assert!(matches!(check(name), Err(Error::Invalid(_))), "{name}");
        }
        assert_eq!(check("state").expect("a grant"), ["state"]);
    }
}
