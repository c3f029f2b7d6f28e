//! Builds a plugin's next revision from the log alone: the current settings, enabling,
//! disabling and rollback.

use aedile_state::State;

use super::group::is_pruning;
use super::versions::Versions;
use crate::model::spec::JobSpec;
use crate::{
    Action, Damage, Damaged, ModuleRef, Record, Revision, before, history, latest, revision,
    uses_local_settings,
};

/// Maximum length of an author's name, in characters.
const MAX_AUTHOR_CHARS: usize = 128;
/// Longest reason, in characters.
const MAX_REASON_CHARS: usize = 500;

/// Why a change cannot be made. Nothing was written.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    /// There is no such plugin.
    #[error("{0}")]
    Unknown(String),
    /// The change is not valid for the plugin's current revision.
    #[error("{0}")]
    Refused(String),
    /// The latest revision is unreadable, so the change would discard its settings.
    #[error("{0}")]
    Unreadable(String),
}

/// The starting point for a plugin's next revision.
#[derive(Clone, Debug, PartialEq)]
pub struct Current {
    /// The latest revision number; 0 if there is none.
    pub previous: u64,
    /// The current settings. `None` if the plugin is unknown or removed, unless it is built
    /// in.
    pub record: Option<Record>,
    /// The latest revision, if it is a removal.
    pub removed: Option<Revision>,
}

/// Reads a plugin's current settings. `defaults` supplies those of a built-in plugin, and
/// is called only if no revision [overrides](uses_local_settings) them.
///
/// # Errors
/// [`ChangeError::Unreadable`], or the error from `defaults`.
pub fn current<E: From<ChangeError>>(
    state: &State,
    name: &str,
    defaults: impl FnOnce() -> Result<Option<Record>, E>,
) -> Result<Current, E> {
    Ok(match latest(state, name) {
        None => Current {
            previous: 0,
            record: defaults()?,
            removed: None,
        },
        Some(Ok(revision)) if revision.record.removed => Current {
            previous: revision.number,
            record: defaults()?,
            removed: Some(revision),
        },
        Some(Ok(Revision { number, record })) if uses_local_settings(state, name, number) => {
            let enabled = record.spec.enabled;
            let mut record = defaults()?.unwrap_or(record);
            record.spec.enabled = enabled;
            Current {
                previous: number,
                record: Some(record),
                removed: None,
            }
        }
        Some(Ok(revision)) => Current {
            previous: revision.number,
            record: Some(revision.record),
            removed: None,
        },
        Some(Err(damaged)) => return Err(unreadable(name, &damaged).into()),
    })
}

/// The error for an unreadable revision. A change based on one would silently discard its
/// settings.
pub fn unreadable(name: &str, damaged: &Damaged) -> ChangeError {
    let remedy = match damaged.damage {
        Damage::Version(_) => "use the version of Aedile that wrote it".to_owned(),
        _ => format!(
            "roll back to a readable revision with `aedile plugin rollback {name} --to REVISION`"
        ),
    };
    ChangeError::Unreadable(format!("{damaged}; {remedy}"))
}

impl Current {
    /// The current settings of a plugin that must exist.
    ///
    /// # Errors
    /// [`ChangeError::Unknown`] if it does not.
    pub fn wanted(&self, name: &str) -> Result<Record, ChangeError> {
        if let Some(record) = &self.record {
            return Ok(record.clone());
        }
        Err(ChangeError::Unknown(match &self.removed {
            Some(revision) => format!(
                "`{name}` was removed by {} in revision {}; deploy it again, or restore it \
                 with `aedile plugin rollback {name} --to REVISION` unless its history was pruned",
                revision.record.who, revision.number
            ),
            None => format!(
                "there is no job `{name}`, deployed or built in; see `aedile plugin list`. \
                 To change a plugin in a node's plugin directory, edit its settings file"
            ),
        }))
    }
}

/// The record of a built-in plugin that has no revision, built from a node's local settings
/// and the grants in the manifest.
pub fn builtin_record(settings: JobSpec, grants: Vec<String>) -> Record {
    Record {
        spec: JobSpec { grants, ..settings },
        ..Record::new(Action::Reset, ModuleRef::Embedded, String::new())
    }
}

/// A rollback that can be written.
#[derive(Clone, Debug, PartialEq)]
pub struct Rollback {
    /// The latest revision number.
    pub previous: u64,
    /// The record to write.
    pub record: Record,
    /// Warnings for the operator, one sentence each.
    pub notes: Vec<String>,
}

