//! Deletes keys of the replicated key-value map that have not changed within their TTL.
//!
//! The map has no timestamps. For each key covered by a rule, this plugin stores a 10-byte
//! tracking entry under `aedile/kv/<plugin>/seen/` with the time at which it first saw the
//! current value. A tick merge-joins the sorted keys and entries:
//!
//! | Key | Tracking entry | Action |
//! |---|---|---|
//! | present | missing, or for another value | record the time |
//! | older than its TTL | present | delete both |
//! | within its TTL | present | none |
//! | deleted, or not covered by a rule | present | delete the entry |
//!
//! A tick proposes nothing if no key has changed or expired. The entries are replicated, so
//! the timestamps survive a failover.

mod apply;
mod config;
mod plan;
mod seen;
#[cfg(test)]
mod tests;

use aedile_plugin::{Failure, Host, Plugin, Report};

pub use config::{Config, Rule};

/// The plugin.
#[derive(Debug)]
pub struct KvTtl;

impl Plugin for KvTtl {
    type Config = Config;

    #[cfg(not(feature = "next"))]
    const MANIFEST: &'static str = include_str!("../manifest.json");
    #[cfg(feature = "next")]
    const MANIFEST: &'static str = include_str!("../manifest-next.json");

    fn validate(config: &Config) -> Result<(), String> {
        config.validate()
    }

    fn tick(host: &mut impl Host, config: &Config) -> Result<Report, Failure> {
        let plan = plan::plan(host, config);
        let done = apply::apply(host, &plan)?;
        if done.deleted > 0 {
            host.count("deleted", done.deleted);
        }
        #[cfg(feature = "next")]
        if let Some(stats) = &plan.stats {
            host.gauge("keys", stats.keys as f64);
            host.gauge("oldest_seconds", stats.oldest.as_secs_f64());
        }
        Ok(Report {
            summary: summary(&plan, &done),
            done: done.deleted,
            failed: done.failed,
            more: plan.more && done.failed == 0,
        })
    }
}

/// The tick summary. Empty if nothing was deleted, to keep bookkeeping out of the run
/// history.
fn summary(plan: &plan::Plan, done: &apply::Done) -> String {
    if done.deleted == 0 {
        return String::new();
    }
    let keys = |count| format!("{count} key{}", if count == 1 { "" } else { "s" });
    let line = format!("deleted {}", keys(done.deleted));
    #[cfg(feature = "next")]
    if let Some(stats) = &plan.stats {
        let oldest = aedile_plugin::duration::format(stats.oldest);
        return format!("{line}; {} left, the oldest {oldest} old", keys(stats.keys));
    }
    let _ = plan;
    line
}

aedile_plugin::export!(KvTtl);
