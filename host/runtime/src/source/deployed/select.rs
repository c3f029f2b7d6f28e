//! Selects the revision to run from the load states of a plugin's revisions.

use std::sync::Arc;

use aedile_clock::BootInstant;
use aedile_control::revisions::stand_in::Behaviour;
use aedile_control::revisions::versions::Listed;
use aedile_control::{ModuleRef, Record, Versions};
use aedile_engine::Grant;

use crate::source::load::LoadedJob;

/// The load state of a revision on this node.
#[derive(Clone, Debug)]
pub(super) enum LoadState {
    /// Not loaded.
    Unknown,
    Fetching,
    Compiling,
    Ready(Arc<LoadedJob>),
    /// The module requires these additional grants.
    NeedsApproval(Vec<Grant>),
    /// It would run, had these grants not been revoked since.
    Revoked(Vec<Grant>),
    /// A permanent failure.
    Refused(String),
    /// A failure that will be retried.
    Failed(Failed),
}

/// A failed load and its retry schedule.
#[derive(Clone, Debug)]
pub(super) struct Failed {
    pub(super) reason: String,
    /// A retry can succeed without operator action.
    pub(super) transient: bool,
    pub(super) tries: u32,
    pub(super) retry_at: BootInstant,
}

/// A revision's record, or the reason it is unreadable, and its load state.
#[derive(Clone, Debug)]
pub(super) struct RevisionEntry {
    pub(super) number: u64,
    pub(super) record: Result<Record, String>,
    /// Whether the revision leaves the settings to this node's configuration.
    pub(super) local: bool,
    pub(super) is_approved: bool,
    pub(super) load_state: LoadState,
}

impl RevisionEntry {
    fn behaviour<'a>(&'a self, builtin: Option<&'a LoadedJob>) -> Option<Behaviour<'a>> {
        match builtin {
            Some(builtin) if self.local => Some(builtin.behaviour()),
            _ => Some(Behaviour::of(&self.record.as_ref().ok()?.spec)),
        }
    }

    /// Whether this is a deployed module that waits for a grant, and leaves the version before it live.
    fn awaits_approval(&self) -> bool {
        let is_stored = matches!(&self.record, Ok(record) if record.module != ModuleRef::Embedded);
        is_stored && (!self.is_approved || matches!(self.load_state, LoadState::NeedsApproval(_)))
    }

    /// Whether its first load is under way.
    fn is_loading(&self) -> bool {
        matches!(
            self.load_state,
            LoadState::Unknown | LoadState::Fetching | LoadState::Compiling
        )
    }

    /// The number of canary runs; 0 unless this is an active canary.
    pub(super) fn canary(&self) -> u32 {
        match &self.record {
            Ok(record) if record.spec.enabled && !record.removed => record.canary,
            _ => 0,
        }
    }
}

/// The version that runs live.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Base {
    /// The entry at this index.
    Entry(usize),
    /// The built-in module with this node's local settings.
    Embedded,
    Nothing,
    /// Undecided until a load finishes; the current version may keep running.
    Wait,
}

/// Which revisions to run and which to load.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Choice {
    pub(super) base: Base,
    /// Whether the latest revision is a canary that is ready.
    pub(super) canary: bool,
    pub(super) load: Vec<usize>,
    /// When to retry the next failed revision that is still a candidate.
    pub(super) retry_at: Option<BootInstant>,
    /// The entry that would run, and its grants that have been revoked.
    pub(super) revoked: Option<(usize, Vec<Grant>)>,
    /// The entry whose configuration is in force.
    pub(super) in_force: Option<usize>,
    /// Whether an earlier version was passed over, because it may not stand in for that entry.
    pub(super) withholds_fallback: bool,
}

/// The versions that these entries, newest first, stand for.
pub(super) fn versions(entries: &[RevisionEntry]) -> Versions {
    let listed = entries.iter().map(|entry| Listed {
        number: entry.number,
        record: entry.record.as_ref().ok(),
        is_approved: entry.is_approved,
    });
    Versions::resolve(&listed.collect::<Vec<_>>(), None)
}

