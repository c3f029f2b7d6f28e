//! The rules.

use std::time::Duration;

use serde::{Deserialize, Deserializer};

/// The prefix of Aedile's own keys, which no rule may cover.
const CONTROL: &str = "aedile/";

/// The configuration.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Config {
    /// TTLs by key prefix. Prefixes must not overlap.
    pub rules: Vec<Rule>,
    /// Keys scanned per tick, 1 to 1 000 000. The next tick resumes the scan.
    #[serde(default = "keys_per_tick")]
    pub keys_per_tick: u32,
    /// Commands proposed in one tick, 2 to 9000. Deleting a key takes two.
    #[serde(default = "changes_per_tick")]
    pub changes_per_tick: u32,
}

/// A time-to-live for the keys that begin with a prefix.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rule {
    /// The key prefix.
    pub prefix: String,
    /// How long a key may stay unchanged, like `30s`, `1h`, `7d`.
    #[serde(deserialize_with = "ttl")]
    pub ttl: Duration,
}

fn ttl<'de, D: Deserializer<'de>>(from: D) -> Result<Duration, D::Error> {
    aedile_plugin::duration::deserialize_key("ttl", from)
}

fn keys_per_tick() -> u32 {
    20_000
}

fn changes_per_tick() -> u32 {
    2000
}

impl Config {
    /// The rules in the order of their prefixes. As no prefix begins with
    /// another, the keys of one rule all come before those of the next.
    pub(crate) fn sorted(&self) -> Vec<&Rule> {
        let mut rules: Vec<_> = self.rules.iter().collect();
        rules.sort_by(|one, other| one.prefix.cmp(&other.prefix));
        rules
    }

    /// Validates constraints that deserialization does not enforce.
    ///
    /// # Errors
    /// Returns a message that names the invalid key.
    pub fn validate(&self) -> Result<(), String> {
        if self.rules.is_empty() {
            return Err(r#"rules is empty; write {"prefix":"…","ttl":"1h"}"#.to_owned());
        }
        for rule in &self.rules {
            let prefix = &rule.prefix;
            if prefix.is_empty() {
                return Err("rules: a prefix is empty; it would cover every key".to_owned());
            }
            if prefix.starts_with(CONTROL) || CONTROL.starts_with(prefix.as_str()) {
                return Err(format!("rules: {prefix} overlaps Aedile's own keys"));
            }
            if rule.ttl.as_millis() == 0 {
                return Err(format!("rules: the ttl of {prefix} is zero"));
            }
        }
        for pair in self.sorted().windows(2) {
            if pair[1].prefix.starts_with(&pair[0].prefix) {
                let (one, other) = (&pair[0].prefix, &pair[1].prefix);
                return Err(format!("rules: {other} overlaps {one}"));
            }
        }
        range("keys-per-tick", self.keys_per_tick, 1, 1_000_000)?;
        range("changes-per-tick", self.changes_per_tick, 2, 9000)
    }
}

fn range(key: &str, value: u32, least: u32, most: u32) -> Result<(), String> {
    if (least..=most).contains(&value) {
        return Ok(());
    }
    Err(format!("{key} is {value}; it must be {least} to {most}"))
}
