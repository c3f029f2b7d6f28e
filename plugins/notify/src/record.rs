//! What the notifier remembers about each job, including the events that it has yet to deliver.

use std::collections::BTreeMap;

use aedile_plugin::TimestampMs;
use serde::{Deserialize, Serialize};

/// These two keep the records of 1,000 jobs within the default `kv-bytes`.
pub(crate) const MAX_PENDING: usize = 20;
const MAX_REASON_BYTES: usize = 300;

/// By job. One that has had no event has no record.
pub(crate) type Records = BTreeMap<String, Record>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Kind {
    Failing,
    Late,
    RolledBack,
    Recovered,
    /// An operator has disabled a job that was failing or late.
    Off,
}

/// A change in a job's health.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Event {
    pub(crate) kind: Kind,
    /// Its position among the job's events.
    pub(crate) number: u64,
    /// When the problem that it reports or ends began.
    pub(crate) since: TimestampMs,
    pub(crate) reason: String,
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
            reason: one_line(reason),
        });
    }

    pub(crate) fn mark_delivered(&mut self) {
        self.pending.clear();
        (self.waiting, self.dropped) = (None, 0);
    }
}

/// The id in the host's advice. `health.jobs` has no field for it.
fn run_to_retry(reason: &str) -> Option<&str> {
    const ID_DIGITS: usize = 32;
    let (_, rest) = reason.split_once("`aedile runs retry ")?;
    rest.get(..ID_DIGITS)
}

/// A line break would let a job's text pass for the report of another job.
fn one_line(text: &str) -> String {
    let is_directional = |c| matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    let words = text.split(|c: char| c.is_whitespace() || c.is_control() || is_directional(c));
    let mut line = Vec::from_iter(words.filter(|word| !word.is_empty())).join(" ");
    if line.len() > MAX_REASON_BYTES {
        line.truncate(line.floor_char_boundary(MAX_REASON_BYTES - '…'.len_utf8()));
        line.push('…');
    }
    line
}
