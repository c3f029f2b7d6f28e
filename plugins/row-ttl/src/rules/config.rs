//! The configuration.

use std::time::Duration;

use aedile_plugin::{duration, fingerprint};
use jiff::tz::TimeZone;
use serde_json::{Map, Value};

use crate::limits::limit::Limit;
use crate::rules::unit::Unit;
use crate::rules::{condition, zone};

const KEYS: [&str; 17] = [
    "database",
    "schema",
    "table",
    "column",
    "ttl",
    "where",
    "unit",
    "zone",
    "batch-size",
    "rate-limit",
    "max-delete",
    "max-overdue",
    "row-security",
    "children",
    "archive",
    "pause-while",
    "pause-database",
];
/// The keys that have no say in which rows a run deletes.
const TUNING_KEYS: [&str; 5] = [
    "batch-size",
    "rate-limit",
    "max-overdue",
    "pause-while",
    "pause-database",
];
/// After a database's name, this stands for another session on it.
const SECOND_SESSION: &str = "/second";
const DEFAULT_BATCH_SIZE: u64 = 1000;
const MAX_BATCH_SIZE: u64 = 100_000;
const MAX_RATE_LIMIT: u64 = 1_000_000_000;
pub(crate) const MAX_CHILDREN: usize = 50;
/// 100 years.
const MAX_AGE: Duration = Duration::from_hours(36_525 * 24);

/// A valid configuration.
#[derive(Debug)]
pub(crate) struct Config {
    pub(crate) database: String,
    pub(crate) second_session: String,
    pub(crate) schema: Option<String>,
    pub(crate) table: String,
    pub(crate) column: String,
    pub(crate) ttl: Duration,
    pub(crate) condition: Option<String>,
    pub(crate) unit: Option<Unit>,
    pub(crate) zone: Option<TimeZone>,
    pub(crate) batch_size: u64,
    pub(crate) rate_limit: Option<u64>,
    pub(crate) max_delete: Option<Limit>,
    pub(crate) max_overdue: Option<Duration>,
    pub(crate) hidden_rows: HiddenRows,
    pub(crate) children: Vec<String>,
    pub(crate) archive: Option<String>,
    pub(crate) pause_while: Option<String>,
    pub(crate) pause_database: Option<String>,
    /// Identifies all the keys.
    pub(crate) fingerprint: u64,
    /// Identifies those that select and limit rows.
    pub(crate) scope: u64,
    /// Those that select rows, and say what becomes of them.
    pub(crate) selection: Map<String, Value>,
}

/// What a run does if row security may hide rows that `where` reads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum HiddenRows {
    #[default]
    Refuse,
    Accept,
}

impl Config {
    /// Each error starts with its key.
    pub(crate) fn parse(keys: &Map<String, Value>) -> Result<Self, String> {
        if let Some(key) = keys.keys().find(|key| !KEYS.contains(&key.as_str())) {
            let known = KEYS.join(", ");
            return Err(format!("`{key}` is not a key of row-ttl; use {known}"));
        }
        if keys.contains_key("pause-database") && !keys.contains_key("pause-while") {
            return Err("`pause-database` has no effect without `pause-while`".to_owned());
        }
        let mut selection = keys.clone();
        selection.retain(|key, _| !TUNING_KEYS.contains(&key.as_str()));
        let (fingerprint, scope) = (fingerprint(keys), fingerprint(Vec::from_iter(&selection)));
        selection.remove("max-delete");
        let keys = Keys(keys);
        let database = keys.required("database", name)?;
        let zone = keys.optional("zone", zone::parse)?;
        let mut ttl = keys.required("ttl", age)?;
        if keys.required("ttl", |text| Ok(duration::follows_calendar(text)))? {
            ttl += zone.as_ref().map_or(Duration::ZERO, zone::largest_setback);
        }
        Ok(Self {
            fingerprint,
            scope,
            selection,
            second_session: format!("{database}{SECOND_SESSION}"),
            database,
            schema: keys.optional("schema", name)?,
            table: keys.required("table", name)?,
            column: keys.required("column", name)?,
            ttl,
            condition: keys.optional("where", condition::parse)?,
            unit: keys.optional("unit", str::parse)?,
            zone,
            batch_size: keys
                .count("batch-size", MAX_BATCH_SIZE)?
                .unwrap_or(DEFAULT_BATCH_SIZE),
            rate_limit: keys.count("rate-limit", MAX_RATE_LIMIT)?,
            max_delete: keys.limit("max-delete")?,
            max_overdue: keys.optional("max-overdue", age)?,
            hidden_rows: keys
                .optional("row-security", hidden_rows)?
                .unwrap_or_default(),
            children: keys.names("children", MAX_CHILDREN)?,
            archive: keys.optional("archive", name)?,
            pause_while: keys.optional("pause-while", query)?,
            pause_database: keys.optional("pause-database", name)?,
        })
    }

    /// The first key that makes a batch write to other tables.
    pub(crate) fn disposal_key(&self) -> Option<&'static str> {
        let children = (!self.children.is_empty()).then_some("children");
        children.or(self.archive.as_ref().map(|_| "archive"))
    }
}

struct Keys<'a>(&'a Map<String, Value>);

type Parser<T> = fn(&str) -> Result<T, String>;

