//! Decides from a plugin's revisions which version is live, and which is its candidate.
//!
//! Nodes, edits, rollbacks and reports all use [`Versions::resolve`].
//!
//! - The **candidate** is the latest revision, if that is a canary or a new module that lacks a grant.
//! - The **live version** is the latest revision that is neither. Later revocations bind it, and it is
//!   enabled if the latest revision is.
//! - Nothing before a removal or a rollback is live again.

use aedile_clock::{Mutant, mutant};
use aedile_engine::Grant;
use aedile_state::State;

use super::approval::is_approved;
use super::read::{annexed, numbers};
use crate::{Action, Damaged, Record, Revision, latest_number, uses_local_settings};

/// A revision, as far as [`Versions::resolve`] needs it.
#[derive(Clone, Copy, Debug)]
pub struct Listed<'a> {
    /// Its number.
    pub number: u64,
    /// `None` if it is unreadable.
    pub record: Option<&'a Record>,
    /// False if its module is known to request a grant that it lacks.
    pub is_approved: bool,
}

/// A plugin's live version and its candidate.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Versions {
    /// The version that ticks. Its number is 0 for a built-in plugin without a revision of its own.
    pub live: Option<Revision>,
    /// The version that is to replace it. Unless it is a canary, it waits for a grant.
    pub candidate: Option<Revision>,
    /// What a node runs while it cannot load the live version, in order of preference.
    pub fallbacks: Vec<u64>,
    /// Whether a built-in module, with each node's settings, comes after the fallbacks.
    pub ends_in_builtin: bool,
    revocations: Vec<Revocation>,
}

/// The rights that remained after a revocation. No earlier revision runs with more.
#[derive(Clone, Debug, PartialEq)]
struct Revocation {
    number: u64,
    grants: Vec<String>,
    kv_prefixes: Vec<String>,
}

/// A revision that has been read.
#[derive(Clone, Debug)]
pub struct Recent {
    /// Its number.
    pub number: u64,
    /// Its contents, unless they are unreadable.
    pub record: Result<Record, Damaged>,
    /// False if its module is known to request a grant that it lacks.
    pub is_approved: bool,
}

/// A plugin's latest revisions, newest first: enough to hold `runnable` that could be live.
pub fn recent(state: &State, name: &str, runnable: usize) -> Vec<Recent> {
    let mut recent = Vec::new();
    let mut missing = runnable;
    for number in numbers(state, name) {
        let Some(found) = annexed(state, name, number) else {
            break;
        };
        let (record, is_approved) = match found {
            Ok((Revision { record, .. }, annex)) => {
                let is_approved = is_approved(&record, &annex);
                (Ok(record), is_approved)
            }
            Err(damaged) => (Err(damaged), false),
        };
        if is_approved && record.as_ref().is_ok_and(|record| record.canary == 0) {
            missing -= 1;
        }
        recent.push(Recent {
            number,
            record,
            is_approved,
        });
        if missing == 0 {
            break;
        }
    }
    recent
}

impl Versions {
    /// A plugin's versions. `builtin` has the local settings of a built-in plugin.
    pub fn of(state: &State, name: &str, builtin: Option<&Record>) -> Self {
        Self::after(state, name, builtin, &[])
    }

    /// The versions once `drafts` are appended, each with whether it has its module's grants.
    pub fn after(
        state: &State,
        name: &str,
        builtin: Option<&Record>,
        drafts: &[(&Record, bool)],
    ) -> Self {
        let stored = recent(state, name, 1);
        let numbers = latest_number(state, name) + 1..;
        let mut history: Vec<Listed<'_>> = (drafts.iter().zip(numbers))
            .map(|(&(record, is_approved), number)| Listed {
                number,
                record: Some(record),
                is_approved,
            })
            .collect();
        history.reverse();
        history.extend(stored.iter().map(|recent| Listed {
            number: recent.number,
            record: recent.record.as_ref().ok(),
            is_approved: recent.is_approved,
        }));
        let mut versions = Self::resolve(&history, builtin);
        if let (Some(live), Some(builtin)) = (&versions.live, builtin)
            && uses_local_settings(state, name, live.number)
        {
            let enabled = Some(live.record.spec.enabled);
            versions.live = Some(versions.bound(live.number, builtin, enabled));
        }
        versions
    }

