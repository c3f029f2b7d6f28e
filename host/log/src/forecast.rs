//! Predicts PicoMQ's next snapshot, so that the tailer polls quickly just before it.
//!
//! A PicoMQ node deletes every row up to its snapshot within milliseconds of storing it.
//! A reader that has not fetched the last of those rows by then must install the
//! snapshot and cannot compare it. Each node takes a snapshot 1024 rows after its
//! previous one; released versions also wait until 30 s have passed.

use std::collections::VecDeque;
use std::time::Duration;

use aedile_clock::BootInstant;

const ROWS: u64 = 1024;
const INTERVAL: Duration = Duration::from_secs(30);
/// How far a node's timer may differ from what was observed here.
const SLACK: Duration = Duration::from_millis(300);
/// The shortest time between two rows that is planned for.
const ROW_TIME: Duration = Duration::from_millis(2);
/// A log without a new row for this long is idle. PicoMQ's leader writes one every second.
const IDLE: Duration = Duration::from_millis(1500);
/// Recent snapshots that are remembered: each may be the previous one of some node.
const ANCHORS: usize = 4;
/// The most polls in a row without a pause or a new row, whatever the clock does.
const BURST: u32 = 50_000;

/// The snapshots and rows seen recently.
#[derive(Debug)]
pub(crate) struct Forecast {
    /// Index of each snapshot and, unless it predates this client, when it appeared.
    anchors: VecDeque<(u64, Option<BootInstant>)>,
    index: u64,
    advanced: Option<BootInstant>,
    polls: u32,
}

impl Forecast {
    pub(crate) fn new(index: u64, snapshot: u64) -> Self {
        Self {
            anchors: [(snapshot, None)].into(),
            index,
            advanced: None,
            polls: 0,
        }
    }

    /// Records the result of a poll, and returns the longest safe wait until the next.
    /// `timed` says whether the nodes keep a minimum interval between snapshots.
    pub(crate) fn observe(
        &mut self,
        index: u64,
        snapshot: u64,
        timed: bool,
        now: BootInstant,
    ) -> Duration {
        if index != self.index {
            self.index = index;
            self.advanced = Some(now);
            self.polls = 0;
        }
        if self
            .anchors
            .front()
            .is_none_or(|&(last, _)| last != snapshot)
        {
            self.anchors.push_front((snapshot, Some(now)));
            self.anchors.truncate(ANCHORS);
        }
        self.polls = self.polls.saturating_add(1);
        if self.polls > BURST || self.advanced.is_none_or(|at| now.since(at) > IDLE) {
            return Duration::MAX;
        }
        let waits = self.anchors.iter().filter_map(|&(anchor, seen)| {
            let rows = index.saturating_sub(anchor);
            let by_rows = ROW_TIME * (ROWS - 1).saturating_sub(rows) as u32;
            let seen = if timed { seen } else { None };
            match seen.map(|seen| now.since(seen)) {
                Some(age) if age < INTERVAL + SLACK => {
                    Some(by_rows.max((INTERVAL - SLACK).saturating_sub(age)))
                }
                // A node that polls may take its snapshot a few rows late.
                _ if rows < ROWS => Some(by_rows),
                _ => (rows < ROWS + 4 && anchor == snapshot).then_some(Duration::ZERO),
            }
        });
        waits.min().unwrap_or(Duration::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A tailer whose polls take 0.5 ms, against a node that truncates 1 ms after it
    /// decides on a snapshot. Returns how many of 20 snapshots could be compared, and
    /// the share of the time spent polling.
    fn run(rate: u64, timed: bool) -> (usize, f64) {
        let row_us = 1_000_000 / rate;
        let mut forecast = Forecast::new(0, 0);
        let mut now = 0;
        let mut polls = 0;
        let mut compared = 0;
        let mut applied = 0;
        let mut snapshot = 0;
        let mut earliest = 0;
        for _ in 0..20 {
            let taken = ((snapshot + ROWS) * row_us).max(earliest);
            while now < taken + 1000 {
                applied = now / row_us;
                let at = BootInstant::from_boot(Duration::from_micros(now));
                let usual = Duration::from_micros(row_us / 2).max(Duration::from_millis(10));
                now += 500
                    + forecast
                        .observe(applied, snapshot, timed, at)
                        .min(usual)
                        .as_micros() as u64;
                polls += 1;
            }
            snapshot = taken / row_us;
            compared += usize::from(applied >= snapshot);
            earliest = if timed { taken + 30_001_000 } else { 0 };
        }
        (compared, f64::from(polls) * 500.0 / now as f64)
    }

    #[test]
    fn the_last_row_before_each_snapshot_is_read_at_little_cost() {
        for rate in [1, 7, 33, 35, 90, 200] {
            for timed in [false, true] {
                let (compared, busy) = run(rate, timed);
                assert_eq!(compared, 20, "{rate} rows/s, timed: {timed}");
                assert!(busy < 0.08, "{rate} rows/s, timed: {timed}: {busy}");
            }
        }
    }

    #[test]
    fn a_log_that_stops_just_before_a_snapshot_is_not_polled_for_long() {
        let at = |seconds| BootInstant::from_boot(Duration::from_secs(seconds));
        let mut forecast = Forecast::new(0, 0);
        assert_eq!(forecast.observe(1023, 0, false, at(1)), Duration::ZERO);
        assert_eq!(forecast.observe(1023, 0, false, at(3)), Duration::MAX);
    }
}
