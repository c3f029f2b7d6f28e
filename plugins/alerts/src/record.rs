//! What the notifier remembers about each job, including the events that it has yet to deliver.

use std::collections::BTreeMap;

use aedile_endpoint::one_line;
use aedile_plugin::TimestampMs;
use serde::{Deserialize, Serialize};

/// These two keep the records of 1,000 jobs within the default `kv-bytes`.
pub(crate) const MAX_PENDING: usize = 20;
const MAX_REASON_BYTES: usize = 300;
const MAX_ADVICE_BYTES: usize = MAX_REASON_BYTES / 2;

/// By job. One that has had no event has no record.
pub(crate) type Records = BTreeMap<String, Record>;

/// What has happened to a job, the most serious first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// It has failed for good, or for too long.
    Failing,
    /// A due run has not started.
    Late,
    /// The leader has rolled back a revision.
    RolledBack,
    /// It was failing or late, and is ok again.
    Recovered,
    /// An operator has disabled a job that was failing or late.
    Off,
}

impl Kind {
    /// The words that follow `2 jobs`.
    pub fn label(self) -> &'static str {
        match self {
            Self::Failing => "failing",
            Self::Late => "late",
            Self::RolledBack => "rolled back",
            Self::Recovered => "recovered",
            Self::Off => "turned off",
        }
    }
}

/// A change in a job's health.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// What has happened.
    pub kind: Kind,
    /// Its position among the job's events.
    pub number: u64,
    /// When the problem that it reports or ends began.
    pub since: TimestampMs,
    /// One short line of the job's own text, or none.
    pub reason: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    /// The latest problem, unless it has ended.
    pub(crate) open: Option<Kind>,
    /// When the latest problem began.
    pub(crate) since: TimestampMs,
    /// When the latest problem that was found only after its end began.
    pub(crate) caught_up: Option<TimestampMs>,
    /// When the latest rollback happened.
    pub(crate) rolled_back: Option<TimestampMs>,
    /// Since when the job has not been listed.
    pub(crate) missing: Option<TimestampMs>,
    /// The latest run for which a reported reason has advised a retry.
    #[serde(skip_serializing_if = "Option::is_none")]
    unsettled: Option<String>,
    /// The number of the latest event.
    events: u64,
    /// Oldest first.
    pub(crate) pending: Vec<Event>,
    /// Since when events have been pending.
    pub(crate) waiting: Option<TimestampMs>,
    /// The events before those, for which there was no room.
    pub(crate) dropped: u64,
    /// Whether one of the pending events has been refused even alone.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_refused: bool,
}

impl Record {
    pub(crate) fn begin(&mut self, kind: Kind, since: TimestampMs, reason: &str) {
        (self.open, self.since) = (Some(kind), since);
        self.unsettled = run_to_retry(reason).map(str::to_owned);
        self.push(kind, since, reason);
    }

    /// Whether the reason names a run that may have committed, and that has not been reported.
    pub(crate) fn lacks_run_of(&self, reason: &str) -> bool {
        run_to_retry(reason).is_some_and(|run| self.unsettled.as_deref() != Some(run))
    }

    /// Ends the open problem, if there is one.
    pub(crate) fn end(&mut self, kind: Kind) {
        if self.open.take().is_some() {
            self.push(kind, self.since, "");
        }
    }

    pub(crate) fn push(&mut self, kind: Kind, since: TimestampMs, reason: &str) {
        if self.pending.len() >= MAX_PENDING {
            self.pending.remove(0);
            self.dropped += 1;
        }
        self.events += 1;
        self.pending.push(Event {
            kind,
            number: self.events,
            since,
            reason: shorten(reason),
        });
    }

    /// Forgets the oldest `count` events.
    pub(crate) fn mark_delivered(&mut self, count: usize) {
        self.pending.drain(..count);
        self.dropped = 0;
        if self.pending.is_empty() {
            (self.waiting, self.is_refused) = (None, false);
        }
    }
}

/// The start of a reason, and its last clause if that is advice with a command.
fn shorten(reason: &str) -> String {
    let is_advice = |clause: &str| clause.contains("`aedile ") && clause.len() <= MAX_ADVICE_BYTES;
    match reason.rsplit_once("; ") {
        Some((cause, advice)) if is_advice(advice) => {
            let advice = one_line(advice, MAX_ADVICE_BYTES);
            let room = MAX_REASON_BYTES - "; ".len() - advice.len();
            format!("{}; {advice}", one_line(cause, room))
        }
        _ => one_line(reason, MAX_REASON_BYTES),
    }
}

/// The id in the host's advice. `health.jobs` has no field for it.
fn run_to_retry(reason: &str) -> Option<&str> {
    const ID_DIGITS: usize = 32;
    let (_, rest) = reason.rsplit_once("`aedile runs retry ")?;
    rest.get(..ID_DIGITS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_reason_keeps_its_start_and_its_advice() {
        let advice = format!("; settle it with `aedile runs retry {}`", "a".repeat(32));
        let short = shorten(&("cause\n".repeat(100) + &advice));
        assert!(short.starts_with("cause cause") && short.ends_with(&advice));
        assert!(short.len() <= MAX_REASON_BYTES);
    }
}
