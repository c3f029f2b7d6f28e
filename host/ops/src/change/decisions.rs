//! Decides from a job's history what a file or a preflight may not undo. It has no clock or I/O.

use std::collections::BTreeSet;

use aedile_control as control;
use aedile_control::{Action, Record, Revision, is_pruning};
use aedile_state::State;

use crate::change::revoke::KEY_PREFIX;
use crate::differences;

/// The revisions of a job's current deployment, newest first. A removal ends a deployment, unless a
/// jobs file made it.
#[derive(Debug, Default)]
pub(crate) struct History {
    revisions: Vec<Revision>,
    /// The permissions of each.
    permissions: Vec<BTreeSet<String>>,
    /// Whether earlier ones are pruned or unreadable.
    is_incomplete: bool,
}

/// What the history says of a permission that a job lacks.
#[derive(Debug, PartialEq)]
pub(crate) enum Lack<'a> {
    NotRevoked,
    Revoked(&'a Revision),
    /// The history may have lost its revocation.
    Unknown,
}

/// A record's permissions, written as for `plugin grant`.
pub(crate) fn permissions(grants: &[String], kv_prefixes: &[String]) -> Vec<String> {
    let prefixes = kv_prefixes
        .iter()
        .map(|prefix| format!("{KEY_PREFIX}{prefix}"));
    grants.iter().cloned().chain(prefixes).collect()
}

/// Gives a pruned job that returns the disable and the revocations that its `removal` had.
pub(crate) fn keep_restrictions(record: &mut Record, removal: &Record) {
    let (spec, left) = (&mut record.spec, &removal.spec);
    spec.enabled &= left.enabled;
    spec.grants.retain(|grant| left.grants.contains(grant));
    spec.kv_prefixes
        .retain(|prefix| left.kv_prefixes.contains(prefix));
}

impl History {
    pub(crate) fn read(state: &State, name: &str) -> Self {
        Self::before(Action::Deploy, state, name)
    }

    /// The history that a change continues. Only a rollback continues that of a removed job.
    pub(crate) fn before(next: Action, state: &State, name: &str) -> Self {
        let stored = control::history(state, name).into_iter().rev();
        let stored = stored.skip_while(|revision| {
            next == Action::Rollback && revision.as_ref().is_ok_and(|last| last.record.removed)
        });
        let revisions = stored.map(Result::ok);
        let first = control::first_number(state, name);
        Self::new(revisions, first, |number| is_pruning(state, name, number))
    }

    /// `None` stands for an unreadable revision, and `first` is the oldest one's number.
    fn new(
        stored: impl Iterator<Item = Option<Revision>>,
        first: u64,
        is_pruning: impl Fn(u64) -> bool,
    ) -> Self {
        let mut history = Self::default();
        let mut later = None;
        for entry in stored {
            let Some(revision) = entry else {
                history.is_incomplete = true;
                continue;
            };
            let is_restored = later.replace(revision.record.action) == Some(Action::Rollback);
            match (revision.record.removed, is_restored) {
                (true, true) => {}
                (true, false) if !is_pruning(revision.number) => return history,
                _ => {
                    let spec = &revision.record.spec;
                    let held = permissions(&spec.grants, &spec.kv_prefixes);
                    history.permissions.push(held.into_iter().collect());
                    history.revisions.push(revision);
                }
            }
        }
        history.is_incomplete |= first > 1;
        history
    }

    /// Each revision with the one before it, if that is known.
    fn steps(&self) -> impl Iterator<Item = (&Revision, Option<&Record>)> {
        let earlier = self.revisions.iter().skip(1);
        let earlier = earlier.map(|revision| Some(&revision.record));
        self.revisions.iter().zip(earlier.chain([None]))
    }

    /// The steps since the last deploy that went live, which is a later decision than those before it.
    fn steps_since_deploy(&self) -> impl Iterator<Item = (&Revision, Option<&Record>)> {
        self.steps()
            .take_while(|(revision, _)| !goes_live(&revision.record))
    }

