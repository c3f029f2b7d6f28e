//! One job's facts in a node's memory, and how they relate to its row.

use std::sync::Arc;

use aedile_clock::UnixMillis;
use aedile_control::latest_number;
use aedile_control::status::job_health::facts::{Event, Facts, Urgency};
use aedile_lease::Authority;
use aedile_log::{HealthRow, RunRecord};
use aedile_state::State;

/// The most events that are kept until a job's row has been read.
const MAX_EARLY_EVENTS: usize = 256;

/// The task that ticks the job.
#[derive(Debug)]
pub(super) struct Owner {
    pub(super) id: u64,
    pub(super) authority: Authority,
    pub(super) is_ticking: bool,
}

/// A new leader ticks before it has read what its predecessor has stored.
#[derive(Debug)]
pub(super) struct Takeover {
    /// The first round that reads late enough.
    pub(super) round: u64,
    /// When it began, by this node's wall clock.
    began: UnixMillis,
    /// The facts without its events.
    pub(super) base: Arc<Facts>,
    /// The job's last run in the log when it began.
    pub(super) completed: Option<i64>,
    /// The events since it began, with their times.
    events: Vec<(Event, i64)>,
}

#[derive(Debug, Default)]
pub(super) struct CachedFacts {
    pub(super) facts: Arc<Facts>,
    /// The time of the last change, or just above the previous serial if that is higher.
    pub(super) serial: i64,
    pub(super) unsaved: Urgency,
    /// The serial of the row as last read or written.
    pub(super) stored: Option<i64>,
    pub(super) owner: Option<Owner>,
    pub(super) takeover: Option<Takeover>,
}

impl CachedFacts {
    pub(super) fn lead(
        &mut self,
        owner: Owner,
        round: u64,
        began: UnixMillis,
        completed: Option<i64>,
    ) {
        self.owner = Some(owner);
        let takeover = self.takeover.get_or_insert(Takeover {
            round,
            began,
            completed,
            base: self.facts.clone(),
            events: Vec::new(),
        });
        takeover.round = round;
    }

    pub(super) fn is_led(&self) -> bool {
        self.owner
            .as_ref()
            .is_some_and(|owner| owner.authority.holds())
    }

    pub(super) fn is_ticking(&self) -> bool {
        self.is_led() && self.owner.as_ref().is_some_and(|owner| owner.is_ticking)
    }

    pub(super) fn set_ticking(&mut self, is_ticking: bool) {
        if let Some(owner) = &mut self.owner {
            owner.is_ticking = is_ticking;
        }
    }

    pub(super) fn apply(&mut self, state: &State, job: &str, event: Event, now: i64) {
        if let Some(Takeover { events, .. }) = &mut self.takeover {
            events.push((event.clone(), now));
            events.drain(..events.len().saturating_sub(MAX_EARLY_EVENTS));
        }
        let facts = Arc::make_mut(&mut self.facts);
        // A job without facts may well have run on time, so its leader does not call it late.
        let is_revised = facts.revision.is_none() || facts.catch_up(state, job);
        facts.revision = Some(latest_number(state, job));
        match facts.apply(event, now) {
            _ if is_revised => self.changed(Urgency::Immediate, now),
            Urgency::None => {}
            urgency => self.changed(urgency, now),
        }
    }

    fn changed(&mut self, urgency: Urgency, now: i64) {
        self.unsaved = self.unsaved.max(urgency);
        self.serial = self.serial.saturating_add(1).max(now);
    }

    /// Whether a row with this serial is neither the one last seen nor a write whose reply was lost.
    pub(super) fn is_news(&self, serial: i64) -> bool {
        self.stored != Some(serial) && self.serial != serial
    }

    /// Takes in a row that another node has written.
    pub(super) fn merge(&mut self, state: &State, row: &HealthRow) {
        self.stored = Some(row.serial);
        let has_newer = self.unsaved != Urgency::None && self.serial > row.serial;
        if self.takeover.is_none() && (self.is_led() || has_newer) {
            self.serial = self.serial.max(row.serial);
            self.changed(Urgency::Immediate, row.serial);
        } else {
            self.rebase(state, &row.plugin, Facts::parse(&row.facts), row.serial);
        }
    }

    /// Replaces the facts, and repeats the events of a takeover that has seen them.
    fn rebase(&mut self, state: &State, job: &str, facts: Facts, serial: i64) {
        (self.facts, self.serial, self.unsaved) = (Arc::new(facts), serial, Urgency::None);
        let is_led = self.is_led();
        let events = self.takeover.as_mut().map(|takeover| {
            takeover.base = self.facts.clone();
            std::mem::take(&mut takeover.events)
        });
        // The term may have ended, and the row be its successor's.
        for (event, time) in events
            .into_iter()
            .flatten()
            .filter(|(_, time)| is_led || *time > serial)
        {
            self.apply(state, job, event, time);
        }
    }

    /// Ends a takeover whose facts have a gap, given the job's latest runs.
    pub(super) fn fill_gap(
        &mut self,
        state: &State,
        job: &str,
        mut runs: Vec<RunRecord>,
        now: i64,
    ) {
        if let Some(takeover) = &self.takeover {
            runs.retain(|run| run.ended < takeover.began);
            let mut facts = Facts::clone(&takeover.base);
            facts.fill_gap(state, job, &runs, takeover.completed, now);
            self.rebase(state, job, facts, self.stored.unwrap_or(0));
        }
        self.takeover = None;
        if self.is_led() {
            self.changed(Urgency::Immediate, now);
        }
    }

    /// The row to write, if a change is at least this urgent.
    pub(super) fn row(&self, job: &str, urgency: Urgency) -> Option<HealthRow> {
        (self.takeover.is_none() && self.unsaved >= urgency).then(|| {
            let facts = serde_json::json!(*self.facts).to_string();
            HealthRow::new(job.to_owned(), self.serial, facts)
        })
    }

    /// Whether the job is gone, so that its row can be deleted.
    pub(super) fn is_garbage(&self, state: &State, job: &str) -> bool {
        let is_purged = self.facts.revision != Some(0) && latest_number(state, job) == 0;
        self.owner.is_none() && (is_purged || self.facts.are_obsolete(state, job))
    }
}