/// Selects the first of the live version and its fallbacks that this node can run.
///
/// `builtin` is the built-in plugin of this name, if any.
pub(super) fn choose(
    entries: &[RevisionEntry],
    versions: &Versions,
    now: BootInstant,
    builtin: Option<&LoadedJob>,
) -> Choice {
    let mut choice = Choice {
        base: Base::Nothing,
        canary: false,
        load: Vec::new(),
        retry_at: None,
        revoked: None,
        in_force: None,
        withholds_fallback: false,
    };
    if let (Some(_), Some(candidate)) = (&versions.candidate, entries.first()) {
        choice.request(0, &candidate.load_state, now);
        choice.canary =
            candidate.canary() > 0 && matches!(candidate.load_state, LoadState::Ready(_));
    }
    let live = versions.live.as_ref().map(|live| live.number);
    for (index, entry) in entries.iter().enumerate() {
        if live != Some(entry.number) && !versions.fallbacks.contains(&entry.number) {
            continue;
        }
        if choice.in_force.is_none() && !entry.awaits_approval() {
            choice.in_force = Some(index);
        }
        let is_barred = |earlier| !choice.admits(earlier, entries, builtin);
        if entry.behaviour(builtin).is_some_and(is_barred) {
            choice.withholds_fallback = true;
            continue;
        }
        choice.request(index, &entry.load_state, now);
        match &entry.load_state {
            LoadState::Ready(loaded) => {
                let revoked = versions.revoked(entry.number, &loaded.manifest().grants);
                if revoked.is_empty() {
                    choice.base = Base::Entry(index);
                } else {
                    choice.revoked = Some((index, revoked));
                }
            }
            LoadState::Unknown | LoadState::Fetching | LoadState::Compiling => {
                choice.base = Base::Wait;
            }
            // A revocation stops a module. It does not bring back the one before.
            LoadState::Revoked(_) => {}
            LoadState::NeedsApproval(_) | LoadState::Refused(_) | LoadState::Failed(_) => continue,
        }
        return choice;
    }
    if versions.ends_in_builtin
        && let Some(embedded) = builtin
        && versions.revoked(0, &embedded.manifest().grants).is_empty()
    {
        if choice.admits(embedded.behaviour(), entries, builtin) {
            choice.base = Base::Embedded;
        } else {
            choice.withholds_fallback = true;
        }
    }
    choice
}

impl Choice {
    /// Whether a version may run under the configuration that is in force.
    fn admits(
        &self,
        version: Behaviour<'_>,
        entries: &[RevisionEntry],
        builtin: Option<&LoadedJob>,
    ) -> bool {
        let in_force = self
            .in_force
            .and_then(|index| entries[index].behaviour(builtin));
        in_force.is_none_or(|in_force| version.may_stand_in_for(in_force))
    }

    /// Whether `running` may keep running until a load finishes.
    pub(super) fn keeps(
        &self,
        running: &LoadedJob,
        entries: &[RevisionEntry],
        builtin: Option<&LoadedJob>,
    ) -> bool {
        let is_swap = |index: usize| entries[index].is_loading();
        self.in_force.is_some_and(is_swap) || self.admits(running.behaviour(), entries, builtin)
    }

    /// Has an entry loaded, now or when its retry is due.
    fn request(&mut self, index: usize, state: &LoadState, now: BootInstant) {
        match state {
            LoadState::Unknown => self.load.push(index),
            LoadState::Failed(failed) if now >= failed.retry_at => self.load.push(index),
            LoadState::Failed(Failed { retry_at, .. }) => {
                self.retry_at = Some(self.retry_at.map_or(*retry_at, |at| at.min(*retry_at)));
            }
            _ => {}
        }
    }
}