    /// Resolves a history, which is newest first.
    pub fn resolve(history: &[Listed<'_>], builtin: Option<&Record>) -> Self {
        let mut versions = Self {
            ends_in_builtin: history.last().is_none_or(|oldest| oldest.number == 1),
            ..Self::default()
        };
        let line = versions.read_line(history);
        let approved = line.iter().position(|(_, _, is_approved)| *is_approved);
        let builtin = builtin.filter(|_| versions.ends_in_builtin);
        let position = match approved {
            // A revocation stops a module. It does not bring back the one before.
            Some(approved) => {
                let module = line[approved].1.module.digest();
                (line.iter()).position(|(_, record, _)| record.module.digest() == module)
            }
            None if line.is_empty() || builtin.is_some_and(|builtin| builtin.spec.enabled) => None,
            None => Some(0),
        };
        let latest = history
            .first()
            .and_then(|revision| Some((revision.number, revision.record?)));
        let latest = latest.filter(|(_, record)| !record.removed);
        let live = match position {
            Some(position) => Some((line[position].0, line[position].1)),
            None => builtin.map(|builtin| (0, builtin)),
        };
        let enabled = latest.map(|(_, record)| record.spec.enabled);
        versions.live = live.map(|(number, record)| versions.bound(number, record, enabled));
        versions.candidate = latest
            .filter(|(number, _)| live.is_none_or(|(live, _)| live != *number))
            .map(|(number, record)| Revision {
                number,
                record: record.clone(),
            });
        let older = line
            .iter()
            .skip(position.map_or(line.len(), |live| live + 1));
        let older = older.filter(|(_, _, is_approved)| *is_approved);
        versions.fallbacks = older.map(|(number, ..)| *number).collect();
        versions
    }

    /// Notes the revocations, and returns the revisions that could be live, each with whether it
    /// was ever approved.
    fn read_line<'a>(&mut self, history: &[Listed<'a>]) -> Vec<(u64, &'a Record, bool)> {
        let mut line = Vec::new();
        for listed in history {
            let Some(record) = listed.record else {
                continue;
            };
            if record.removed {
                // A removal makes the built-in module live, and a canary does not replace it.
                self.ends_in_builtin = line.is_empty();
                break;
            }
            if record.action == Action::Revoke {
                self.revocations.push(Revocation {
                    number: listed.number,
                    grants: record.spec.grants.clone(),
                    kv_prefixes: record.spec.kv_prefixes.clone(),
                });
            }
            if record.canary > 0 && !mutant(Mutant::CanaryGoesLive) {
                continue;
            }
            let is_final = record.action == Action::Rollback;
            line.push((listed.number, record, listed.is_approved || is_final));
            if is_final {
                self.ends_in_builtin = false;
                break;
            }
        }
        line
    }

    /// A revision as the later ones leave it.
    fn bound(&self, number: u64, record: &Record, enabled: Option<bool>) -> Revision {
        let mut record = record.clone();
        record.spec.enabled = enabled.unwrap_or(record.spec.enabled);
        self.restrict(
            number,
            &mut record.spec.grants,
            &mut record.spec.kv_prefixes,
        );
        Revision { number, record }
    }

    fn revocations_after(&self, number: u64) -> impl Iterator<Item = &Revocation> {
        let revocations = self.revocations.iter();
        revocations.filter(move |revocation| {
            revocation.number > number && !mutant(Mutant::RevokesOnlyCandidate)
        })
    }

    /// Removes the rights that have been revoked since revision `number`.
    pub fn restrict(&self, number: u64, grants: &mut Vec<String>, kv_prefixes: &mut Vec<String>) {
        for remaining in self.revocations_after(number) {
            grants.retain(|grant| remaining.grants.contains(grant));
            kv_prefixes.retain(|prefix| remaining.kv_prefixes.contains(prefix));
        }
    }

    /// The grants in `wanted` that have been revoked altogether since revision `number`.
    pub fn revoked(&self, number: u64, wanted: &[Grant]) -> Vec<Grant> {
        let wanted = wanted.iter().copied();
        wanted
            .filter(|grant| self.is_revoked(number, *grant))
            .collect()
    }

    fn is_revoked(&self, number: u64, grant: Grant) -> bool {
        self.revocations_after(number).any(|revocation| {
            let mut left = revocation.grants.iter();
            left.all(|text| text.parse() != Ok(grant))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ModuleRef, StoredModule};

    /// Resolves a history, oldest first. Each word is a module, and marks: `c` for a canary, `u` for
    /// unapproved, `d` for disabled, and the actions `r` (rollback), `x` (removal) and `v` (revoke).
    fn resolve(history: &str, has_builtin: bool) -> Versions {
        let record = |word: &str| {
            let (module, marks) = word.split_at(1);
            let stored = StoredModule {
                digest: module.repeat(64),
                size: 1,
                signature: None,
                source: None,
            };
            let mut record = Record::new(Action::Deploy, ModuleRef::Stored(stored), String::new());
            record.canary = u32::from(marks.contains('c'));
            record.spec.enabled = !marks.contains('d');
            record.removed = marks.contains('x');
            if marks.contains('r') {
                record.action = Action::Rollback;
            }
            if marks.contains('v') {
                record.action = Action::Revoke;
            } else {
                record.spec.kv_prefixes.push("sessions/".to_owned());
            }
            (record, !marks.contains('u'))
        };
        let records: Vec<_> = history.split_whitespace().map(record).collect();
        let mut listed: Vec<_> = (records.iter().zip(1..))
            .map(|((record, is_approved), number)| Listed {
                number,
                record: Some(record),
                is_approved: *is_approved,
            })
            .collect();
        listed.reverse();
        let builtin = Record::new(Action::Reset, ModuleRef::Embedded, String::new());
        Versions::resolve(&listed, has_builtin.then_some(&builtin))
    }

    #[test]
    fn each_history_has_one_live_version_and_at_most_one_candidate() {
        for (history, has_builtin, live, candidate, fallbacks) in [
            ("", false, None, None, &[][..]),
            ("", true, Some(0), None, &[]),
            ("1 2", false, Some(2), None, &[1]),
            ("1 2c", false, Some(1), Some(2), &[]),
            ("1 2c 3c", false, Some(1), Some(3), &[]),
            ("1 2c 1 2c", false, Some(3), Some(4), &[1]),
            ("1 2c 2", false, Some(3), None, &[1]),
            ("1 2u", false, Some(1), Some(2), &[]),
            ("1 2u 3c", false, Some(1), Some(3), &[]),
            ("1 2u 2", false, Some(3), None, &[1]),
            ("1u", false, Some(1), None, &[]),
            ("1u", true, Some(0), Some(1), &[]),
            ("1c", true, Some(0), Some(1), &[]),
            ("1 2 2uv", false, Some(3), None, &[2, 1]),
            ("1 1uv 2u", false, Some(2), Some(3), &[1]),
            ("1 2 1r 3c", false, Some(3), Some(4), &[]),
            ("1 2u 3 2ur", false, Some(4), None, &[]),
            ("1 1x", false, None, None, &[]),
            ("1 1x", true, Some(0), None, &[]),
            ("1 1x 2c", true, Some(0), Some(3), &[]),
            ("1 1x 2", false, Some(3), None, &[]),
        ] {
            let versions = resolve(history, has_builtin);
            let number = |revision: Option<Revision>| revision.map(|revision| revision.number);
            assert_eq!(versions.fallbacks, fallbacks, "{history}");
            let found = (number(versions.live), number(versions.candidate));
            assert_eq!(found, (live, candidate), "{history}");
        }
    }

    /// Releases up to 0.1.2 wrote such changes to the canary alone.
    #[test]
    fn what_a_candidate_has_lost_is_lost_to_the_live_version() {
        let live = |history| resolve(history, false).live.expect("a version").record;
        assert!(!live("1 2c 2cd").spec.enabled);
        assert!(live("1d 2cd 2c").spec.enabled);
        assert!(live("1 2c 2cv").spec.kv_prefixes.is_empty());
        assert!(live("1 2c 2cv 2c").spec.kv_prefixes.is_empty());
        assert_eq!(live("1 2c 2cv 1 2c").spec.kv_prefixes, ["sessions/"]);
    }
}
