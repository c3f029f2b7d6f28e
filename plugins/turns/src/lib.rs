//! Decides when a job that writes in batches leaves SQLite's write lock to the application.
//!
//! SQLite has no queue for that lock. A writer polls, soon only every 100 ms, so it needs a longer
//! gap than that. All jobs rest at the same times of the clock, or one would fill another's gaps.

use std::time::Duration;

use aedile_plugin::{Job, TimestampMs};

const PERIOD_MS: i64 = 500;
/// A batch may follow another only in this first part of each period.
const WORK_MS: i64 = 280;
/// The shortest gap that a polling writer is sure to find.
const GAP_MS: i64 = 140;
/// A longer batch could reach too far into the rest of a period, so it gets a gap of its own.
const SHORT_BATCH_MS: i64 = PERIOD_MS - WORK_MS - GAP_MS;
/// That gap is at least this fraction of the batch.
const GAP_DIVISOR: i64 = 3;

/// The statement that waits for its parameter in seconds, without a lock.
pub const SLEEP: &str = "SELECT aedile_sleep(?)";

/// Measures time within a tick, during which the host's clock stands still.
#[derive(Clone, Copy, Debug)]
pub struct Stopwatch {
    wall_left: Duration,
}

impl Stopwatch {
    /// Starts measuring.
    pub fn start(host: &impl Job) -> Self {
        let wall_left = host.wall_left();
        Self { wall_left }
    }

    /// The time since the start.
    pub fn elapsed(self, host: &impl Job) -> Duration {
        self.wall_left.saturating_sub(host.wall_left())
    }
}

/// A clock that advances during a tick.
#[derive(Clone, Copy, Debug)]
pub struct Turns {
    began: TimestampMs,
    stopwatch: Stopwatch,
}

impl Turns {
    /// Call it when the tick starts.
    pub fn start(host: &impl Job) -> Self {
        Self {
            began: host.now(),
            stopwatch: Stopwatch::start(host),
        }
    }

    /// The present time.
    fn now(self, host: &impl Job) -> TimestampMs {
        let elapsed = milliseconds(self.stopwatch.elapsed(host));
        self.began.saturating_add(elapsed)
    }

    /// How long to rest after a batch that has just taken this long.
    pub fn rest_after(self, host: &impl Job, batch: Duration) -> Duration {
        let rest = rest(self.now(host), milliseconds(batch));
        Duration::from_millis(rest.unsigned_abs()).min(host.wall_left() / 2)
    }
}

fn milliseconds(time: Duration) -> i64 {
    i64::try_from(time.as_millis()).unwrap_or(i64::MAX)
}

fn rest(now: TimestampMs, batch_ms: i64) -> i64 {
    let gap = match batch_ms {
        ..=SHORT_BATCH_MS => 0,
        _ => GAP_MS.max(batch_ms / GAP_DIVISOR),
    };
    match now.saturating_add(gap).rem_euclid(PERIOD_MS) {
        ..WORK_MS => gap,
        phase => gap + PERIOD_MS - phase,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POLL_MS: usize = 100;
    const SPAN_MS: usize = 20_000;

    /// Whether the lock is free in each millisecond, while jobs run batches of these lengths.
    fn free_times(batches: &[i64]) -> Vec<bool> {
        let mut is_free = vec![true; SPAN_MS];
        for (job, &batch) in (0..).zip(batches) {
            let mut now = 67 * job % WORK_MS;
            while let Some(held) = is_free.get_mut(now as usize..(now + batch) as usize) {
                held.fill(false);
                now += batch + rest(now + batch, batch);
            }
        }
        is_free
    }

    fn longest_wait(is_free: &[bool]) -> usize {
        let wait = |start: usize| {
            let mut polls = is_free[start..].iter().step_by(POLL_MS);
            polls.position(|&free| free).unwrap_or_default() * POLL_MS
        };
        (0..SPAN_MS).map(wait).max().unwrap()
    }

    #[test]
    fn a_writer_waits_for_at_most_one_period_and_one_batch() {
        for batch in [1, 15, 80, 81, 200, 499, 500, 2000] {
            let is_free = free_times(&[batch]);
            let free = is_free.iter().filter(|&&free| free).count();
            assert!(free >= SPAN_MS / 5, "{batch}: {free}");
            assert!(free <= SPAN_MS * 4 / 5, "{batch}: {free}");
            assert!(
                longest_wait(&is_free) as i64 <= PERIOD_MS + batch,
                "{batch}"
            );
        }
    }

    #[test]
    fn jobs_do_not_fill_each_others_gaps() {
        assert!(longest_wait(&free_times(&[3, 20, 50, 75])) as i64 <= PERIOD_MS);
    }
}
