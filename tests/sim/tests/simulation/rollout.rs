//! Deploying, swapping, refusing and rolling back revisions.

use aedile_control::{Action, JobReport, JobState, ModuleRef, WantedState, revision_key};
use aedile_tests_sim::script::Sim;
use aedile_tests_support::guests::modules::{Module, noter};

use crate::{cluster, key, secs, sole_cleaner};

fn wanted(plugin: &JobReport) -> Option<&WantedState> {
    plugin.wanted.as_ref().map(|wanted| &wanted.state)
}

/// Why the node refuses the newest revision, if it does.
fn refusal(plugin: &JobReport) -> Option<&str> {
    match wanted(plugin)? {
        WantedState::Refused { reason } => Some(reason),
        _ => None,
    }
}

/// Deploys a version of `noter` that writes `name`, and waits until it has run.
fn run_version(sim: &mut Sim, version: &str, name: &str) -> Module {
    let module = Module::noter("noter", version, name, "1");
    sim.deploy(&module, |_| {});
    sim.wait_for_key(&key("noter", name));
    sim.wait_for_module(&module);
    module
}

#[test]
fn failing_revision_is_rolled_back() {
    let mut sim = cluster();
    let good = run_version(&mut sim, "0.1.0", "good");
    sim.wait_for_key("aedile/plugin-good/noter/0000000001");
    let bad = Module::trapping("noter", "0.2.0");
    let number = sim.deploy(&bad, |_| {});
    let plugins = sim.wait_for_plugin("noter", |plugin| {
        plugin.rolled_back_from.is_some() && plugin.digest == good.digest()
    });
    let from = plugins[0].rolled_back_from.as_ref().expect("a rollback");
    assert_eq!((from.number, from.version.as_str()), (number, "0.2.0"));
    assert_eq!(from.digest, bad.digest());
    assert_eq!(from.by, format!("aedile-{}", sim.leader()));
    assert!(from.why.contains("unreachable"), "{from:?}");
    let newest = sim.newest("noter").expect("a revision");
    assert_eq!(newest.number, number + 1);
    assert_eq!(newest.record.action, Action::Rollback);
    assert_eq!(newest.record.of, Some(1));
    assert!(newest.record.who.starts_with("aedile@"));
}

#[test]
fn canary_writes_nothing_before_its_promotion() {
    let mut sim = cluster();
    let old = run_version(&mut sim, "0.1.0", "old");
    let (new, new_key) = (
        Module::noter("noter", "0.2.0", "new", "2"),
        key("noter", "new"),
    );
    let number = sim.deploy(&new, |record| record.canary = 5);
    sim.wait_until("the leader shows the canary's difference", |sim| {
        sim.plugin("noter").iter().any(|plugin| {
            let Some(WantedState::Canary { last, .. }) = wanted(plugin) else {
                return false;
            };
            plugin.digest == old.digest()
                && last
                    .as_ref()
                    .is_some_and(|summary| summary.contains(&new_key))
        })
    });
    sim.wait_for_key(&new_key);
    sim.wait_for_module(&new);
    let newest = sim.newest("noter").expect("a revision");
    assert_eq!(newest.number, number + 1);
    assert_eq!(newest.record.action, Action::Promote);
    assert_eq!((newest.record.of, newest.record.canary), (Some(number), 0));
    let why = &newest.record.why;
    assert!(why.contains("5 canary runs, 5 with differences"), "{why}");
    let first_row_with = |key: &str| {
        let field = [&(key.len() as u32).to_le_bytes(), key.as_bytes()].concat();
        let writes =
            |row: &std::sync::Arc<[u8]>| row.windows(field.len()).any(|window| window == field);
        sim.rows().iter().position(writes).expect("such a row")
    };
    assert!(first_row_with(&new_key) > first_row_with(&revision_key("noter", number + 1)));
    let runs = sim.runs();
    let run = |outcome| runs.iter().find(|run| run.outcome == outcome);
    assert!(run("canary").is_some_and(|run| run.summary.contains(&new_key)));
    assert!(run("promoted").is_some_and(|run| run.plugin == "noter"));
}

#[test]
fn failing_canary_never_runs() {
    let mut sim = cluster();
    let good = run_version(&mut sim, "0.1.0", "good");
    let bad = Module::trapping("noter", "0.2.0");
    let number = sim.deploy(&bad, |record| record.canary = 5);
    sim.wait_for_plugin("noter", |plugin| {
        let from = plugin.rolled_back_from.as_ref();
        plugin.digest == good.digest()
            && from
                .is_some_and(|from| from.number == number && from.why.starts_with("canary failed"))
    });
    let runs = sim
        .runs()
        .into_iter()
        .filter(|run| run.digest == bad.digest());
    assert_eq!(
        runs.map(|run| run.outcome).collect::<Vec<_>>(),
        ["canary-failed"]
    );
}

