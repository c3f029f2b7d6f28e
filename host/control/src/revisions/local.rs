//! Revisions that leave a built-in plugin's settings to each node's configuration.
//!
//! Enabling or disabling a built-in plugin decides only whether it runs. Such a revision is
//! stored with [`Source::Local`]. It still has a copy of the settings, which is what version
//! 0.1.0 runs.

use aedile_state::State;
use serde::{Deserialize, Serialize};

use super::stored::Annex;
use crate::{Action, ModuleRef, Record, first_number, history, revision};

/// Where a revision's settings come from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Source {
    #[default]
    Revision,
    Local,
}

impl Source {
    /// The source for `record` as the plugin's next revision.
    pub(crate) fn of_next(state: &State, name: &str, record: &Record) -> Self {
        let local = match record.action {
            Action::Enable | Action::Disable => is_switch(record) && is_only_switched(state, name),
            // The nodes' own settings would give back what has been revoked, or an earlier schedule.
            Action::Rollback => record.of.is_some_and(|target| {
                let earlier = revision(state, name, target).and_then(Result::ok);
                uses_local_settings(state, name, target)
                    && !is_revoked_since(state, name, target)
                    && earlier
                        .is_some_and(|earlier| earlier.record.spec.schedule == record.spec.schedule)
            }),
            _ => false,
        };
        if local { Self::Local } else { Self::Revision }
    }
}

fn is_revoked_since(state: &State, name: &str, number: u64) -> bool {
    let mut revisions = history(state, name).into_iter().flatten();
    revisions.any(|later| later.number > number && later.record.action == Action::Revoke)
}

fn is_switch(record: &Record) -> bool {
    matches!(record.action, Action::Enable | Action::Disable)
        && record.module == ModuleRef::Embedded
        && record.version.is_empty()
}

/// Whether a revision only enables or disables a built-in plugin, so that each node runs it with
/// the settings from its own configuration.
pub fn uses_local_settings(state: &State, name: &str, number: u64) -> bool {
    Annex::of(state, name, number).settings == Some(Source::Local)
}

/// Whether no command has given the plugin settings that are still in effect.
fn is_only_switched(state: &State, name: &str) -> bool {
    for revision in history(state, name).iter().rev() {
        match revision {
            Ok(found) if found.record.removed || uses_local_settings(state, name, found.number) => {
                return true;
            }
            Ok(found) if is_switch(&found.record) => {}
            _ => return false,
        }
    }
    first_number(state, name) == 1
}
