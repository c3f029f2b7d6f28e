//! Shows when a schedule would run, before it is set.

use std::time::Duration;

use aedile_clock::UnixMillis;
use aedile_control::{Recurrence, check_cron, cron_warning};
use serde::Serialize;

use crate::change::settings::{MIN_INTERVAL_MS, bounded};

const SHOWN_RUNS: usize = 5;

/// The first runs of a schedule that is set now.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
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
        let (recurrence, warning) = match (&cron, bounded(&interval, MIN_INTERVAL_MS)?) {
            (Some(cron), None) => {
                check_cron(cron)?;
                (Recurrence::Cron(cron), cron_warning(cron))
            }
            (None, Some(step_ms)) => (Recurrence::Every(Duration::from_millis(step_ms)), None),
            _ => return Err("give either `cron` or `interval`".to_owned()),
        };
        Ok(Self {
            schedule: recurrence.to_string(),
            next_runs: recurrence.next_times(now, Some(now.0), SHOWN_RUNS),
            notes: warning.into_iter().collect(),
        })
    }
}
