//! Writes a job's settings as a `[[job]]`.

use std::fmt::Write as _;

use aedile_control::{Record, RunLimits};
use aedile_runtime::source::{limit_keys, schedule_keys, simple_keys};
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
        let spec = &self.record.spec;
        let mut keys = vec![("name", json!(self.name)), ("module", json!(self.module))];
        keys.extend(simple_keys(spec));
        keys.push(("grants", json!(self.grants)));
        if !spec.kv_prefixes.is_empty() {
            keys.push(("kv-prefixes", json!(spec.kv_prefixes)));
        }
        let mut text = "[[job]]\n".to_owned();
        for (name, setting) in keys.iter().filter(|(_, setting)| !setting.is_null()) {
            let _ = writeln!(text, "{name} = {}", value(setting));
        }
        let schedule = schedule_keys(spec, self.default_run_limits);
        for (name, keys) in [("schedule", schedule), ("limits", limit_keys(&spec.limits))] {
            if !keys.is_empty() {
                let pairs = keys.iter().map(|(key, value)| (*key, value));
                let _ = writeln!(text, "{name} = {}", table(pairs));
            }
        }
        text + &config(&spec.config)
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