/// Prepares a rollback to revision `to`, by default the live version beside a candidate, or else
/// the one that [`before`] selects.
///
/// # Errors
/// The target does not exist, is a removal or is unreadable.
pub fn prepare_rollback(
    state: &State,
    name: &str,
    to: Option<u64>,
) -> Result<Rollback, ChangeError> {
    let refused = |text: String| Err(ChangeError::Refused(text));
    let newest = match latest(state, name) {
        None => {
            return refused(format!(
                "`{name}` was never deployed, so there is no revision to roll back to"
            ));
        }
        // An unreadable latest revision can be replaced only with an explicit target.
        Some(Err(damaged)) if to.is_none() => return Err(unreadable(name, &damaged)),
        Some(newest) => newest,
    };
    let number = match &newest {
        Ok(revision) => revision.number,
        Err(damaged) => damaged.number.unwrap_or_default(),
    };
    let Versions {
        live, candidate, ..
    } = Versions::of(state, name, None);
    let withdrawal = live.as_ref().filter(|_| candidate.is_some());
    let target = match to.or(withdrawal.map(|live| live.number)) {
        Some(to) => match revision(state, name, to) {
            Some(target) => target.map_err(|damaged| unreadable(name, &damaged))?,
            None => {
                let first = crate::first_number(state, name);
                return refused(format!(
                    "`{name}` has no revision {to}; it has {first} to {number} (see `aedile \
                     plugin history {name}`)"
                ));
            }
        },
        None => match before(state, name, number) {
            Some(target) => target,
            None => {
                return refused(format!(
                    "`{name}` has no different revision before revision {number} to roll back \
                     to; choose one with --to (see `aedile plugin history {name}`)"
                ));
            }
        },
    };
    if target.record.removed {
        return refused(format!(
            "revision {} of `{name}` is its removal; to remove it again, run `aedile plugin \
             remove {name}`",
            target.number
        ));
    }
    let is_candidate =
        |revision: &Revision| revision.record.module.digest() == target.record.module.digest();
    // After a removal, the last settings before it still show what was revoked.
    let current = candidate.filter(is_candidate).or(live).or_else(|| {
        let mut revisions = history(state, name).into_iter().flatten();
        revisions.rfind(|revision| !revision.record.removed)
    });
    let mut record = current.as_ref().unwrap_or(&target).record.back_to(&target);
    // A pruned job keeps its disable, which an operator's removal ends.
    let is_deployed = newest.is_ok_and(|newest| !newest.record.removed);
    if !is_deployed && !is_pruning(state, name, number) {
        record.spec.enabled = target.record.spec.enabled;
    }
    let mut revoked = target.record.spec.grants.clone();
    revoked.retain(|grant| !record.spec.grants.contains(grant));
    let prefixes = target.record.spec.kv_prefixes.iter();
    let prefixes = prefixes.filter(|prefix| !record.spec.kv_prefixes.contains(prefix));
    revoked.extend(prefixes.map(|prefix| format!("kv-prefix={prefix}")));
    let mut notes = Vec::new();
    if !revoked.is_empty() {
        notes.push(format!(
            "grants revoked since that revision are not restored: {0}. To restore them: aedile \
             plugin grant {name} {0}",
            revoked.join(" ")
        ));
    }
    if !record.spec.enabled {
        notes.push("the job stays disabled".to_owned());
    }
    Ok(Rollback {
        previous: number,
        record,
        notes,
    })
}

/// Validates the author of a change.
///
/// # Errors
/// The name is blank, too long or contains control characters.
pub fn check_who(who: &str) -> Result<(), String> {
    if who.trim().is_empty() || who.chars().count() > MAX_AUTHOR_CHARS || !is_printable(who) {
        return Err(format!(
            "the name must be 1 to {MAX_AUTHOR_CHARS} characters on one line"
        ));
    }
    Ok(())
}

/// Validates the reason for a change, which may be empty.
///
/// # Errors
/// The reason is too long or contains control characters.
pub fn check_why(why: &str) -> Result<(), String> {
    if why.chars().count() > MAX_REASON_CHARS || !is_printable(why) {
        return Err(format!(
            "the reason must be at most {MAX_REASON_CHARS} characters on one line"
        ));
    }
    Ok(())
}

fn is_printable(text: &str) -> bool {
    !text.chars().any(char::is_control)
}
