//! Which revisions must not run again, and the choice of an automatic rollback's target.

use std::collections::BTreeSet;

use aedile_engine::Grant;
use aedile_state::State;

use crate::control::health::{has_passed_probation, is_healthy, knows_state};
use crate::control::versions::Versions;
use crate::control::{self, Action, ModuleRef, Record, Revision};

/// Prefix of the author of automatic revisions. The node name follows.
pub(crate) const AUTOMATIC_AUTHOR: &str = "aedile@";

/// How many revisions to search for a rollback target.
const DEPTH: u64 = 1000;

/// Whether later revisions have rolled back, removed or disabled the `running` one. `None` stands
/// for a plugin without a revision. Such a version must not tick while its successor loads.
pub(crate) fn is_withdrawn(state: &State, name: &str, running: Option<u64>) -> bool {
    let start = control::first_number(state, name).max(running.unwrap_or(0) + 1);
    let is_running = |record: &Record| {
        let own = running.and_then(|number| control::revision(state, name, number)?.ok());
        own.is_some_and(|own| own.record.same_setting(record))
    };
    let disables = |record: &Record| !record.enabled && !record.removed;
    if running.is_none() {
        return matches!(control::latest(state, name), Some(Ok(it)) if disables(&it.record));
    }
    let mut disabled = false;
    for later in (start..).map_while(|number| control::revision(state, name, number)) {
        disabled = false;
        if let Ok(Revision { record, .. }) = later {
            // The rollback of a canary restores the version that is still running.
            if record.removed || (record.action == Action::Rollback && !is_running(&record)) {
                return true;
            }
            disabled = disables(&record);
        }
    }
    disabled
}

/// Chooses the target of an automatic rollback. A canary gives way to the live version. Otherwise, in
/// order of preference: the latest settings of the latest healthy module, the latest enabled
/// revision, or the built-in module, whose rights are `builtin`, written as for `plugin grant`.
///
/// A target was not itself rolled back, is not one of the `unrunnable` revisions, knows the stored
/// state, and has no grant or prefix that an operator has since revoked. It never precedes an
/// operator's rollback or removal. It keeps a schedule that the operator has since set by itself.
pub(crate) fn rollback_target(
    state: &State,
    name: &str,
    bad: &Revision,
    builtin: Option<&[String]>,
    unrunnable: &[u64],
) -> Option<Record> {
    if bad.record.canary > 0
        && let Some(live) = Versions::of(state, name, None).live
        && !unrunnable.contains(&live.number)
    {
        return Some(back_to(&live));
    }
    let mut target = find_target(state, name, bad, builtin, unrunnable)?;
    target.enabled = true;
    // Probation can last for weeks. By then, old rules could delete data that must now be kept.
    let was_accepted = is_healthy(state, name, bad.number) || is_automatic_rollback(&bad.record);
    let mut grants = bad.record.grants.iter().chain(&target.grants);
    let destructive = grants.any(|name| name.parse().is_ok_and(|it: Grant| it.destructive()));
    if was_accepted && destructive && target.config != bad.record.config {
        return None;
    }
    // During a canary, the target's schedule is still in force.
    let is_on_demand = bad.record.schedule.on_demand && bad.record.canary == 0;
    if is_on_demand && !target.schedule.on_demand {
        return None;
    }
    Some(target)
}

/// Whether `after` is a `set` that changed nothing but the schedule.
fn only_reschedules(before: &Record, after: &Record) -> bool {
    let rescheduled = Record {
        schedule: after.schedule.clone(),
        ..before.clone()
    };
    after.action == Action::Set
        && before.schedule != after.schedule
        && rescheduled.same_setting(after)
}

