//! Keeps the archive of the metadata up to date, and decides when a new snapshot is worth its size.
//!
//! A store that cannot be written to is reported through the gauges and never fails a tick, so
//! that an installation with a delete-only role keeps working.

use std::time::Duration;

use aedile_plugin::{Archive, Failure, Host, Plugin, Report, duration};
use serde::Deserialize;

const HOUR: Duration = Duration::from_secs(3600);
const DAY: Duration = Duration::from_secs(86_400);
/// Segments below this size replay quickly, however small their snapshot is.
const SMALL_CHAIN: u64 = 16 << 20;

/// The plugin.
#[derive(Debug)]
pub struct Backup;

/// The configuration.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Config {
    /// How far back the archive reaches.
    #[serde(deserialize_with = "keep")]
    keep: Duration,
}

impl Default for Config {
    fn default() -> Self {
        Self { keep: 7 * DAY }
    }
}

fn keep<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Duration, D::Error> {
    match duration::deserialize(from)? {
        keep if keep < HOUR => Err(serde::de::Error::custom("`keep` must be at least 1h")),
        keep => Ok(keep),
    }
}

impl Plugin for Backup {
    type Config = Config;

    const MANIFEST: &'static str = include_str!("../manifest.json");

    fn tick(host: &mut impl Host, config: &Config) -> Result<Report, Failure> {
        let now = host.now();
        let mut archive = host.write_backup(false)?;
        if needs_snapshot(&archive, config.keep, now) {
            archive = host.write_backup(true)?;
        }
        let mut done = Vec::new();
        if archive.wrote_snapshot {
            done.push(format!(
                "archived a snapshot of {} bytes",
                archive.snapshot_bytes
            ));
        }
        match host.prune_backups(millis(config.keep))? {
            0 => {}
            1 => done.push("deleted 1 old chain".to_owned()),
            count => done.push(format!("deleted {count} old chains")),
        }
        host.gauge("bytes", archive.bytes as f64);
        host.gauge("failing", f64::from(u8::from(archive.problem.is_some())));
        if let Some(at) = archive.current_at {
            host.gauge("age_seconds", now.saturating_sub(at).max(0) as f64 / 1000.0);
            host.gauge("current_at_seconds", at as f64 / 1000.0);
        }
        // Segments are routine, and stay out of the run history.
        Ok(Report {
            done: done.len() as u64,
            summary: done.join(", "),
            ..Report::idle()
        })
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// A chain is deleted as a whole, so its length bounds how long rows outlive `keep`.
fn needs_snapshot(archive: &Archive, keep: Duration, now: i64) -> bool {
    let age = archive.snapshot_at.map_or(0, |at| now.saturating_sub(at));
    let old = u64::try_from(age).is_ok_and(|age| age >= millis(keep.min(DAY)));
    let long = archive.segment_bytes > SMALL_CHAIN.max(4 * archive.snapshot_bytes);
    archive.problem.is_none() && archive.segment_bytes > 0 && (old || long)
}

aedile_plugin::export!(Backup);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshot_follows_an_old_or_long_chain() {
        let due = |segment_bytes, snapshot_bytes, age| {
            let archive = Archive {
                current_at: Some(0),
                snapshot_at: Some(0),
                snapshot_bytes,
                segment_bytes,
                bytes: 0,
                wrote_snapshot: false,
                problem: None,
            };
            needs_snapshot(&archive, 7 * DAY, millis(age) as i64)
        };
        assert!(due(1, 100, DAY) && due(SMALL_CHAIN + 1, 100, HOUR));
        assert!(!due(1, 100, DAY - HOUR) && !due(SMALL_CHAIN + 1, SMALL_CHAIN, HOUR));
        assert!(
            !due(0, 100, 30 * DAY),
            "an unchanged catalog needs no second snapshot"
        );
    }
}
