//! How often, and how late, a job's work may be attempted.

use std::fmt;
use std::ops::RangeInclusive;
use std::time::Duration;

use aedile_engine::value;
use serde::{Deserialize, Serialize};

use super::spec::Schedule;

const ATTEMPTS: RangeInclusive<u32> = 1..=10_000;
const DEADLINE: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_hours(365 * 24);

/// The limits of a job's runs. Without any, a scheduled run is retried until it succeeds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct RunLimits {
    /// The consecutive failures after which a run has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub attempts: Option<u32>,
    /// How long after its cron time an attempt may start, in milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub deadline_ms: Option<u64>,
    /// Whether the operator has declared that repeating the job's work does no harm.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub idempotent: bool,
}

/// A run limit that is malformed, out of range or meaningless for its schedule.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{setting}`: {reason}")]
pub struct RunLimitError {
    /// `attempts` or `deadline`.
    pub setting: &'static str,
    /// The problem and the accepted values.
    pub reason: String,
}

impl RunLimitError {
    fn attempts(reason: impl Into<String>) -> Self {
        Self {
            setting: "attempts",
            reason: reason.into(),
        }
    }

    fn deadline(reason: impl Into<String>) -> Self {
        Self {
            setting: "deadline",
            reason: reason.into(),
        }
    }

    fn bad_count(text: impl fmt::Display) -> Self {
        let (least, most) = ATTEMPTS.into_inner();
        Self::attempts(format!(
            "`{text}` is not a whole number from {least} to {most}; use 1 for no retry, or `none` for no limit"
        ))
    }
}

impl RunLimits {
    /// How long after its cron time an attempt may start.
    pub fn deadline(&self) -> Option<Duration> {
        self.deadline_ms.map(Duration::from_millis)
    }

    /// Whether nothing is set.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Whether a scheduled run can be given up.
    pub fn can_end_run(&self) -> bool {
        self.attempts.is_some() || self.deadline_ms.is_some()
    }

    /// These limits as the defaults for `schedule`. A job on demand keeps the attempts of a request.
    #[must_use]
    pub fn as_defaults_for(self, schedule: &Schedule) -> Self {
        Self {
            attempts: self.attempts.filter(|_| !schedule.on_demand),
            ..self
        }
    }

    /// These limits once `schedule` applies, with the values that an operator has typed. `none`
    /// clears a limit. One that is not given stays, if it has a meaning for that schedule.
    ///
    /// # Errors
    /// A value is malformed, or fails [`Self::check`].
    pub fn changed(
        self,
        schedule: &Schedule,
        attempts: Option<&str>,
        deadline: Option<&str>,
    ) -> Result<Self, RunLimitError> {
        let mut limits = self.applicable_to(schedule);
        if let Some(text) = attempts {
            let count = unless_none(text).map(str::parse).transpose();
            limits.attempts = count.map_err(|_| RunLimitError::bad_count(text.escape_debug()))?;
        }
        if let Some(text) = deadline {
            let time = unless_none(text).map(value::duration).transpose();
            let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
            limits.deadline_ms = time.map_err(RunLimitError::deadline)?.map(millis);
        }
        limits.check(schedule)?;
        Ok(limits)
    }

    /// Validates the limits of a schedule.
    ///
    /// # Errors
    /// A limit is out of range, or has no meaning for the schedule.
    pub fn check(&self, schedule: &Schedule) -> Result<(), RunLimitError> {
        if let Some(count) = self.attempts.filter(|count| !ATTEMPTS.contains(count)) {
            return Err(RunLimitError::bad_count(count));
        }
        if self
            .deadline()
            .is_some_and(|time| !DEADLINE.contains(&time))
        {
            return Err(RunLimitError::deadline(
                "must be from 1s to 365d, or `none` for no deadline",
            ));
        }
        if self.applicable_to(schedule) != *self {
            return Err(RunLimitError::deadline(
                "it counts from a cron time, so it needs a cron schedule; omit it, or set `cron`",
            ));
        }
        Ok(())
    }

    /// The limits that have a meaning for `schedule`.
    #[must_use]
    pub fn applicable_to(self, schedule: &Schedule) -> Self {
        Self {
            deadline_ms: self.deadline_ms.filter(|_| schedule.cron.is_some()),
            ..self
        }
    }
}

fn unless_none(text: &str) -> Option<&str> {
    Some(text.trim()).filter(|text| !text.eq_ignore_ascii_case("none"))
}

/// For example `attempts 3, deadline 2h`.
impl fmt::Display for RunLimits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let deadline = self.deadline().map(humantime::format_duration);
        let parts = [
            self.attempts.map(|count| format!("attempts {count}")),
            deadline.map(|time| format!("deadline {time}")),
            self.idempotent.then(|| "idempotent".to_owned()),
        ];
        match Vec::from_iter(parts.into_iter().flatten()).as_slice() {
            [] => f.write_str("none"),
            parts => f.write_str(&parts.join(", ")),
        }
    }
}
