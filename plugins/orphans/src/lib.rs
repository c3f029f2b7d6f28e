//! Drives the host's orphan sweep and deletes orphans that are past the grace period.
//!
//! An orphan is a stored data object that is neither in the catalog nor linked by a
//! composite: an uncommitted upload, or a part of a deleted composite. The host identifies
//! orphans and enforces the grace period and safety checks. This plugin only advances the
//! sweep, and stops when the host blocks deletion.

mod config;
mod tally;
#[cfg(test)]
mod tests;

use aedile_plugin::{Failure, Host, Plugin, Report, Sweep};

pub use config::Config;
use tally::Tally;

/// The plugin.
#[derive(Debug)]
pub struct Orphans;

impl Plugin for Orphans {
    type Config = Config;
    const MANIFEST: &'static str = include_str!("../manifest.json");

    fn validate(config: &Config) -> Result<(), String> {
        config.validate()
    }

    fn tick(host: &mut impl Host, config: &Config) -> Result<Report, Failure> {
        let mut tally = Tally::default();
        let end = sweep(host, config, &mut tally);
        tally.count(host);
        if let Some(line) = tally.failure_line() {
            host.warn(&line);
        }
        match end {
            Ok(End::Waiting) => Ok(tally.report(true, None)),
            Ok(End::Swept(sweep)) => {
                // Only a complete sweep has accurate totals.
                host.gauge("orphans", sweep.candidates as f64);
                host.gauge("orphan_bytes", sweep.bytes as f64);
                if let Some(held) = &sweep.held {
                    host.warn(&format!("deletion blocked: {held}"));
                }
                Ok(tally.report(false, Some(&sweep)))
            }
            // Report partial progress. If the failure persists, the next tick returns it.
            Err(failure) if tally.removed() == 0 => Err(failure),
            Err(failure) => {
                let reason = match &failure {
                    Failure::Retry(retry) => &retry.reason,
                    Failure::Reject(text) => text,
                };
                host.warn(&format!("stopped early: {reason}"));
                Ok(tally.report(false, None))
            }
        }
    }
}

/// How a tick's part of a sweep ended.
enum End {
    /// The tick's budget is exhausted; the next tick continues the sweep.
    Waiting,
    /// The sweep finished with this result.
    Swept(Sweep),
}

fn sweep(host: &mut impl Host, config: &Config, tally: &mut Tally) -> Result<End, Failure> {
    while !host.should_stop() && tally.attempted() < config.objects_per_tick {
        let sweep = host.find_orphans()?;
        if !sweep.complete {
            continue;
        }
        if sweep.ripe.is_empty() {
            return Ok(End::Swept(sweep));
        }
        let outcomes = host.delete_orphan(&sweep.ripe)?;
        tally.outcomes(&sweep.ripe, outcomes);
        if tally.store_suspect {
            return Ok(End::Swept(sweep));
        }
    }
    Ok(End::Waiting)
}

aedile_plugin::export!(Orphans);
