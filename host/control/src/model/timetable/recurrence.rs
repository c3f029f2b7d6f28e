//! A schedule as previews and listings show it: in words, and by its next times.

use std::fmt;
use std::time::Duration;

use aedile_clock::UnixMillis;

use super::{describe_cron, next_cron_runs};

/// A schedule that has times of its own.
#[derive(Clone, Copy, Debug)]
pub enum Recurrence<'a> {
    /// At an interval.
    Every(Duration),
    /// By a cron expression.
    Cron(&'a str),
}

impl Recurrence<'_> {
    /// Up to `count` times from `now` on, in Unix milliseconds. An interval starts at `due`, and has
    /// no times if that is unknown.
    pub fn next_times(self, now: UnixMillis, due: Option<i64>, count: usize) -> Vec<i64> {
        match self {
            Self::Cron(cron) => {
                let runs = next_cron_runs(cron, now, count);
                runs.iter().map(|run| run.0).collect()
            }
            Self::Every(interval) => {
                let step = i64::try_from(interval.as_millis()).unwrap_or(i64::MAX);
                let first = due.map(|due| due.max(now.0));
                let times = std::iter::successors(first, |time| time.checked_add(step));
                times.take(count).collect()
            }
        }
    }
}

impl fmt::Display for Recurrence<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Every(interval) => write!(f, "every {}", humantime::format_duration(interval)),
            Self::Cron(cron) => write!(f, "cron {}", describe_cron(cron)),
        }
    }
}
