//! What a change of a plugin begins with, and the changes that need nothing but
//! the log: the command line and the admin API make them alike.

use aedile_state::State;

use super::{
    Action, Damage, Damaged, LimitChanges, ModuleRef, Record, Revision, Schedule, before, latest,
    revision,
};
use crate::model::settings::PluginSettings;

/// Longest name of who acts, in characters.
const WHO: usize = 128;
/// Longest reason, in characters.
const WHY: usize = 500;

/// Why a change cannot be made. Nothing was written.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ChangeError {
    /// There is no such plugin.
    #[error("{0}")]
    Unknown(String),
    /// It does not fit what stands.
    #[error("{0}")]
    Refused(String),
    /// The newest revision cannot be read: what it wanted would be lost.
    #[error("{0}")]
    Unreadable(String),
}

/// Where the next revision begins.
#[derive(Clone, Debug, PartialEq)]
pub struct Current {
    /// The number that it follows; 0 if there is none.
    pub previous: u64,
    /// What is wanted now; none if nothing is, or if it was removed.
    pub record: Option<Record>,
    /// The removal, if that came last.
    pub removed: Option<Revision>,
}

/// The newest revision of a plugin. `by_itself` says what a built-in one runs with
/// while nobody has set anything; it is asked only then.
///
/// # Errors
/// [`ChangeError::Unreadable`], and those of `by_itself`.
pub fn current<E: From<ChangeError>>(
    state: &State,
    name: &str,
    by_itself: impl FnOnce() -> Result<Option<Record>, E>,
) -> Result<Current, E> {
    Ok(match latest(state, name) {
        None => Current {
            previous: 0,
            record: by_itself()?,
            removed: None,
        },
        Some(Ok(revision)) if revision.record.removed => Current {
            previous: revision.number,
            record: by_itself()?,
            removed: Some(revision),
        },
        Some(Ok(revision)) => Current {
            previous: revision.number,
            record: Some(revision.record),
            removed: None,
        },
        Some(Err(damaged)) => return Err(unreadable(name, &damaged).into()),
    })
}

/// A newest revision that cannot be read is not built upon: what it wanted would
/// be lost without anybody's knowing.
pub fn unreadable(name: &str, damaged: &Damaged) -> ChangeError {
    let way = match damaged.damage {
        Damage::Version(_) => "use the version of Aedile that wrote it".to_owned(),
        _ => format!(
            "go back to one that can be read with `aedile plugin rollback {name} --to REVISION`"
        ),
    };
    ChangeError::Unreadable(format!("{damaged}; {way}"))
}

impl Current {
    /// What is wanted of a plugin that a change needs to be there.
    ///
    /// # Errors
    /// [`ChangeError::Unknown`] if nothing is.
    pub fn wanted(&self, name: &str) -> Result<Record, ChangeError> {
        if let Some(record) = &self.record {
            return Ok(record.clone());
        }
        Err(ChangeError::Unknown(match &self.removed {
            Some(revision) => format!(
                "`{name}` was removed by {}, with revision {}; deploy it again, or go back with \
                 `aedile plugin rollback {name} --to REVISION`",
                revision.record.who, revision.number
            ),
            None => format!(
                "there is no plugin `{name}` in the metadata, and none is built in; `aedile plugin \
                 list` shows which there are. A plugin of a node's plugin directory is set up by \
                 the file beside it"
            ),
        }))
    }

    /// The record that lets a plugin run, or rest.
    ///
    /// # Errors
    /// As [`Current::wanted`].
    pub fn switched(&self, name: &str, to: Action) -> Result<Record, ChangeError> {
        Ok(Record {
            action: to,
            enabled: to == Action::Enable,
            ..self.wanted(name)?
        })
    }
}

