//! {{name}}: a reminder that counts down the days until a task is due.
//!
//! This starter shows configuration, a metric, state that survives a restart or a
//! failover, and a write that is safe to repeat.

use aedile_plugin::{Error, Host, Plugin, Report};
use serde::Deserialize;

#[cfg(test)]
mod tests;

const DAY_MS: i64 = 24 * 60 * 60 * 1000;

/// The plugin.
#[derive(Debug)]
pub struct Reminder;

/// The plugin's configuration. Unknown keys are rejected.
#[derive(Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// What has to be done.
    pub task: String,
    /// Days until it is due.
    pub days: i64,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            task: "Rotate the API keys".to_owned(),
            days: 90,
        }
    }
}

impl Plugin for Reminder {
    type Config = Config;

    const MANIFEST: &'static str = include_str!("../manifest.json");

    fn validate(config: &Config) -> Result<(), String> {
        if !(1..=3650).contains(&config.days) {
            return Err("days must be from 1 to 3650".to_owned());
        }
        Ok(())
    }

    fn run(host: &mut impl Host, config: &Config) -> Result<Report, Error> {
        let now = host.now();
        // Nothing stays in memory between ticks, so the start is kept in a key. It is written
        // only if it is missing, so a repeated tick does not restart the countdown.
        let stored: Option<i64> = host.get_json("started")?;
        if stored.is_none() {
            host.set_json("started", &now)?;
        }
        let started = stored.unwrap_or(now);

        let left = config.days - (now - started).max(0) / DAY_MS;
        host.gauge("days_left", left as f64);
        let summary = match left {
            1.. => format!("{}: due in {left} days", config.task),
            _ => format!("{}: due now", config.task),
        };
        Ok(Report {
            summary,
            done: 1,
            failed: 0,
            more: false,
        })
    }
}

aedile_plugin::export!(Reminder);
