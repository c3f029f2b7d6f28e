//! When a plugin is due: at an interval, by a cron expression, or when asked.

mod cron;
mod fields;
mod recurrence;
mod warnings;
mod zones;

use std::time::Duration;

pub use cron::{Cron, check_cron, cron_local_time, cron_zone, describe_cron, next_cron_runs};
pub use recurrence::Recurrence;
pub use warnings::cron_warning;
pub(crate) use zones::Zone;
pub use zones::zone_rules;

use crate::model::entropy::Entropy;
use crate::model::schedule::Interval;

/// How a status describes [`Timetable::OnDemand`].
pub(crate) const ON_DEMAND: &str = "on demand";

/// When a plugin is due.
#[derive(Clone, Debug)]
pub enum Timetable {
    /// At an interval, from one tick's start to the next.
    Every(Interval),
    /// By a cron expression.
    Cron(Cron),
    /// When an operator asks.
    OnDemand,
}

impl Timetable {
    /// The remaining delay after a tick that lasted `took`. `None` unless the schedule is
    /// an interval.
    pub fn wait(&self, took: Duration, entropy: &Entropy) -> Option<Duration> {
        match self {
            Self::Every(period) => Some(period.wait(took, entropy)),
            Self::Cron(_) | Self::OnDemand => None,
        }
    }

    /// The interval without its jitter, if the schedule is one.
    pub fn interval(&self) -> Option<Duration> {
        match self {
            Self::Every(period) => Some(period.interval),
            Self::Cron(_) | Self::OnDemand => None,
        }
    }

    /// A human-readable description.
    pub fn text(&self) -> String {
        match self {
            Self::Every(period) => {
                let every = humantime::format_duration(period.interval);
                if period.jitter.is_zero() {
                    format!("every {every}")
                } else {
                    format!(
                        "every {every} + up to {}",
                        humantime::format_duration(period.jitter)
                    )
                }
            }
            Self::Cron(cron) => format!("cron {} {}", cron.text, cron.zone.name),
            Self::OnDemand => ON_DEMAND.to_owned(),
        }
    }
}