/// What a built-in plugin runs with while nobody has set anything in the log: a
/// node's own settings, and the grants of its manifest.
pub fn by_itself(set: PluginSettings, grants: Vec<String>) -> Record {
    let mut record = Record::new(Action::Reset, ModuleRef::Embedded, String::new());
    record.enabled = set.enabled;
    record.fenced = set.fenced;
    record.lease = set.lease;
    record.grants = grants;
    record.kv_prefixes = set.kv_prefixes;
    record.schedule = Schedule::of(&set.schedule);
    if let serde_json::Value::Object(values) = set.config {
        record.config = values;
    }
    record.limits = LimitChanges::of(&set.limits);
    record
}

/// A rollback that can be written.
#[derive(Clone, Debug, PartialEq)]
pub struct Back {
    /// The number that it follows.
    pub previous: u64,
    /// What it says.
    pub record: Record,
    /// What the operator should know, one sentence each.
    pub notes: Vec<String>,
}

/// The record of a rollback: to this revision, or to what ran before the newest.
///
/// # Errors
/// There is nothing to go back to, or it cannot be read.
pub fn back(state: &State, name: &str, to: Option<u64>) -> Result<Back, ChangeError> {
    let refused = |text: String| Err(ChangeError::Refused(text));
    let newest = match latest(state, name) {
        None => {
            return refused(format!(
                "`{name}` was never deployed, so there is no revision to go back to"
            ));
        }
        // What cannot be read is left behind, if the way out is named.
        Some(Err(damaged)) if to.is_none() => return Err(unreadable(name, &damaged)),
        Some(newest) => newest,
    };
    let number = match &newest {
        Ok(revision) => revision.number,
        Err(damaged) => damaged.number.unwrap_or_default(),
    };
    let target = match to {
        Some(to) => match revision(state, name, to) {
            Some(target) => target.map_err(|damaged| unreadable(name, &damaged))?,
            None => {
                return refused(format!(
                    "`{name}` has no revision {to}; it has 1 to {number}, as `aedile plugin \
                     history {name}` lists them"
                ));
            }
        },
        None => match before(state, name, number) {
            Some(target) => target,
            None => {
                return refused(format!(
                    "nothing that ran before revision {number} of `{name}` wanted anything else; \
                     name the revision to go back to with --to, as `aedile plugin history {name}` \
                     lists them"
                ));
            }
        },
    };
    if target.record.removed {
        return refused(format!(
            "revision {} of `{name}` is its removal; `aedile plugin remove {name}` does that again",
            target.number
        ));
    }
    let record = match &newest {
        Ok(newest) if !newest.record.removed => newest.record.back_to(&target),
        // Nothing stands that a rollback would have to respect.
        _ => target.record.back_to(&target),
    };
    let kept_back: Vec<&str> = target
        .record
        .grants
        .iter()
        .filter(|grant| !record.grants.contains(grant))
        .map(String::as_str)
        .collect();
    let mut notes = Vec::new();
    if !kept_back.is_empty() {
        notes.push(format!(
            "not given back, as they were taken since: {0}. To give them: aedile plugin grant \
             {name} {0}",
            kept_back.join(" ")
        ));
    }
    if !record.enabled {
        notes.push("it stays disabled".to_owned());
    }
    Ok(Back {
        previous: number,
        record,
        notes,
    })
}

/// Whether it can stand in the history as who did something.
///
/// # Errors
/// What is wanted instead.
pub fn check_who(who: &str) -> Result<(), String> {
    if who.trim().is_empty() || who.chars().count() > WHO || !plain(who) {
        return Err(format!(
            "a name of 1 to {WHO} characters is wanted, on one line"
        ));
    }
    Ok(())
}

/// Whether it can stand in the history as a reason; it may be empty.
///
/// # Errors
/// What is wanted instead.
pub fn check_why(why: &str) -> Result<(), String> {
    if why.chars().count() > WHY || !plain(why) {
        return Err(format!("at most {WHY} characters are kept, on one line"));
    }
    Ok(())
}

fn plain(text: &str) -> bool {
    !text.chars().any(char::is_control)
}