    pub(crate) fn lack(&self, permission: &str) -> Lack<'_> {
        let latest = self.revisions.first();
        if latest.is_some_and(|latest| latest.record.removed) && self.holds(0, permission) {
            return Lack::NotRevoked;
        }
        let mut revisions = self.revisions.iter().enumerate();
        match revisions.find(|(position, _)| {
            !self.holds(*position, permission) && self.holds(position + 1, permission)
        }) {
            Some((_, revision)) if revision.record.action == Action::Revoke => {
                Lack::Revoked(revision)
            }
            None if self.is_incomplete => Lack::Unknown,
            // A rollback drops the permissions that came with the version which it gives up.
            Some(_) | None => Lack::NotRevoked,
        }
    }

    fn holds(&self, position: usize, permission: &str) -> bool {
        let held = self.permissions.get(position);
        held.is_some_and(|held| held.contains(permission))
    }

    /// The revision that disabled the job.
    pub(crate) fn disabling(&self) -> Option<&Revision> {
        let disabled = self.revisions.iter();
        let oldest = disabled
            .take_while(|revision| !revision.record.spec.enabled)
            .last()?;
        if self.is_incomplete && oldest.record.action != Action::Disable {
            return None;
        }
        Some(oldest)
    }

    /// The latest `set` since the last deploy. One that only joined a group does not count.
    pub(crate) fn last_set(&self) -> Option<&Revision> {
        let found = self.steps_since_deploy().find(|(revision, before)| {
            revision.record.action == Action::Set
                && before.is_none_or(|before| !before.same_setting(&revision.record))
        });
        found.map(|(revision, _)| revision)
    }

    /// The latest rollback of a live version since the last deploy.
    pub(crate) fn last_rollback(&self) -> Option<&Revision> {
        let steps = self.steps_since_deploy();
        let of_live = steps.filter(|(_, before)| before.is_none_or(|before| before.canary == 0));
        let mut revisions = of_live.map(|(revision, _)| revision);
        revisions.find(|revision| revision.record.action == Action::Rollback)
    }

    /// The last settings of a job that is pruned.
    pub(crate) fn before_pruning(&self) -> Option<&Record> {
        match &self.revisions[..] {
            [latest, before, ..] if latest.record.removed => Some(&before.record),
            _ => None,
        }
    }

    /// Whether no earlier revision is known.
    pub(crate) fn begins_with(&self, revision: &Revision) -> bool {
        let oldest = self.revisions.last();
        oldest.is_some_and(|oldest| oldest.number == revision.number)
    }

    /// The rollback that replacing `live` with `next` would undo.
    ///
    /// It would if `next` brings back every part of the module and the configuration that the rollback
    /// changed or, if it changed neither, every other setting. A fix differs in at least one of them.
    pub(crate) fn undone_rollback(&self, live: &Record, next: &Record) -> Option<&Revision> {
        let pending = changed_keys(live, next);
        let mut steps = self.steps_since_deploy();
        let found = steps.find(|(revision, before)| {
            revision.record.action == Action::Rollback
                && is_undone(*before, &revision.record, next, &pending)
        });
        found.map(|(revision, _)| revision)
    }
}

fn goes_live(record: &Record) -> bool {
    match record.action {
        Action::Deploy | Action::Import | Action::Reset => record.canary == 0,
        action => action == Action::Promote,
    }
}

/// Whether `next`, which changes the `pending` keys, undoes the rollback from `before` to `after`.
fn is_undone(before: Option<&Record>, after: &Record, next: &Record, pending: &[String]) -> bool {
    let Some(before) = before else {
        // What it gave up has been pruned.
        return !pending.is_empty();
    };
    let mut undone = changed_keys(before, after);
    if undone.iter().any(|key| is_behaviour(key)) {
        undone.retain(|key| is_behaviour(key));
    }
    let differing = changed_keys(before, next);
    undone.iter().any(|key| pending.contains(key))
        && !undone.iter().any(|key| differing.contains(key))
}

fn is_behaviour(key: &str) -> bool {
    key == "module.digest" || key.starts_with("config.")
}

/// The settings that differ, among those that an entry replaces.
fn changed_keys(one: &Record, other: &Record) -> Vec<String> {
    differences(Some(one), Some(other))
        .into_iter()
        .map(|change| change.key)
        .filter(|key| is_replaced(key))
        .collect()
}

/// Whether an entry replaces this key. Permissions and the switch outlast it.
fn is_replaced(key: &str) -> bool {
    let table = key.split('.').next().unwrap_or_default();
    is_behaviour(key)
        || !matches!(
            table,
            "module" | "version" | "enabled" | "grants" | "kv_prefixes" | "canary" | "removed"
        )
}

#[cfg(test)]
mod tests {
    use aedile_control::ModuleRef;

    use super::*;

