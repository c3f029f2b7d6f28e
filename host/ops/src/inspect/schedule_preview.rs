//! Shows when a schedule would run, before it is set.

use std::time::Duration;

use aedile_clock::UnixMillis;
use aedile_runtime::{check_cron, cron_warning};
use serde::Serialize;
use utoipa::ToSchema;

use crate::change::settings::{MIN_INTERVAL_MS, bounded};
use aedile_runtime::describe_cron;
use aedile_runtime::next_cron_runs;

const SHOWN_RUNS: usize = 5;

/// The first runs of a schedule that is set now.
#[derive(Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct SchedulePreview {
    /// The schedule in words.
    schedule: String,
    /// Unix milliseconds by the database clock. A new interval is due at once.
    next_runs: Vec<i64>,
    /// Why the schedule may not be what was meant.
    notes: Vec<String>,
}

impl SchedulePreview {
    /// The preview of a cron expression or an interval.
    ///
    /// # Errors
    /// Both or neither is given, or `plugin set` would refuse the value.
    pub fn new(
        cron: Option<String>,
        interval: Option<String>,
        now: UnixMillis,
    ) -> Result<Self, String> {
        match (cron, bounded(&interval, MIN_INTERVAL_MS)?) {
            (Some(cron), None) => check_cron(&cron).map(|()| Self {
                schedule: format!("cron {}", describe_cron(&cron)),
                next_runs: next_cron_runs(&cron, now, SHOWN_RUNS)
                    .iter()
                    .map(|run| run.0)
                    .collect(),
                notes: Vec::from_iter(cron_warning(&cron)),
            }),
            (None, Some(step_ms)) => {
                let times =
                    std::iter::successors(Some(now.0), |time| time.checked_add_unsigned(step_ms));
                let interval = humantime::format_duration(Duration::from_millis(step_ms));
                Ok(Self {
                    schedule: format!("every {interval}"),
                    next_runs: times.take(SHOWN_RUNS).collect(),
                    notes: Vec::new(),
                })
            }
            _ => Err("give either `cron` or `interval`".to_owned()),
        }
    }
}