#[test]
fn builtin_plugin_can_be_replaced_and_reset() {
    let mut sim = Sim::start(sole_cleaner());
    let (stream, ids) = sim.commit(4);
    let grants = [
        "state",
        "metrics",
        "storage.delete",
        "commands.clean-destroyed",
    ];
    let embedded = Module {
        name: "cleaner".to_owned(),
        version: "0.1.0".to_owned(),
        bytes: aedile_builtins::CLEANER.into(),
        grants: grants.map(str::to_owned).into(),
    };
    let newer = embedded.variant("newer");
    sim.deploy(&newer, |_| {});
    sim.wait_for_module(&newer);
    sim.destroy(stream, &ids[..2]);
    sim.drain();
    assert_eq!(sim.stored(&ids), ids[2..]);

    sim.deploy(&Module::trapping("cleaner", "9.0.0"), |record| {
        record.spec.grants.clone_from(&newer.grants);
    });
    sim.wait_for_plugin("cleaner", |plugin| {
        plugin.rolled_back_from.is_some() && plugin.digest == newer.digest()
    });

    sim.revise("cleaner", Action::Reset, |record| {
        record.module = ModuleRef::Embedded;
        record.version.clear();
    });
    sim.wait_for_plugin("cleaner", |plugin| plugin.digest == embedded.digest());
    sim.destroy(stream, &ids[2..3]);
    sim.drain();
    assert_eq!(sim.stored(&ids), ids[3..]);
}

#[test]
fn revision_waits_for_its_grants() {
    let mut sim = cluster();
    let modest = run_version(&mut sim, "0.1.0", "modest");
    let import =
        r#"(import "aedile:maintenance/commands@0.1.0" "delete-kv" (func (param i32 i32 i32)))"#;
    let text = format!("{import}\n{}", noter("noter", "greedy", "1"));
    let grants = ["commands.put-kv", "commands.delete-kv"];
    let greedy = Module::of("noter", "0.2.0", &grants, &text);
    let lacks = |plugin: &JobReport, grant: &str| {
        let Some(WantedState::NeedsApproval { missing, command }) = wanted(plugin) else {
            return false;
        };
        missing == &[grant] && *command == format!("aedile plugin grant noter {grant}")
    };
    sim.deploy(&greedy, |record| {
        record.spec.grants.retain(|grant| grant != grants[1])
    });
    sim.wait_for_plugin("noter", |plugin| {
        lacks(plugin, grants[1]) && plugin.digest == modest.digest()
    });

    sim.revise("noter", Action::Grant, |record| {
        record.spec.grants.push(grants[1].to_owned())
    });
    sim.wait_for_key(&key("noter", "greedy"));
    sim.wait_for_module(&greedy);

    // The older version needs this grant too, so it must not come back.
    sim.revise("noter", Action::Revoke, |record| {
        record.spec.grants.retain(|grant| grant != grants[0])
    });
    sim.wait_for_plugin("noter", |plugin| {
        lacks(plugin, grants[0]) && plugin.state == JobState::Absent
    });
}

#[test]
fn invalid_module_is_refused_and_the_old_one_keeps_running() {
    let mut sim = cluster();
    let good = run_version(&mut sim, "0.1.0", "good");
    let guest = |text: &str| Module::of("noter", "2.0.0", &[], text).bytes;
    for (bytes, reason) in [
        (
            guest(include_str!("../../../support/guests/wasi_keyvalue.wat")),
            "wasi:keyvalue",
        ),
        (
            guest(include_str!("../../../support/guests/wrong_version.wat")),
            "this host supports",
        ),
        (
            guest(include_str!("../../../support/guests/preview1.wat")),
            "preview 1",
        ),
        (
            Module::noter("other", "0.1.0", "x", "1").bytes,
            "its manifest names it `other`",
        ),
        (b"MZ".as_slice().into(), "not a Wasm module"),
    ] {
        let bad = Module {
            version: "2.0.0".to_owned(),
            bytes,
            ..good.clone()
        };
        let number = sim.deploy(&bad, |_| {});
        let refused = sim.wait_for_plugin("noter", |plugin| {
            let newest = plugin.wanted.as_ref();
            refusal(plugin).is_some()
                && newest
                    .is_some_and(|wanted| wanted.number == number && wanted.digest == bad.digest())
        });
        for plugin in refused {
            assert_eq!((&plugin.digest, plugin.revision), (&good.digest(), Some(1)));
            assert!(
                refusal(&plugin).is_some_and(|text| text.contains(reason)),
                "{plugin:?}"
            );
        }
    }
}

