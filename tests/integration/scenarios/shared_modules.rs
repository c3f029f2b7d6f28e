//! Instances share one module, and each is still checked by itself.

use aedile_control::{Action, ModuleRef, Record, StoredModule, WantedState};
use aedile_state::Dialect::Base;
use aedile_storage::MODULE_PREFIX;
use aedile_tests_support::guests::modules::Module;
use aedile_tests_support::signer::Signer;

use crate::cluster::{Cluster, Process, secs};

const INSTANCES: usize = 12;

fn job() -> Module {
    Module::noter("job", "1.0.0", "ran", "1")
}

/// Writes a revision that no command has checked.
fn add(cluster: &mut Cluster, name: &str, change: impl FnOnce(&mut Record)) {
    let named = Module {
        name: name.to_owned(),
        ..job()
    };
    cluster.deploy_stored(&named, |record| {
        record.spec.schedule.on_demand = true;
        change(record);
    });
}

fn stored(record: &mut Record) -> &mut StoredModule {
    match &mut record.module {
        ModuleRef::Stored(stored) => stored,
        ModuleRef::Embedded => panic!("the module is deployed"),
    }
}

fn with_instances(count: usize) -> Cluster {
    let mut cluster = Cluster::new(Base, 4);
    cluster.upload(&job());
    for number in 0..count {
        add(&mut cluster, &format!("job.{number}"), |_| {});
    }
    cluster
}

fn await_state(
    cluster: &mut Cluster,
    node: &Process,
    name: &str,
    is_expected: fn(&WantedState) -> bool,
) {
    cluster.plugin_on(node, name, |plugin| {
        plugin
            .wanted
            .as_ref()
            .is_some_and(|wanted| is_expected(&wanted.state))
    });
}

fn is_running(state: &WantedState) -> bool {
    *state == WantedState::Running
}

fn is_refused(state: &WantedState) -> bool {
    matches!(state, WantedState::Refused { .. })
}

fn await_instances(cluster: &mut Cluster, node: &Process) {
    for number in 0..INSTANCES {
        await_state(cluster, node, &format!("job.{number}"), is_running);
    }
}

#[test]
fn a_node_fetches_a_module_once_for_present_and_later_instances() {
    let mut cluster = with_instances(INSTANCES);
    let node = cluster.leading("a", "");
    await_instances(&mut cluster, &node);
    add(&mut cluster, "job.later", |_| {});
    await_state(&mut cluster, &node, "job.later", is_running);
    assert_eq!(cluster.module_reads(), 1);
}

#[test]
fn a_command_fetches_a_module_once() {
    for (line, reads) in [
        ("run --until-idle", 1),
        ("plan", 1),
        ("check", 1),
        ("backup now", 0),
    ] {
        let mut cluster = with_instances(INSTANCES);
        cluster.aedile(0, line);
        assert_eq!(cluster.module_reads(), reads, "{line}");
    }
}

#[test]
fn a_module_is_held_until_its_last_user_is_removed() {
    let mut cluster = with_instances(0);
    add(&mut cluster, "job.0", |record| record.canary = 3);
    let node = cluster.leading("a", "");
    cluster.revise("job.0", Action::Promote, |record| record.canary = 0);
    await_state(&mut cluster, &node, "job.0", is_running);
    assert_eq!(cluster.module_reads(), 1);
    cluster.aedile(0, "plugin remove job.0 --wait");
    cluster.advance(secs(2));
    add(&mut cluster, "job.1", |_| {});
    await_state(&mut cluster, &node, "job.1", is_running);
    assert_eq!(cluster.module_reads(), 2);
}

#[test]
fn a_failed_fetch_is_retried_once_for_all() {
    let mut cluster = with_instances(INSTANCES);
    let key = format!("{MODULE_PREFIX}{}", job().digest());
    let flip = |cluster: &mut Cluster| cluster.alter(&key, |bytes| bytes[100] ^= 1);
    flip(&mut cluster);
    let node = cluster.leading("a", "");
    cluster.advance(secs(17));
    // The first attempt, and retries after up to 1, 3, 7 and 15 seconds.
    assert_eq!(cluster.module_reads(), 5);
    flip(&mut cluster);
    await_instances(&mut cluster, &node);
    assert_eq!(cluster.module_reads(), 6);
}

#[test]
fn a_loaded_module_does_not_vouch_for_another_name_size_or_grant() {
    let mut cluster = with_instances(1);
    let node = cluster.leading("a", "");
    add(&mut cluster, "other", |_| {});
    add(&mut cluster, "job.size", |record| stored(record).size += 1);
    add(&mut cluster, "job.grant", |record| {
        record.spec.grants.clear()
    });
    await_state(&mut cluster, &node, "other", is_refused);
    await_state(&mut cluster, &node, "job.size", is_refused);
    await_state(&mut cluster, &node, "job.grant", |state| {
        matches!(state, WantedState::NeedsApproval { .. })
    });
    await_state(&mut cluster, &node, "job.0", is_running);
}

#[test]
#[ignore = "needs minisign"]
fn each_instance_needs_its_own_valid_signature() {
    let (mut cluster, signer) = (with_instances(1), Signer::new());
    let sign = |bytes: &[u8]| {
        let signature = signer.sign(bytes, "a test");
        |record: &mut Record| stored(record).signature = Some(signature)
    };
    add(&mut cluster, "job.signed", sign(&job().bytes));
    add(&mut cluster, "job.wrong", sign(b"another module"));
    let flags = format!("--require-signature --trusted-keys {}", signer.public_key());
    let node = cluster.leading("a", &flags);
    await_state(&mut cluster, &node, "job.signed", is_running);
    assert_eq!(cluster.module_reads(), 1);
    add(&mut cluster, "job.later", sign(b"a third module"));
    for name in ["job.0", "job.wrong", "job.later"] {
        await_state(&mut cluster, &node, name, is_refused);
    }
}
