//! The periods in which a fault or a change of leader can affect a job.

use std::ops::Range;
use std::time::Duration;

use super::Time;

/// The worst that a disturbance can do. Each includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Harm {
    /// A handover: ticks are late or interrupted.
    Delay,
    /// A freeze: the result of a tick cannot be stored.
    Fence,
    /// A crash or a lost connection: an attempt is used up, or an entry of the history is lost.
    Loss,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Disturbances(Vec<(Range<Time>, Harm)>);

impl Disturbances {
    pub(crate) fn add(&mut self, period: Range<Time>, harm: Harm) {
        self.0.push((period, harm));
    }

    fn during(&self, period: Range<Time>) -> impl Iterator<Item = &(Range<Time>, Harm)> {
        let all = self.0.iter();
        all.filter(move |(other, _)| other.start <= period.end && period.start < other.end)
    }

    pub(super) fn worst(&self, period: Range<Time>) -> Option<Harm> {
        self.during(period).map(|(_, harm)| *harm).max()
    }

    /// The periods of crashes and lost connections.
    pub(super) fn losses(&self) -> impl Iterator<Item = &Range<Time>> {
        let losses = self.0.iter().filter(|(_, harm)| *harm == Harm::Loss);
        losses.map(|(period, _)| period)
    }

    /// The end of the first undisturbed period of this length, from a time on.
    pub(super) fn after_calm(&self, mut from: Time, length: Duration) -> Time {
        while let Some((period, _)) = self.during(from..from + length).next() {
            from = period.end;
        }
        from + length
    }
}
