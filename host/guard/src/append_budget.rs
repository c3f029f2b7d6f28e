//! Limits the bytes that each plugin appends to the log, which every PicoMQ node must read.
//!
//! Each plugin has a token bucket. It is refilled only when a tick begins, so its capacity is
//! also the limit for one tick. Cleans and expiries are exempt: the host proposes them only
//! for work that exists.

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::Duration;

use aedile_clock::BootInstant;
use aedile_control::model::lock;
use aedile_state::{Command, codec};

/// The default capacity: four times the default `kv-bytes`.
const DEFAULT_CAPACITY: u64 = 64 << 20;
/// The time in which an empty bucket fills.
const REFILL: Duration = Duration::from_mins(5);
/// Charged for each proposal, because even a small row costs every node a read.
const ROW_BYTES: u64 = 256;

/// The buckets of one term, by plugin name.
#[derive(Debug)]
pub struct AppendBudgets {
    capacity: u64,
    buckets: Mutex<HashMap<String, Bucket>>,
}

#[derive(Debug, Default)]
struct Bucket {
    spent: u64,
    refilled: BootInstant,
}

impl AppendBudgets {
    pub(crate) fn new(capacity: Option<u64>) -> Self {
        Self {
            capacity: capacity.unwrap_or(DEFAULT_CAPACITY),
            buckets: Mutex::default(),
        }
    }

    /// Credits a plugin with the time since its last tick began.
    pub fn begin_tick(&self, plugin: &str, now: BootInstant) {
        let mut buckets = lock(&self.buckets);
        let bucket = buckets.entry(plugin.to_owned()).or_default();
        let elapsed = now.since(bucket.refilled).min(REFILL);
        let credit = u128::from(self.capacity) * elapsed.as_nanos() / REFILL.as_nanos();
        let credit = u64::try_from(credit).unwrap_or(u64::MAX);
        *bucket = Bucket {
            spent: bucket.spent.saturating_sub(credit),
            refilled: now,
        };
    }

    /// Charges a plugin for one proposal.
    ///
    /// # Errors
    /// Returns a message for the operator if the proposal does not fit.
    pub fn charge(&self, plugin: &str, commands: &[Command]) -> Result<(), String> {
        let encoded = commands
            .iter()
            .map(|command| codec::encode_command(command).len());
        let bytes = ROW_BYTES + encoded.sum::<usize>() as u64;
        let mut buckets = lock(&self.buckets);
        let bucket = buckets.entry(plugin.to_owned()).or_default();
        let left = self.capacity - bucket.spent;
        if bytes > left {
            return Err(format!(
                "the job tried to append {bytes} bytes to the metadata log, with {left} left \
                 of the {} that it may append per {}; write less, or raise --append-bytes",
                self.capacity,
                humantime::format_duration(REFILL)
            ));
        }
        bucket.spent += bytes;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Begins a tick at this time, and counts the 100 KiB writes that it is allowed.
    fn tick(budgets: &AppendBudgets, plugin: &str, seconds: u64) -> usize {
        budgets.begin_tick(plugin, BootInstant::from_boot(Duration::from_secs(seconds)));
        let write = [Command::PutKv {
            key: "k".to_owned(),
            value: vec![0; 100 << 10],
        }];
        let allowed = |_: &u32| budgets.charge(plugin, &write).is_ok();
        (0..1000).take_while(allowed).count()
    }

    #[test]
    fn appends_are_bounded_per_tick_and_over_time() {
        let budgets = AppendBudgets::new(Some(1 << 20));
        assert_eq!(tick(&budgets, "a", 1000), 10);
        assert_eq!(tick(&budgets, "a", 1001), 0);
        assert_eq!(tick(&budgets, "b", 1001), 10, "plugins share nothing");
        assert_eq!(tick(&budgets, "a", 1150), 5);
        assert_eq!(
            tick(&budgets, "a", 9000),
            10,
            "idle time does not accumulate"
        );
    }

    #[test]
    fn frequent_ticks_gain_nothing() {
        let budgets = AppendBudgets::new(Some(1 << 20));
        let writes: usize = (0..=600).map(|second| tick(&budgets, "a", second)).sum();
        assert_eq!(writes, 30, "one full bucket and two refills");
    }
}
