//! Whether Aedile may do a job's work again without being asked.
//!
//! A node knows a module's manifest. For everyone else, each revision stores what that declares.

use aedile_state::State;

use super::read::annexes_of_module;
use super::stand_in::has_effects;
use super::upgrade;
use super::versions::Versions;
use crate::Record;

/// What a job's manifest, grants and settings say about repeating its work.
#[derive(Clone, Copy, Debug)]
pub struct Repetition {
    /// Whether it can delete or send.
    pub has_effects: bool,
    /// Whether its manifest says `idempotent`.
    pub is_declared: bool,
    /// Whether its settings do.
    pub is_set: bool,
}

impl Repetition {
    /// Whether a change, a pass or a request may run the job again, whatever it has done before.
    pub fn is_harmless(self) -> bool {
        !self.has_effects || self.is_promised()
    }

    /// Whether it says `idempotent`. Unlike a revoked grant, that also covers what it has done before.
    pub fn is_promised(self) -> bool {
        self.is_declared || self.is_set
    }

    /// That of a version, as far as the log shows.
    pub fn of(state: &State, name: &str, record: &Record) -> Self {
        Self {
            has_effects: has_effects(record),
            is_declared: is_stored(state, name, record) || upgrade::is_idempotent(name, record),
            is_set: record.spec.run_limits.idempotent,
        }
    }

    /// That of the live version; `None` if the job has no revision.
    pub fn of_live(state: &State, name: &str) -> Option<Self> {
        let live = Versions::of(state, name, None).live?;
        Some(Self::of(state, name, &live.record))
    }
}

/// Whether the log shows that the job's live version says `idempotent`.
pub(crate) fn is_idempotent(state: &State, name: &str) -> bool {
    Repetition::of_live(state, name).is_some_and(Repetition::is_promised)
}

/// Whether the latest revision with the module of `record` says that its manifest has `idempotent`.
pub(crate) fn is_stored(state: &State, name: &str, record: &Record) -> bool {
    let latest = annexes_of_module(state, name, record).next();
    latest.is_some_and(|annex| annex.idempotent_module)
}