impl Keys<'_> {
    fn optional<T>(&self, key: &str, parse: Parser<T>) -> Result<Option<T>, String> {
        match self.0.get(key) {
            None => Ok(None),
            Some(Value::String(text)) => parse(text)
                .map(Some)
                .map_err(|problem| format!("`{key}`: {problem}")),
            Some(_) => Err(format!("`{key}` must be a string")),
        }
    }

    fn required<T>(&self, key: &str, parse: Parser<T>) -> Result<T, String> {
        self.optional(key, parse)?
            .ok_or_else(|| format!("`{key}` is required"))
    }

    fn count(&self, key: &str, max: u64) -> Result<Option<u64>, String> {
        let parse = |value: &Value| {
            let count = value.as_u64().filter(|count| (1..=max).contains(count));
            count.ok_or_else(|| format!("`{key}` must be a whole number from 1 to {max}"))
        };
        self.0.get(key).map(parse).transpose()
    }

    fn names(&self, key: &str, max: usize) -> Result<Vec<String>, String> {
        let malformed = || format!("`{key}` must be a list of up to {max} names");
        let items = match self.0.get(key) {
            None => &[][..],
            Some(Value::Array(items)) if items.len() <= max => items,
            Some(_) => return Err(malformed()),
        };
        let parse = |item: &Value| {
            let text = item.as_str().ok_or_else(malformed)?;
            name(text).map_err(|problem| format!("`{key}`: {problem}"))
        };
        items.iter().map(parse).collect()
    }

    fn limit(&self, key: &str) -> Result<Option<Limit>, String> {
        let limit = self.0.get(key).map(|value| match value {
            Value::String(text) => text.parse(),
            other => other.to_string().parse(),
        });
        (limit.transpose()).map_err(|problem| format!("`{key}` {problem}"))
    }
}

fn name(text: &str) -> Result<String, String> {
    if text.is_empty() || text.contains('\0') {
        return Err("a name cannot be empty or contain a NUL character".to_owned());
    }
    Ok(text.to_owned())
}

fn query(text: &str) -> Result<String, String> {
    if text.trim().is_empty() || text.contains('\0') {
        return Err("a query cannot be empty or contain a NUL character".to_owned());
    }
    Ok(text.to_owned())
}

fn age(text: &str) -> Result<Duration, String> {
    let age = duration::parse(text)?;
    if age > MAX_AGE {
        return Err(format!("`{text}` is too long; the maximum is 100 years"));
    }
    Ok(age)
}

fn hidden_rows(text: &str) -> Result<HiddenRows, String> {
    match text {
        "refuse" => Ok(HiddenRows::Refuse),
        "accept" => Ok(HiddenRows::Accept),
        _ => Err("write accept or refuse".to_owned()),
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use serde_json::json;

    use super::*;

    /// Parses the required keys with these changes. A null removes its key.
    pub(crate) fn with(changes: &Value) -> Result<Config, String> {
        let base = json!({"database": "app", "table": "t", "column": "seen", "ttl": "1d"});
        let mut keys = base.as_object().unwrap().clone();
        keys.extend(changes.as_object().unwrap().clone());
        keys.retain(|_, value| !value.is_null());
        Config::parse(&keys)
    }

    #[test]
    fn every_error_starts_with_its_key() {
        for (key, value) in [
            ("database", json!(null)),
            ("table", json!("")),
            ("column", json!("a\0b")),
            ("schema", json!(1)),
            ("ttl", json!(30)),
            ("ttl", json!("30")),
            ("ttl", json!("-1d")),
            ("ttl", json!("1M")),
            ("ttl", json!("101y")),
            ("ttl", json!("99999999999999999999d")),
            ("where", json!("a) OR (b")),
            ("unit", json!("days")),
            ("zone", json!("Europe/Atlantis")),
            ("batch-size", json!(0)),
            ("batch-size", json!(1.5)),
            ("rate-limit", json!(u64::MAX)),
            ("max-delete", json!(0.05)),
            ("max-delete", json!(-1)),
            ("max-delete", json!([5])),
            ("max-delete", json!("101%")),
            ("max-overdue", json!(2)),
            ("max-overdue", json!("soon")),
            ("row-security", json!(true)),
            ("row-security", json!("ignore")),
            ("children", json!("log")),
            ("children", json!(["log", 1])),
            ("children", json!([""])),
            ("children", json!(vec!["log"; MAX_CHILDREN + 1])),
            ("archive", json!(true)),
            ("pause-while", json!(" ")),
            ("pause-database", json!("replica")),
            ("batch_size", json!(5)),
        ] {
            let error = with(&json!({key: value})).unwrap_err();
            assert!(error.starts_with(&format!("`{key}`")), "{error}");
        }
    }

    #[test]
    fn the_schema_agrees_with_the_parser() {
        let manifest: Value = serde_json::from_str(include_str!("../../manifest.json")).unwrap();
        let properties = manifest["config-schema"]["properties"].as_object().unwrap();
        let mut keys = KEYS;
        keys.sort_unstable();
        assert!(properties.keys().eq(keys));
        assert_eq!(properties["batch-size"]["default"], DEFAULT_BATCH_SIZE);
        assert_eq!(properties["batch-size"]["maximum"], MAX_BATCH_SIZE);
        assert_eq!(properties["rate-limit"]["maximum"], MAX_RATE_LIMIT);
        assert_eq!(properties["children"]["maxItems"], MAX_CHILDREN);
    }
}
