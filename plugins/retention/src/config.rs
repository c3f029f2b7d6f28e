//! The rules.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Deserializer, de::Error};

/// Minimum `max-age`. Leaves a margin because commit times come from the nodes' clocks.
const MIN_AGE: Duration = Duration::from_secs(3600);

/// Minimum `delete-unnamed-after`.
const MIN_UNNAMED_AGE: Duration = Duration::from_secs(24 * 3600);

/// The configuration. Requires at least one rule or `delete-unnamed-after`.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Config {
    /// Age and size limits by stream name prefix.
    #[serde(default)]
    pub rules: Vec<Rule>,
    /// Delete closed, unnamed streams whose newest data is older than this; at least one
    /// day. If unset, no stream is deleted.
    #[serde(default, deserialize_with = "delete_unnamed_after")]
    pub delete_unnamed_after: Option<Duration>,
    /// Streams trimmed or deleted in one tick, 1 to 9000.
    #[serde(default = "streams_per_tick")]
    pub streams_per_tick: u32,
}

/// Limits for streams whose names start with a prefix. Data beyond either limit is trimmed.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Rule {
    /// The stream name prefix.
    pub streams: String,
    /// Trim data older than this; at least one hour.
    #[serde(default, deserialize_with = "max_age")]
    pub max_age: Option<Duration>,
    /// Trim the oldest data in excess of this size.
    #[serde(default, deserialize_with = "max_bytes")]
    pub max_bytes: Option<u64>,
}

fn streams_per_tick() -> u32 {
    1000
}

fn delete_unnamed_after<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Duration>, D::Error> {
    aedile_plugin::duration::deserialize_key("delete-unnamed-after", from).map(Some)
}

fn max_age<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Duration>, D::Error> {
    aedile_plugin::duration::deserialize_key("max-age", from).map(Some)
}

fn max_bytes<'de, D: Deserializer<'de>>(from: D) -> Result<Option<u64>, D::Error> {
    #[derive(Deserialize)]
    #[serde(
        untagged,
        expecting = "max-bytes: expected a number or a size such as 10GiB"
    )]
    enum Size {
        Bytes(Option<u64>),
        Text(String),
    }
    match Size::deserialize(from)? {
        Size::Bytes(bytes) => Ok(bytes),
        Size::Text(text) => aedile_plugin::value::size(&text)
            .map(Some)
            .map_err(|error| D::Error::custom(format_args!("max-bytes: {error}"))),
    }
}

impl Config {
    /// Validates constraints that deserialization does not enforce.
    ///
    /// # Errors
    /// Returns a message that names the invalid key.
    pub fn validate(&self) -> Result<(), String> {
        if self.rules.is_empty() && self.delete_unnamed_after.is_none() {
            return Err(
                r#"rules is empty; write {"streams":"/logs/","max-age":"7d"}, or set delete-unnamed-after"#
                    .to_owned(),
            );
        }
        let mut prefixes = BTreeSet::new();
        for rule in &self.rules {
            let prefix = &rule.streams;
            if !prefix.starts_with('/') {
                return Err(format!(
                    "rules: invalid prefix {prefix:?}; stream names begin with /"
                ));
            }
            if !prefixes.insert(prefix) {
                return Err(format!("rules: {prefix} has two rules"));
            }
            if rule.max_age.is_none() && rule.max_bytes.is_none() {
                return Err(format!("rules: {prefix} has neither max-age nor max-bytes"));
            }
            if rule.max_age.is_some_and(|age| age < MIN_AGE) {
                return Err(format!(
                    "rules: the max-age of {prefix} must be at least 1h"
                ));
            }
            if rule.max_bytes == Some(0) {
                return Err(format!("rules: the max-bytes of {prefix} is 0"));
            }
        }
        if self
            .delete_unnamed_after
            .is_some_and(|age| age < MIN_UNNAMED_AGE)
        {
            return Err("delete-unnamed-after must be at least 1d".to_owned());
        }
        if !(1..=9000).contains(&self.streams_per_tick) {
            let value = self.streams_per_tick;
            return Err(format!("streams-per-tick is {value}; it must be 1 to 9000"));
        }
        Ok(())
    }
}
