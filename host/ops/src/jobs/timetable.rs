//! Says when a job runs next.

use std::time::Duration;

use aedile_clock::UnixMillis;
use aedile_control::{Record, Recurrence};

const SHOWN_RUNS: usize = 3;

/// A job's schedule in words, and its next times. An interval's first one is `due`, if that is known.
pub(super) fn describe(
    record: &Record,
    default_interval: Duration,
    now: UnixMillis,
    due: Option<i64>,
) -> (String, Vec<i64>) {
    let (schedule, run_limits) = (&record.spec.schedule, record.spec.run_limits);
    let (mut text, times) = match &schedule.cron {
        _ if schedule.on_demand => ("on demand".to_owned(), Vec::new()),
        Some(cron) => {
            let times = Recurrence::Cron(cron).next_times(now, due, SHOWN_RUNS);
            (cron.clone(), times)
        }
        None => {
            let every = Recurrence::Every(schedule.interval().unwrap_or(default_interval));
            (every.to_string(), every.next_times(now, due, SHOWN_RUNS))
        }
    };
    if !run_limits.is_empty() {
        text = format!("{text}, {run_limits}");
    }
    (text, times)
}
