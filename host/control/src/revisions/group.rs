//! The group of a job, which says whose jobs file may remove it.
//!
//! It is stored with each revision, in a field that releases up to 0.1.4 ignore. Those releases write
//! revisions without it, so such a revision has the group of the one before. It is no setting: a rollback
//! keeps it, and a revision that changes only the group continues the live version.
//!
//! A removal has a group only if that group's file has pruned the job.

use aedile_state::State;
use serde::Deserialize;

use super::read::numbers;
use crate::{Action, Record, revision_key};

/// A job's relation to a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Membership {
    /// It is deployed, and was last applied under this name.
    Member(String),
    /// This group's file has removed it.
    Pruned(String),
    /// Neither, as far as its readable revisions show.
    None,
}

impl Membership {
    /// What the job's latest revision says or inherits.
    pub fn of(state: &State, name: &str) -> Self {
        let stored = numbers(state, name).map_while(|number| {
            serde_json::from_slice(state.kv_get(&revision_key(name, number))?).ok()
        });
        Self::resolve(stored)
    }

    /// `revisions` are newest first.
    fn resolve(revisions: impl Iterator<Item = Stored>) -> Self {
        let mut revisions = revisions.peekable();
        if let Some(removal) = revisions.next_if(|latest| latest.removed) {
            return removal.group.map_or(Self::None, Self::Pruned);
        }
        revisions
            .take_while(|revision| !revision.removed)
            .find_map(|revision| revision.group)
            .map_or(Self::None, Self::Member)
    }

    /// The group of a deployed job.
    pub fn group(&self) -> Option<&str> {
        match self {
            Self::Member(group) => Some(group),
            Self::Pruned(_) | Self::None => None,
        }
    }

    /// The group of the `next` revision, unless its writer names one.
    pub(crate) fn inherited_by(&self, next: &Record) -> Option<&str> {
        match self {
            _ if next.removed => None,
            Self::Pruned(group) if next.action == Action::Rollback => Some(group),
            _ => self.group(),
        }
    }
}

/// Whether revision `number` is a removal by a group's file.
pub fn is_pruning(state: &State, name: &str, number: u64) -> bool {
    let value = state.kv_get(&revision_key(name, number));
    let stored = value.and_then(|value| serde_json::from_slice::<Stored>(value).ok());
    stored.is_some_and(|stored| stored.removed && stored.group.is_some())
}

#[derive(Deserialize)]
struct Stored {
    removed: bool,
    group: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each word is a revision, oldest first: its group or `-`, and `!` for a removal.
    fn resolve(history: &str) -> Membership {
        let revisions = history.split_whitespace().rev().map(|word| Stored {
            removed: word.ends_with('!'),
            group: Some(word[..1].to_owned()).filter(|group| group != "-"),
        });
        Membership::resolve(revisions)
    }

    #[test]
    fn a_revision_without_a_group_inherits_it_unless_a_removal_lies_between() {
        let member = |group: &str| Membership::Member(group.to_owned());
        for (history, expected) in [
            ("", Membership::None),
            ("- -", Membership::None),
            ("- a", member("a")),
            ("a - -", member("a")),
            ("a b -", member("b")),
            ("a a!", Membership::Pruned("a".to_owned())),
            ("a -!", Membership::None),
            ("a a! -", Membership::None),
            ("a a! b", member("b")),
        ] {
            assert_eq!(resolve(history), expected, "{history}");
        }
    }
}