#[test]
fn invalid_module_does_not_delay_other_plugins() {
    let mut sim = cluster();
    let bad = Module {
        bytes: b"this is no module".as_slice().into(),
        ..Module::trapping("bad", "0.1.0")
    };
    sim.deploy(&bad, |_| {});
    run_version(&mut sim, "0.1.0", "good");
    sim.wait_for_plugin("bad", |plugin| {
        refusal(plugin).is_some() && plugin.state == JobState::Absent
    });
}

#[test]
fn node_leads_without_a_missing_module_and_loads_it_later() {
    let mut sim = cluster();
    let module = Module::noter("noter", "0.1.0", "key", "1");
    sim.deploy_stored(&module, |_| {});
    (0..3).for_each(|node| sim.boot(node));
    sim.wait_for_plugin("noter", |plugin| {
        plugin.state == JobState::Absent
            && refusal(plugin).is_some_and(|text| text.contains("the storage has no module"))
    });
    sim.leader();
    sim.advance(secs(5));
    sim.upload(&module);
    sim.wait_for_key(&key("noter", "key"));
}

#[test]
fn wapc_rs_50_deploy_replaces_the_running_version() {
    let mut sim = cluster();
    run_version(&mut sim, "0.1.0", "first");
    assert!(
        sim.plugin("noter")
            .iter()
            .all(|plugin| plugin.revision == Some(1))
    );
    sim.deploy(&Module::noter("noter", "0.2.0", "second", "1"), |_| {});
    run_version(&mut sim, "0.3.0", "third");

    let (fourth, leader) = (Module::noter("noter", "0.4.0", "fourth", "1"), sim.leader());
    sim.deploy(&fourth, |_| {});
    sim.boot(leader);
    sim.wait_for_key(&key("noter", "fourth"));
    sim.wait_for_module(&fourth);

    sim.revise("noter", Action::Disable, |record| {
        record.spec.enabled = false
    });
    sim.wait_for_plugin("noter", |plugin| plugin.state == JobState::Disabled);
    sim.revise("noter", Action::Enable, |record| record.spec.enabled = true);
    sim.wait_for_plugin("noter", |plugin| plugin.state != JobState::Disabled);
    sim.revise("noter", Action::Remove, |record| record.removed = true);
    sim.wait_until("no node has it", |sim| sim.plugin("noter").is_empty());
    assert!(sim.has_key(&key("noter", "fourth")));
}

#[test]
fn istio_32002_damaged_module_is_refused_until_it_is_uploaded_again() {
    let mut sim = cluster();
    let good = run_version(&mut sim, "0.1.0", "good");
    let next = Module::noter("noter", "0.2.0", "next", "1");
    sim.upload(&next);
    let stored = format!("{}{}", aedile_storage::MODULE_PREFIX, next.digest());
    sim.alter(&stored, |bytes| bytes[100] ^= 1);
    sim.deploy_stored(&next, |_| {});
    for plugin in sim.wait_for_plugin("noter", |plugin| refusal(plugin).is_some()) {
        assert_eq!(plugin.digest, good.digest());
        let reason = refusal(&plugin).expect("a reason");
        assert!(reason.contains("was damaged or replaced"), "{reason}");
        assert!(reason.contains("deploy the same file again"), "{reason}");
    }
    let other = Module::noter("other", "0.1.0", "other", "1");
    sim.deploy(&other, |_| {});
    sim.wait_for_module(&other);

    sim.upload(&next);
    sim.wait_for_key(&key("noter", "next"));
    sim.wait_for_module(&next);
}

#[test]
fn a_failed_canary_is_rolled_back_after_a_removal_or_a_disable() {
    let broken = Module::trapping("cleaner", "9.0.0");
    for action in [Action::Remove, Action::Disable] {
        let mut sim = Sim::start(sole_cleaner());
        sim.deploy(&broken, |record| {
            record.module = ModuleRef::Embedded;
            record.spec.grants = Vec::new();
            record.spec.enabled = false;
        });
        sim.revise("cleaner", action, |record| {
            record.removed = action == Action::Remove;
            record.spec.fenced = true;
        });
        let canary = sim.deploy(&broken, |record| record.canary = 3);
        sim.wait_until("the canary is rolled back", |sim| {
            sim.newest("cleaner")
                .is_some_and(|revision| revision.number > canary)
        });
        let restored = sim.newest("cleaner").expect("a revision").record;
        assert!(
            restored.spec.enabled && restored.module.digest().is_none(),
            "{action}"
        );
    }
}
