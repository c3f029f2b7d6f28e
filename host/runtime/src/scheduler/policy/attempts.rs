//! Decides when a scheduled run is attempted again, and when it is given up.

use std::time::Duration;

use aedile_clock::{Mutant, doubled, mutant};
use aedile_control::model::run_phase::Phase;
use aedile_control::{RunLimits, RunOutcome};
use serde::{Deserialize, Serialize};

/// The delay before the second attempt of a run with `attempts`, which then doubles.
const FIRST_DELAY: Duration = Duration::from_secs(30);

/// The longest delay that a plugin with `attempts` can ask for. A shorter one would spend them on
/// ticks that can only ask again, for example during a server's `Retry-After`.
pub(crate) const MAX_REQUESTED_DELAY: Duration = Duration::from_hours(24);

/// How a tick of a scheduled run ended, unless it completed the run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Event {
    /// The plugin was not called, or has only waited.
    NotStarted,
    /// The host stopped it, or it served a request, which has attempts of its own.
    Interrupted,
    /// It succeeded, and has more work.
    More,
    /// It has only paused the run.
    Paused,
    /// It failed, or its node did. It asked for at least this delay.
    Failed(Duration),
    Rejected,
}

/// Why a run is given up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    /// It has no attempt left.
    Exhausted,
    /// Its deadline passed before it began.
    Missed,
    /// Its deadline passed before its next attempt.
    Overdue,
    /// Too many later cron times are due.
    Displaced,
    /// It may have happened before the metadata lost records.
    Unrecorded,
    /// Its job was removed, or put on demand.
    Abandoned,
}

/// How far a scheduled run has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Attempts {
    phase: Phase,
    /// The attempts used in a row while the plugin had a limit.
    used: u32,
}

/// The delay after `used` attempts, if the next scheduled time is `until_next` away.
pub(crate) fn delay(used: u32, until_next: Duration) -> Duration {
    match used {
        0 => Duration::ZERO,
        _ => doubled(FIRST_DELAY, used - 1).min(until_next),
    }
}

impl Attempts {
    pub(crate) fn has_begun(self) -> bool {
        self.phase != Phase::Due
    }

    /// The outcome in the history if the run is given up.
    pub(crate) fn outcome(self) -> RunOutcome {
        if self.has_begun() {
            RunOutcome::Failed
        } else {
            RunOutcome::Missed
        }
    }

    pub(crate) fn after(self, event: Event, limits: RunLimits) -> Self {
        let (phase, used) = match (event, limits.attempts) {
            (Event::Interrupted, _) if !self.has_begun() => (Phase::Retrying, 0),
            (Event::NotStarted | Event::Interrupted, _) => return self,
            (Event::More, _) => (Phase::Continuing, 0),
            (Event::Paused, _) => (Phase::Continuing, self.used),
            (Event::Failed(_) | Event::Rejected, None) => (Phase::Retrying, 0),
            (Event::Failed(_), Some(_)) => (Phase::Retrying, self.used.saturating_add(1)),
            (Event::Rejected, Some(_)) => (Phase::Retrying, u32::MAX),
        };
        Self { phase, used }
    }

    /// Leaves the run no attempt, even if it has no limit.
    pub(crate) fn give_up(&mut self) {
        self.used = u32::MAX;
    }

    /// The delay that every leader keeps after `event`, which this state includes. The next scheduled
    /// time is `until_next` away.
    pub(crate) fn delay(self, event: Event, until_next: Duration) -> Duration {
        let Event::Failed(requested) = event else {
            return Duration::ZERO;
        };
        delay(self.used, until_next).max(requested)
    }

    /// Why the run is given up unless a tick comes first, and how soon. Its scheduled time was `age` ago.
    pub(crate) fn ending(self, limits: RunLimits, age: Duration) -> Option<(Ending, Duration)> {
        if self.used >= limits.attempts.unwrap_or(u32::MAX) {
            return Some((Ending::Exhausted, Duration::ZERO));
        }
        let deadline = limits
            .deadline()
            .filter(|_| !mutant(Mutant::IgnoresDeadline))?;
        let ending = match self.phase {
            Phase::Due => Ending::Missed,
            Phase::Retrying => Ending::Overdue,
            Phase::Continuing => return None,
        };
        Some((ending, deadline.saturating_sub(age)))
    }
}

impl Ending {
    pub(crate) fn reason(self) -> &'static str {
        match self {
            Self::Exhausted => "the run has no attempt left",
            Self::Missed => "the run could not start before its deadline",
            Self::Overdue => "the run did not succeed before its deadline",
            Self::Displaced => {
                "only the latest 100 scheduled times are made up, which leaves out this and any \
                 earlier ones"
            }
            Self::Unrecorded => {
                "the run may have happened before the metadata was restored or lost commits, and it \
                 has no key that would prevent a repeat; check the data, and add --done if it has \
                 happened, or else --not-done"
            }
            Self::Abandoned => "the run had not ended when the job was removed or put on demand",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Event::{Interrupted, More, NotStarted, Paused, Rejected};
    use super::*;

    const FAILED: Event = Event::Failed(Duration::ZERO);
    const LIMITS: RunLimits = RunLimits {
        attempts: Some(3),
        deadline_ms: Some(100_000),
        idempotent: false,
    };

    fn after(events: &[Event], limits: RunLimits) -> Attempts {
        (events.iter()).fold(Attempts::default(), |run, event| run.after(*event, limits))
    }

    #[test]
    fn a_run_ends_with_its_attempts_or_at_its_deadline() {
        for (events, expected) in [
            (&[NotStarted][..], Some((Ending::Missed, 60))),
            (&[Interrupted], Some((Ending::Overdue, 60))),
            (
                &[FAILED, Interrupted, NotStarted, FAILED],
                Some((Ending::Overdue, 60)),
            ),
            (
                &[FAILED, Interrupted, FAILED, FAILED],
                Some((Ending::Exhausted, 0)),
            ),
            (
                &[FAILED, FAILED, More, FAILED, FAILED],
                Some((Ending::Overdue, 60)),
            ),
            (&[Rejected], Some((Ending::Exhausted, 0))),
            (&[FAILED, More, Interrupted, NotStarted], None),
            (&[Paused], None),
            (
                &[FAILED, Paused, FAILED, Paused, FAILED],
                Some((Ending::Exhausted, 0)),
            ),
        ] {
            let ending = after(events, LIMITS).ending(LIMITS, Duration::from_secs(40));
            assert_eq!(
                ending.map(|(ending, left)| (ending, left.as_secs())),
                expected,
                "{events:?}"
            );
            let none = RunLimits::default();
            assert_eq!(after(events, none).ending(none, Duration::MAX), None);
        }
    }

    #[test]
    fn the_delay_doubles_until_the_next_scheduled_time_unless_the_plugin_asks() {
        for (limits, failures, requested, until_next, expected) in [
            (LIMITS, 1, 0, 900, 30),
            (LIMITS, 3, 5, 900, 120),
            (LIMITS, 500, 0, 900, 900),
            (LIMITS, 1, 240, 10, 240),
            (RunLimits::default(), 3, 0, 900, 0),
            (RunLimits::default(), 3, 240, 10, 240),
        ] {
            let event = Event::Failed(Duration::from_secs(requested));
            let delay =
                after(&vec![event; failures], limits).delay(event, Duration::from_secs(until_next));
            assert_eq!(delay.as_secs(), expected);
        }
    }
}
