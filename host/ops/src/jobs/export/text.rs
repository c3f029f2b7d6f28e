//! Writes a job's settings as a `[[job]]`.

use std::fmt::Write as _;

use aedile_control::{Record, RunLimits};
use serde_json::{Map, Value, json};
use toml_writer::{ToTomlKey as _, ToTomlValue as _, TomlKeyBuilder, TomlStringBuilder};

/// A longer list gets a line for each item.
const MAX_INLINE_LIST: usize = 80;

/// What an entry says.
pub(super) struct Entry<'a> {
    pub(super) name: &'a str,
    pub(super) module: Option<&'a str>,
    pub(super) record: &'a Record,
    /// Those of an entry that sets none.
    pub(super) default_run_limits: RunLimits,
    /// `None` if the entry gets the right ones without the key.
    pub(super) grants: Option<Vec<String>>,
}

impl Entry<'_> {
    /// The entry's lines. A null, which TOML lacks, is written as a word that does not parse.
    pub(super) fn text(&self) -> String {
        let record = self.record;
        let mut text = "[[job]]\n".to_owned();
        let keys = [
            ("name", json!(self.name)),
            ("module", json!(self.module)),
            ("enabled", json!((!record.spec.enabled).then_some(false))),
            (
                "idempotent",
                json!(self.record.spec.run_limits.idempotent.then_some(true)),
            ),
            ("fenced", json!(record.spec.fenced.then_some(true))),
            ("lease", json!(record.spec.lease)),
            ("grants", json!(self.grants)),
            (
                "kv-prefixes",
                json!(Some(&record.spec.kv_prefixes).filter(|list| !list.is_empty())),
            ),
        ];
        for (name, setting) in keys.iter().filter(|(_, setting)| !setting.is_null()) {
            let _ = writeln!(text, "{name} = {}", value(setting));
        }
        for (name, keys) in [("schedule", self.schedule()), ("limits", self.limits())] {
            let set: Vec<_> = keys
                .iter()
                .filter(|(_, setting)| !setting.is_null())
                .collect();
            if !set.is_empty() {
                let pairs = set.into_iter().map(|(key, value)| (*key, value));
                let _ = writeln!(text, "{name} = {}", table(pairs));
            }
        }
        text + &config(&record.spec.config)
    }

    fn schedule(&self) -> Vec<(&'static str, Value)> {
        let schedule = &self.record.spec.schedule;
        let attempts = match (
            self.record.spec.run_limits.attempts,
            self.default_run_limits.attempts,
        ) {
            (Some(count), _) => json!(count),
            (None, Some(_)) if !schedule.on_demand => json!("none"),
            (None, _) => Value::Null,
        };
        vec![
            ("cron", json!(schedule.cron)),
            ("interval", duration(schedule.interval_ms)),
            ("on-demand", json!(schedule.on_demand.then_some(true))),
            ("jitter", duration(schedule.jitter_ms)),
            ("attempts", attempts),
            (
                "deadline",
                duration(self.record.spec.run_limits.deadline_ms),
            ),
        ]
    }

    fn limits(&self) -> Vec<(&'static str, Value)> {
        let limits = &self.record.spec.limits;
        vec![
            ("memory", size(limits.memory)),
            ("cpu", duration(limits.cpu_ms)),
            ("wall", duration(limits.wall_ms)),
            ("host-call-bytes", size(limits.host_call_bytes)),
            ("log-bytes", size(limits.log_bytes)),
            ("commands", json!(limits.commands)),
            ("storage-operations", json!(limits.storage_operations)),
            ("kv-bytes", size(limits.kv_bytes)),
        ]
    }
}

fn config(settings: &Map<String, Value>) -> String {
    let mut text = String::new();
    for (name, setting) in settings {
        let _ = writeln!(text, "{} = {}", key(name), value(setting));
    }
    if text.is_empty() {
        text
    } else {
        format!("[job.config]\n{text}")
    }
}

/// In the largest unit that is exact. Months and years have no whole number of days.
fn duration(millis: Option<u64>) -> Value {
    let units = [
        ("d", 86_400_000),
        ("h", 3_600_000),
        ("m", 60_000),
        ("s", 1000),
    ];
    json!(millis.map(|millis| in_units(millis, &units).unwrap_or(format!("{millis}ms"))))
}

fn size(bytes: Option<u64>) -> Value {
    let units = [("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];
    let text = bytes.and_then(|bytes| in_units(bytes, &units));
    text.map_or(json!(bytes), Value::from)
}

fn in_units(amount: u64, units: &[(&str, u64)]) -> Option<String> {
    let (unit, size) = units
        .iter()
        .find(|(_, size)| amount > 0 && amount.is_multiple_of(*size))?;
    Some(format!("{}{unit}", amount / size))
}

fn value(setting: &Value) -> String {
    match setting {
        Value::String(text) => string(text),
        Value::Array(items) => {
            let items: Vec<_> = items.iter().map(value).collect();
            let inline = items.join(", ");
            if inline.len() <= MAX_INLINE_LIST && !inline.contains('\n') {
                format!("[{inline}]")
            } else {
                format!("[\n  {},\n]", items.join(",\n  "))
            }
        }
        Value::Object(pairs) => table(pairs.iter().map(|(key, value)| (key.as_str(), value))),
        Value::Null | Value::Bool(_) | Value::Number(_) => setting.to_string(),
    }
}

fn table<'a>(pairs: impl Iterator<Item = (&'a str, &'a Value)>) -> String {
    let pairs: Vec<_> = pairs
        .map(|(name, setting)| format!(" {} = {}", key(name), value(setting)))
        .collect();
    format!("{{{} }}", pairs.join(","))
}

/// Keeps quotes, backslashes and lines as they were typed, unless the text needs escapes.
pub(super) fn string(text: &str) -> String {
    let styles = TomlStringBuilder::new(text);
    if text.contains(is_hidden) {
        escape_hidden(&styles.as_basic().to_toml_value())
    } else {
        styles.as_default().to_toml_value()
    }
}

fn key(name: &str) -> String {
    let styles = TomlKeyBuilder::new(name);
    escape_hidden(
        &styles
            .as_unquoted()
            .unwrap_or(styles.as_basic())
            .to_toml_key(),
    )
}

/// Whether a terminal or an editor would act on the character, or not show it.
fn is_hidden(character: char) -> bool {
    (character.is_control() && !matches!(character, '\n' | '\t'))
        || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{feff}')
}

fn escape_hidden(basic: &str) -> String {
    let mut escaped = String::with_capacity(basic.len());
    for character in basic.chars() {
        if is_hidden(character) {
            let _ = write!(escaped, "\\u{:04X}", u32::from(character));
        } else {
            escaped.push(character);
        }
    }
    escaped
}

/// Text of any lines as a comment.
pub(super) fn comment(text: &str) -> String {
    let lines: Vec<_> = text
        .lines()
        .map(|line| format!("# {}\n", escape_hidden(line)))
        .collect();
    lines.concat()
}