    /// A word is an action, a colon, a TTL and an interval of one digit each, and marks: `g` for a
    /// grant, `d` for disabled, `c` for a canary and `p` for a removal by a file.
    fn settings(word: &str) -> Record {
        let (action, rest) = word.split_once(':').unwrap_or(("deploy", word));
        let action = serde_json::from_value(action.into()).expect("an action");
        let mut record = Record::new(action, ModuleRef::Embedded, String::new());
        record
            .spec
            .config
            .insert("ttl".to_owned(), rest[..1].into());
        record.spec.schedule.interval_ms = rest[1..2].parse().ok();
        record
            .spec
            .grants
            .extend(rest.contains('g').then(|| "http.send".to_owned()));
        record.spec.enabled = !rest.contains('d');
        record.canary = rest.contains('c').into();
        record.removed = action == Action::Remove;
        record
    }

    /// The oldest revision comes first, and has the number `first`.
    fn history(words: &str, first: u64) -> History {
        let revisions = words.split(' ').zip(first..).map(|(word, number)| {
            let record = settings(word);
            Some(Revision { number, record })
        });
        let is_pruning = |number| {
            (words.split(' ').zip(first..)).any(|(word, own)| own == number && word.ends_with('p'))
        };
        History::new(
            revisions.collect::<Vec<_>>().into_iter().rev(),
            first,
            is_pruning,
        )
    }

    #[test]
    fn a_rollback_holds_until_the_entry_changes_what_it_undid() {
        for (words, next, expected) in [
            ("11 21 rollback:11", "21", Some(3)),
            ("11 21 rollback:11", "22", Some(3)),
            ("11 22 rollback:11", "23", Some(3)),
            ("11 22 rollback:11", "32", None),
            ("11 22 rollback:11", "12", None),
            ("11 12 rollback:11", "12", Some(3)),
            ("11 12 rollback:11", "13", None),
            (
                "11 21 rollback:11 disable:11d enable:11 set:13",
                "21",
                Some(3),
            ),
            ("11 21 31 rollback:21 rollback:11", "31", Some(4)),
            ("11 21 rollback:11 rollback:21", "22", None),
            ("11 21 rollback:11 31", "21", None),
            ("11 21 rollback:11 31c rollback:11", "21", Some(3)),
            ("11 21 rollback:11 31c promote:31", "21", None),
            ("11 21 rollback:11 remove:11", "21", None),
            ("11 21 remove:21 rollback:11", "21", Some(4)),
            ("11 set:21 rollback:11", "12", None),
            ("rollback:11", "11", None),
            ("rollback:11", "31", Some(1)),
        ] {
            let live = settings(words.rsplit(' ').next().expect("a word"));
            let history = history(words, 1);
            let undone = history.undone_rollback(&live, &settings(next));
            assert_eq!(
                undone.map(|revision| revision.number),
                expected,
                "{words}, then {next}"
            );
        }
    }

    #[test]
    fn a_revocation_lasts_until_a_removal_and_is_assumed_of_a_pruned_history() {
        for (words, first, expected) in [
            ("11", 1, Ok(None)),
            ("11g revoke:11", 1, Ok(Some(2))),
            ("11g revoke:11 21 rollback:11", 1, Ok(Some(2))),
            ("11g revoke:11 grant:11g revoke:11", 1, Ok(Some(4))),
            ("11 21g rollback:11 revoke:11", 1, Ok(None)),
            ("11g revoke:11 remove:11", 1, Ok(None)),
            ("11g revoke:11 remove:11 rollback:11", 1, Ok(Some(2))),
            ("revoke:11 21", 5, Err(())),
            ("11g revoke:11", 5, Ok(Some(6))),
            ("remove:11 21", 5, Ok(None)),
            ("11g revoke:11 remove:11p", 1, Ok(Some(2))),
            ("11g revoke:11 remove:11p 21", 1, Ok(Some(2))),
            ("11g revoke:11 grant:11g remove:11gp", 1, Ok(None)),
            ("remove:11gp", 5, Ok(None)),
            ("remove:11p", 5, Err(())),
        ] {
            let found = match history(words, first).lack("http.send") {
                Lack::NotRevoked => Ok(None),
                Lack::Revoked(revision) => Ok(Some(revision.number)),
                Lack::Unknown => Err(()),
            };
            assert_eq!(found, expected, "{words}");
        }
    }

    #[test]
    fn a_disable_is_attributed_to_its_own_revision() {
        let disabling = |words, first| {
            history(words, first)
                .disabling()
                .map(|revision| revision.number)
        };
        assert_eq!(disabling("11 disable:11d 21d", 1), Some(2));
        assert_eq!(disabling("11 disable:11d remove:11dp 21d", 1), Some(2));
        assert_eq!(disabling("21d", 3), None);
        assert_eq!(disabling("11d enable:11", 1), None);
    }
}