fn find_target(
    state: &State,
    name: &str,
    bad: &Revision,
    builtin: Option<&[String]>,
    unrunnable: &[u64],
) -> Option<Record> {
    let knows_state = knows_state(state, name);
    let mut rights = Rights::default();
    let is_canary = bad.record.canary > 0;
    // The eligible revisions that have had no successful tick, latest first.
    let mut untried: Vec<Record> = Vec::new();
    let mut failed = vec![without_canary(bad)];
    let mut precedes_rollback = false;
    // Automatic rollbacks have undone the revisions above this one.
    let mut ceiling = bad.number;
    // Pruned revisions may have revoked a grant of the built-in module.
    let mut complete = control::first_number(state, name) == 1 && bad.number <= DEPTH;
    let mut later: Option<Record> = None;
    let mut chosen_schedule = None;
    for number in (bad.number.saturating_sub(DEPTH)..=bad.number).rev() {
        let Some(Ok(mut revision)) = control::revision(state, name, number) else {
            continue;
        };
        if let Some(later) = later.replace(revision.record.clone())
            && !is_canary
            && only_reschedules(&revision.record, &later)
        {
            chosen_schedule.get_or_insert(later.schedule);
        }
        if let Some(schedule) = &chosen_schedule {
            revision.record.schedule.clone_from(schedule);
        }
        let record = &revision.record;
        let automatic = is_automatic_rollback(record);
        if record.removed {
            // An automatic removal is a rollback to the built-in module. After any removal, that
            // module stays live during a canary.
            complete = automatic || is_canary;
            break;
        }
        rights.visit(record);
        if std::mem::replace(&mut precedes_rollback, automatic) {
            failed.push(without_canary(&revision));
        }
        if number > ceiling {
            continue;
        }
        if record.same_setting(&bad.record) && has_passed_probation(state, name, number) {
            // These settings have worked, for example before the plugin was disabled for a while.
            return untried.into_iter().next();
        }
        let manual = record.action == Action::Rollback && !automatic;
        // The version that is live during a canary may have been written while disabled.
        let eligible = (record.enabled || is_canary)
            && record.canary == 0
            && knows_state(&record.module)
            && !rights.exceeded_by(record)
            && !unrunnable.contains(&number)
            && !failed.iter().any(|failed| record.same_setting(failed));
        if eligible {
            untried.push(back_to(&revision));
            if manual || is_healthy(state, name, number) {
                // The rollback must not undo a change that has yet to get a tick.
                let module = record.module.digest();
                return untried.into_iter().find(|it| it.module.digest() == module);
            }
        }
        if manual {
            return untried.into_iter().next();
        }
        if automatic {
            ceiling = record.of.unwrap_or(0);
        }
    }
    if !untried.is_empty() {
        return untried.into_iter().next();
    }
    let may_run = complete && rights.allow(builtin?) && knows_state(&ModuleRef::Embedded);
    // The built-in module would run on the schedule of each node's own settings.
    if !may_run || chosen_schedule.is_some() {
        return None;
    }
    let mut record = Record::new(Action::Rollback, ModuleRef::Embedded, String::new());
    // A removal makes each node use its local settings again.
    record.removed = true;
    Some(record)
}

/// Tracks revoked grants and prefixes while walking from the latest revision to older ones.
#[derive(Default)]
struct Rights {
    /// Rights that a visited revision has and that are not revoked.
    seen: BTreeSet<Right>,
    /// Rights that were revoked.
    taken: BTreeSet<Right>,
    /// Whether a visited revision is a revocation.
    revoked: bool,
    /// Whether a right that the last visited revision dropped counts as revoked. It does
    /// not if that revision changed the module, which may simply need fewer rights.
    taking: bool,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Right {
    Grant(String),
    Prefix(String),
}

impl Rights {
    fn of(record: &Record) -> impl Iterator<Item = Right> {
        let grants = record.grants.iter().cloned().map(Right::Grant);
        grants.chain(record.kv_prefixes.iter().cloned().map(Right::Prefix))
    }

    /// Visits the next older revision.
    fn visit(&mut self, record: &Record) {
        for right in Self::of(record) {
            if self.taking && !self.seen.contains(&right) {
                self.taken.insert(right);
            } else {
                self.seen.insert(right);
            }
        }
        self.revoked |= record.action == Action::Revoke;
        let other = matches!(
            record.action,
            Action::Deploy | Action::Import | Action::Reset
        );
        self.taking = !other && !is_automatic_rollback(record);
    }

    fn exceeded_by(&self, record: &Record) -> bool {
        Self::of(record).any(|right| self.taken.contains(&right))
    }

    /// Whether the built-in module may run with `rights`. A newer binary may request grants
    /// that no revision had.
    fn allow(&self, rights: &[String]) -> bool {
        let parse = |text: &String| match text.strip_prefix("kv-prefix=") {
            Some(prefix) => Right::Prefix(prefix.to_owned()),
            None => Right::Grant(text.clone()),
        };
        rights.iter().map(parse).all(|right| {
            self.seen.contains(&right) || !(self.revoked || self.taken.contains(&right))
        })
    }
}

pub(crate) fn is_automatic_rollback(record: &Record) -> bool {
    record.action == Action::Rollback && record.who.starts_with(AUTOMATIC_AUTHOR)
}

/// The revision's settings without its canary.
fn without_canary(revision: &Revision) -> Record {
    Record {
        canary: 0,
        ..revision.record.clone()
    }
}

pub(crate) fn back_to(revision: &Revision) -> Record {
    Record {
        of: Some(revision.number),
        ..without_canary(revision)
    }
}

#[cfg(test)]
mod tests {
    use aedile_state::Command;

