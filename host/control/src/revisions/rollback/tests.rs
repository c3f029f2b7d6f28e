use aedile_state::Command;

use super::*;
use crate::revisions::probation::healthy_key;
use crate::{StoredModule, revision_key};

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
        let bad = crate::latest(&self.state, "kv")?.ok()?;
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
    history.add('d', false, |record| record.spec.enabled = false);
    history.add('e', false, |_| {});
    assert_eq!(history.of(), Some(4));
}

#[test]
fn settings_that_have_worked_are_not_rolled_back_after_a_pause() {
    let mut history = History::default();
    history.add('a', true, |_| {});
    history.add('b', true, |_| {});
    history.add('b', false, |record| record.spec.enabled = false);
    history.add('b', false, |_| {});
    assert_eq!(history.rollback_target(true), None);
}

#[test]
fn rollback_keeps_a_schedule_that_was_set_by_itself() {
    let hourly = |record: &mut Record| record.spec.schedule.interval_ms = Some(3_600_000);
    let mut history = History::default();
    history.add('a', true, |_| {});
    history.add('b', false, |_| {});
    history.add('b', false, |record| {
        record.action = Action::Set;
        hourly(record);
    });
    let target = history.rollback_target(false).expect("a target");
    assert_eq!(target.of, Some(1));
    assert_eq!(target.spec.schedule.interval_ms, Some(3_600_000));
    history.add('a', false, |record| {
        *record = target.by(Action::Rollback, &format!("{AUTOMATIC_AUTHOR}node"), "why");
    });
    assert_eq!(history.rollback_target(true), None);
}

#[test]
fn only_an_operator_reconfigures_a_plugin_with_effects() {
    for (grant, days, is_withheld) in [
        ("commands.trim-stream", 30, true),
        ("commands.delete-kv", 30, true),
        ("bucket.delete", 30, true),
        ("records.append:/orders", 30, true),
        ("http.send", 30, true),
        ("http.send", 1, false),
        ("commands.put-kv", 30, false),
    ] {
        for holder in ['a', 'b'] {
            let mut history = History::default();
            for (module, days) in [('a', 1), ('b', days)] {
                history.add(module, module == 'a', |record| {
                    record
                        .spec
                        .grants
                        .extend((module == holder).then(|| grant.to_owned()));
                    record.spec.config.insert("days".to_owned(), days.into());
                });
            }
            let advice = withheld_rollback(&history.state, "kv");
            let names_command = advice.map(|text| text.contains("plugin rollback kv --to 1"));
            assert_eq!(
                names_command,
                is_withheld.then_some(true),
                "{grant}, {days}"
            );
        }
    }
}

#[test]
fn the_builtin_is_compared_by_its_local_configuration() {
    let keep = |days: u32, record: &mut Record| {
        record.spec.grants.push("commands.delete-kv".to_owned());
        record.spec.config.insert("days".to_owned(), days.into());
    };
    let mut local = Record::new(Action::Reset, ModuleRef::Embedded, String::new());
    keep(7, &mut local);
    for (days, canary, is_withheld) in [(7, 0, false), (90, 0, true), (90, 3, false)] {
        let mut history = History::default();
        history.add('a', false, |record| {
            keep(days, record);
            record.canary = canary;
        });
        let target = history.rollback_target(true).expect("what is built in");
        let advice = manual_rollback(&history.state, "kv", &target, Some(&local));
        assert_eq!(advice.is_some(), is_withheld, "{days}, {canary}");
    }
}

#[test]
fn a_withdrawal_neither_starts_nor_ends_a_probation() {
    for has_worked in [false, true] {
        let mut history = History::default();
        history.add('a', true, |_| {});
        history.add('b', has_worked, |_| {});
        for (live, who) in [(2, "operator"), (4, "aedile@node"), (6, "operator")] {
            history.add('c', false, |record| record.canary = 3);
            history.add('b', false, |record| {
                record.action = Action::Rollback;
                (record.of, record.who) = (Some(live), who.to_owned());
            });
            assert_eq!(is_on_probation(&history.state, "kv", live + 2), !has_worked);
            assert_eq!(history.of(), (!has_worked).then_some(1));
            let prune = crate::Prune::plan(&history.state, "kv", 1.try_into().ok(), None);
            assert_eq!(prune.expect("a plan").first, 1 + u64::from(has_worked));
        }
    }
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
    let may = |record: &mut Record| record.spec.grants.push(DELETE.to_owned());
    let prefix = |record: &mut Record| record.spec.kv_prefixes.push("app/".to_owned());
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
    history.add('b', false, |record| record.spec.enabled = false);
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
        record.spec.config.insert("days".to_owned(), 30.into());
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
    let bad = crate::latest(&history.state, "kv")
        .expect("a revision")
        .expect("readable");
    let of = |unrunnable| rollback_target(&history.state, "kv", &bad, None, unrunnable)?.of;
    assert_eq!([of(&[]), of(&[2]), of(&[2, 1])], [Some(2), Some(1), None]);
}

#[test]
fn the_builtin_does_not_get_a_revoked_prefix_back() {
    let mut history = History::default();
    history.add('a', false, |record| record.action = Action::Revoke);
    let bad = crate::latest(&history.state, "kv")
        .expect("a revision")
        .expect("readable");
    let target =
        |right: &str| rollback_target(&history.state, "kv", &bad, Some(&[right.to_owned()]), &[]);
    assert!(target("state").is_some());
    assert_eq!(target("kv-prefix=sessions/"), None);
}
