//! {{name}}: counts the keys that begin with a prefix, and records each change.
//!
//! This starter shows configuration, a metric, state that survives failover, and
//! idempotent writes. The default prefix `/` matches PicoMQ's stream names.

use aedile_plugin::{Error, Host, Plugin, Report};
use serde::Deserialize;

#[cfg(test)]
mod tests;

/// Keys in one page.
const PAGE: u32 = 1000;

/// The plugin.
#[derive(Debug)]
pub struct KeyCount;

/// The plugin's configuration. Unknown keys are rejected.
#[derive(Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// Prefix of the keys to count.
    pub prefix: String,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            prefix: "/".to_owned(),
        }
    }
}

impl Plugin for KeyCount {
    type Config = Config;

    const MANIFEST: &'static str = include_str!("../manifest.json");

    fn validate(config: &Config) -> Result<(), String> {
        if config.prefix.is_empty() {
            return Err("prefix: must not be empty".to_owned());
        }
        Ok(())
    }

    fn run(host: &mut impl Host, config: &Config) -> Result<Report, Error> {
        let keys = count(host, &config.prefix);
        host.gauge("keys", keys as f64);
        // Persist the count under the plugin's own prefix. Skip unchanged values, because
        // every write appends to the metadata log.
        if host.get_json("keys")? == Some(keys) {
            return Ok(Report::idle());
        }
        host.set_json("keys", &keys)?;
        Ok(Report {
            summary: format!("{keys} keys begin with {}", config.prefix),
            done: 1,
            failed: 0,
            more: false,
        })
    }
}

/// Counts page by page: an empty page is the last one.
fn count(host: &impl Host, prefix: &str) -> u64 {
    let (mut keys, mut after) = (0, None);
    loop {
        let page = host.kv_keys(prefix, after.as_deref(), PAGE);
        let Some(last) = page.last() else {
            return keys;
        };
        keys += page.len() as u64;
        after = Some(last.clone());
    }
}

aedile_plugin::export!(KeyCount);
