//! Selects the revision to run from the load states of a plugin's revisions.

use std::collections::BTreeSet;
use std::sync::Arc;

use aedile_clock::BootInstant;
use aedile_engine::Grant;

use crate::control::{Action, Record};
use crate::source::load::LoadedPlugin;

/// The load state of a revision on this node.
#[derive(Clone, Debug)]
pub(super) enum LoadState {
    /// Not loaded.
    Unknown,
    Fetching,
    Compiling,
    Ready(Arc<LoadedPlugin>),
    /// The module requires these additional grants.
    NeedsApproval(Vec<Grant>),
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

impl LoadState {
    pub(super) fn loading(&self) -> bool {
        matches!(self, Self::Fetching | Self::Compiling)
    }
}

/// A revision's record, or the reason it is unreadable, and its load state.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) number: u64,
    pub(super) record: Result<Record, String>,
    /// Whether the revision leaves the settings to this node's configuration.
    pub(super) local: bool,
    pub(super) load_state: LoadState,
}

impl Entry {
    /// The number of canary ticks; 0 unless this is an active canary.
    pub(super) fn canary(&self) -> u32 {
        match &self.record {
            Ok(record) if record.enabled && !record.removed => record.canary,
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
    /// Undecided until a load finishes; the current version keeps running.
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
    /// Entries that an operator's revocation rules out.
    pub(super) ruled_out: Vec<(usize, Vec<Grant>)>,
}

/// Selects the latest revision that can run. A fallback to an older revision never restores
/// a revoked grant and never goes back past a removal or a rollback.
///
/// `builtin` lists the grants of the built-in module of this name, if any. `complete` is
/// true if `entries` reach back to the first revision.
pub(super) fn choose(
    entries: &[Entry],
    now: BootInstant,
    builtin: Option<&[Grant]>,
    complete: bool,
) -> Choice {
    let mut choice = Choice {
        base: Base::Nothing,
        canary: false,
        load: Vec::new(),
        retry_at: None,
        ruled_out: Vec::new(),
    };
    let mut ceiling: Option<BTreeSet<String>> = None;
    for (index, entry) in entries.iter().enumerate() {
        let Ok(record) = &entry.record else {
            continue;
        };
        if record.removed {
            // A removal makes the built-in module live, and a canary does not replace it.
            let is_canary = |later: &Entry| later.record.as_ref().is_ok_and(|it| it.canary > 0);
            if entries[..index].iter().all(is_canary)
                && builtin.is_some_and(|wants| beyond(wants, ceiling.as_ref()).is_empty())
            {
                choice.base = Base::Embedded;
            }
            return choice;
        }
        if record.action == Action::Revoke {
            let granted = record.grants.iter().cloned();
            ceiling = Some(match ceiling {
                None => granted.collect(),
                Some(ceiling) => granted.filter(|grant| ceiling.contains(grant)).collect(),
            });
        }
        let is_canary = entry.canary() > 0;
        if record.canary > 0 && index > 0 {
            // This canary was superseded without being promoted.
            continue;
        }
        match &entry.load_state {
            LoadState::Ready(loaded) => {
                let mut beyond = beyond(&loaded.manifest().grants, ceiling.as_ref());
                // A grant with name prefixes is within the ceiling if all of them are.
                let is_revoked = |text: &String| {
                    Grant::scope(text).is_some()
                        && ceiling.as_ref().is_some_and(|it| !it.contains(text))
                };
                beyond.retain(|grant| !grant.needs_scope() || record.grants.iter().any(is_revoked));
                if !beyond.is_empty() {
                    choice.ruled_out.push((index, beyond));
                } else if is_canary {
                    choice.canary = true;
                } else {
                    choice.base = Base::Entry(index);
                    return choice;
                }
            }
            LoadState::Unknown if is_canary => choice.load.push(index),
            LoadState::Unknown => {
                choice.load.push(index);
                choice.base = Base::Wait;
                return choice;
            }
            loading if loading.loading() && !is_canary => {
                choice.base = Base::Wait;
                return choice;
            }
            LoadState::Failed(failed) if now >= failed.retry_at => choice.load.push(index),
            LoadState::Failed(failed) => {
                let sooner = choice
                    .retry_at
                    .map_or(failed.retry_at, |at| at.min(failed.retry_at));
                choice.retry_at = Some(sooner);
            }
            _ => {}
        }
        if record.action == Action::Rollback {
            return choice;
        }
    }
    if let Some(wants) = builtin
        && complete
        && beyond(wants, ceiling.as_ref()).is_empty()
    {
        choice.base = Base::Embedded;
    }
    choice
}

fn beyond(wants: &[Grant], ceiling: Option<&BTreeSet<String>>) -> Vec<Grant> {
    let Some(ceiling) = ceiling else {
        return Vec::new();
    };
    wants
        .iter()
        .filter(|grant| !ceiling.contains(&grant.to_string()))
        .copied()
        .collect()
}