    use super::*;
    use crate::control::health::healthy_key;
    use crate::control::{StoredModule, revision_key};

    /// The grant that the built-in module requests.
    const DELETE: &str = "storage.delete";

    /// A revision history with health markers.
    #[derive(Default)]
    struct History {
        state: State,
        newest: u64,
    }

    impl History {
        fn add(&mut self, digest: char, good: bool, change: impl FnOnce(&mut Record)) {
            let module = ModuleRef::Stored(StoredModule {
                digest: digest.to_string().repeat(64),
                size: 1,
                signature: None,
                source: None,
            });
            let mut record = Record::new(Action::Deploy, module, "1.0.0".to_owned());
            change(&mut record);
            self.newest += 1;
            let mut value = serde_json::to_value(&record).expect("JSON");
            value["v"] = 1.into();
            self.put(revision_key("kv", self.newest), value.to_string());
            if good {
                self.put(healthy_key("kv", self.newest), "1".to_owned());
            }
        }

        fn put(&mut self, key: String, value: String) {
            let value = value.into_bytes();
            let _ = self.state.apply(&Command::PutKv { key, value });
        }

        /// The rollback target of the latest revision.
        fn rollback_target(&self, builtin: bool) -> Option<Record> {
            let bad = control::latest(&self.state, "kv")?.ok()?;
            let grants = [DELETE.to_owned()];
            rollback_target(&self.state, "kv", &bad, builtin.then_some(&grants), &[])
        }

        fn of(&self) -> Option<u64> {
            self.rollback_target(false)?.of
        }
    }

    #[test]
    fn rollback_prefers_the_latest_healthy_revision() {
        let mut history = History::default();
        history.add('a', true, |_| {});
        history.add('b', false, |_| {});
        history.add('c', false, |_| {});
        assert_eq!(history.of(), Some(1), "the second never ticked well");
        history.add('d', true, |_| {});
        history.add('e', false, |record| record.canary = 3);
        history.add('f', false, |_| {});
        assert_eq!(history.of(), Some(4));
        assert_eq!(
            history.rollback_target(false).map(|record| record.canary),
            Some(0)
        );
    }

    #[test]
    fn rollback_skips_revisions_that_were_rolled_back() {
        let mut history = History::default();
        history.add('a', false, |_| {});
        history.add('b', false, |_| {});
        history.add('a', false, |record| {
            record.action = Action::Rollback;
            record.who = format!("{AUTOMATIC_AUTHOR}node");
        });
        history.add('c', false, |_| {});
        // Skips the second, which was rolled back, and disabled revisions.
        assert_eq!(history.of(), Some(3));
        history.add('d', false, |record| record.enabled = false);
        history.add('e', false, |_| {});
        assert_eq!(history.of(), Some(4));
    }

    #[test]
    fn settings_that_have_worked_are_not_rolled_back_after_a_pause() {
        let mut history = History::default();
        history.add('a', true, |_| {});
        history.add('b', true, |_| {});
        history.add('b', false, |record| record.enabled = false);
        history.add('b', false, |_| {});
        assert_eq!(history.rollback_target(true), None);
    }

    #[test]
    fn rollback_keeps_a_schedule_that_was_set_by_itself() {
        let hourly = |record: &mut Record| record.schedule.interval_ms = Some(3_600_000);
        let mut history = History::default();
        history.add('a', true, |_| {});
        history.add('b', false, |_| {});
        history.add('b', false, |record| {
            record.action = Action::Set;
            hourly(record);
        });
        let target = history.rollback_target(false).expect("a target");
        assert_eq!(target.of, Some(1));
        assert_eq!(target.schedule.interval_ms, Some(3_600_000));
        history.add('a', false, |record| {
            *record = target.by(Action::Rollback, &format!("{AUTOMATIC_AUTHOR}node"), "why");
        });
        assert_eq!(history.rollback_target(true), None);
    }

    #[test]
    fn a_late_rollback_never_restores_old_destructive_rules() {
        let mut history = History::default();
        for (days, good) in [(1, true), (30, false)] {
            history.add('a', good, |record| {
                record.grants.push("commands.trim-stream".to_owned());
                record.config.insert("days".to_owned(), days.into());
            });
        }
        assert_eq!(history.of(), Some(1));
        history.put(healthy_key("kv", 2), r#"{"idle":true}"#.to_owned());
        assert_eq!(history.of(), None);
    }

    /// Otherwise a second bad revision would stay in place and stop all cleaning.
    #[test]
    fn repeated_failures_each_roll_back_to_the_builtin() {
        let mut history = History::default();
        for bad in ['a', 'b', 'a'] {
            history.add(bad, false, |_| {});
            let back = history.rollback_target(true).expect("what is built in");
            assert!(back.removed && back.module == ModuleRef::Embedded);
            let who = format!("{AUTOMATIC_AUTHOR}node");
            history.add(bad, false, |record| {
                *record = back.by(Action::Rollback, &who, "why");
            });
        }
    }

    #[test]
    fn rollback_never_restores_revoked_rights() {
        let may = |record: &mut Record| record.grants.push(DELETE.to_owned());
        let prefix = |record: &mut Record| record.kv_prefixes.push("app/".to_owned());
        let revoke = |record: &mut Record| record.action = Action::Revoke;
        for more in [&may as &dyn Fn(&mut Record), &prefix] {
            let mut history = History::default();
            history.add('a', true, |_| {});
            history.add('b', true, more);
            history.add('c', false, |_| {});
            assert_eq!(history.of(), Some(2), "another module may want less");
            history.add('b', false, more);
            history.add('b', false, revoke);
            history.add('d', false, |_| {});
            assert_eq!(history.of(), Some(1), "all others could do more");
            history.add('e', false, more);
            assert_eq!(history.of(), Some(5), "the second's module may run again");
        }
        // The built-in module does not get a revoked grant back either.
        let mut history = History::default();
        history.add('a', false, may);
        history.add('a', false, revoke);
        assert_eq!(history.rollback_target(true), None);
        let mut history = History::default();
        history.add('a', false, |record| record.action = Action::Revoke);
        history.add('b', false, |_| {});
        history.add('b', false, |record| record.enabled = false);
        history.add('c', false, |_| {});
        assert_eq!(
            history.rollback_target(true).and_then(|record| record.of),
            Some(2)
        );
        let mut history = History::default();
        history.add('a', false, |record| record.action = Action::Revoke);
        assert_eq!(history.rollback_target(true), None);
    }

    #[test]
    fn a_pruned_history_never_rolls_back_to_the_builtin() {
        let mut history = History::default();
        history.add('a', false, |record| record.action = Action::Revoke);
        history.add('b', false, |_| {});
        history.put(
            "aedile/plugin-pruned/kv/0000000002".to_owned(),
            "1".to_owned(),
        );
        assert_eq!(history.rollback_target(true), None);
    }

    #[test]
    fn rollback_stops_at_removals_and_skips_identical_settings() {
        let mut history = History::default();
        history.add('a', true, |_| {});
        history.add('a', false, |record| record.removed = true);
        history.add('b', false, |_| {});
        assert_eq!(history.rollback_target(true), None);
        let mut history = History::default();
        history.add('a', false, |_| {});
        history.add('a', false, |record| record.who = "another".to_owned());
        assert_eq!(history.rollback_target(false), None);
        let back = history.rollback_target(true).expect("what is built in");
        assert!(back.removed && back.module == ModuleRef::Embedded);
    }

    #[test]
    fn rollback_keeps_changes_that_have_had_no_tick() {
        let set = |record: &mut Record| {
            record.action = Action::Set;
            record.config.insert("days".to_owned(), 30.into());
        };
        let mut history = History::default();
        history.add('a', true, |_| {});
        history.add('b', false, |record| record.canary = 3);
        history.add('a', false, set);
        history.add('b', false, |record| {
            set(record);
            record.canary = 3;
        });
        assert_eq!(history.of(), Some(3), "the canary is withdrawn");
        history.add('b', false, set);
        assert_eq!(history.of(), Some(3), "its promotion is rolled back");
    }

    #[test]
    fn rollback_skips_revisions_that_cannot_run() {
        let mut history = History::default();
        for module in ['a', 'b', 'c'] {
            history.add(module, module != 'c', |_| {});
        }
        let bad = control::latest(&history.state, "kv")
            .expect("a revision")
            .expect("readable");
        let of = |unrunnable| rollback_target(&history.state, "kv", &bad, None, unrunnable)?.of;
        assert_eq!([of(&[]), of(&[2]), of(&[2, 1])], [Some(2), Some(1), None]);
    }

    #[test]
    fn the_builtin_does_not_get_a_revoked_prefix_back() {
        let mut history = History::default();
        history.add('a', false, |record| record.action = Action::Revoke);
        let bad = control::latest(&history.state, "kv")
            .expect("a revision")
            .expect("readable");
        let target = |right: &str| {
            rollback_target(&history.state, "kv", &bad, Some(&[right.to_owned()]), &[])
        };
        assert!(target("state").is_some());
        assert_eq!(target("kv-prefix=sessions/"), None);
    }
}
