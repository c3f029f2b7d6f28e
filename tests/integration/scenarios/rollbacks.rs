//! Rollbacks, their preflight, and the probation of new revisions.

use aedile_control::{JobState, Role};
use aedile_state::Dialect::Base;
use aedile_storage::MODULE_PREFIX;
use aedile_tests_sim::world::Server;
use aedile_tests_support::guests::modules::{Module, noter};
use aedile_tests_support::picomq::assert_contains;

use crate::cluster::{Cluster, key, secs};

const WRITE: &str = "(call $put (i32.const 768) (i32.const 1) (i32.const 2048))";
const TRAP: &str = "(unreachable)";

/// The source of `job`. It runs `flagged` if its key `flag` exists, and else `otherwise`.
fn source(version: &str, otherwise: &str, flagged: &str) -> String {
    let tick = format!(
        "(call $get (i32.const 256) (i32.const 18) (i32.const 3072))
         (if (i32.load8_u (i32.const 3072)) (then {flagged}) (else {otherwise}))"
    );
    format!(
        r#"(import "aedile:maintenance/state@0.1.0" "kv-get" (func $get (param i32 i32 i32)))
{}
(data (i32.const 256) "aedile/kv/job/flag")"#,
        noter("job", "ran", version).replace(WRITE, &tick)
    )
}

fn job(version: &str, otherwise: &str, flagged: &str) -> Module {
    let text = source(version, otherwise, flagged);
    Module::of("job", version, &["state", "commands.put-kv"], &text)
}

/// Deploys a module, and waits for its first successful tick.
#[track_caller]
pub(crate) fn deploy(cluster: &mut Cluster, module: &Module) {
    let file = cluster.module(module);
    let line = format!("plugin deploy {file} --grant commands.put-kv --every 1s --wait 20s");
    assert_eq!(cluster.json(0, &line)["verdict"]["state"], "accepted");
}

/// Asserts that no version writes for a while.
#[track_caller]
pub(crate) fn assert_silent(cluster: &mut Cluster) {
    cluster.put(&key("job", "ran"), "nobody");
    cluster.advance(secs(40));
    assert_eq!(cluster.get(&key("job", "ran")).unwrap(), "nobody");
}

#[test]
fn failing_rollback_is_refused_and_a_forced_one_is_final() {
    let mut cluster = Cluster::new(Base, 4);
    let [a, ..] = cluster.three_nodes();
    deploy(&mut cluster, &job("1.0.0", WRITE, TRAP));
    deploy(&mut cluster, &job("2.0.0", WRITE, WRITE));
    let preview = cluster.json(0, "plugin rollback job --dry-run");
    assert_eq!(preview["first_tick"]["totals"]["commands"], 1);
    cluster.put(&key("job", "flag"), "");
    let refusal = cluster.aedile(6, "plugin rollback job");
    assert_contains(&refusal, "--force");
    assert_contains(&refusal, "unreachable");
    assert_eq!(cluster.newest("job").unwrap().number, 2);

    let forced = cluster.json(6, "plugin rollback job --force --wait 20s");
    assert_eq!(forced["verdict"]["state"], "failing");
    assert_silent(&mut cluster);
    // A later revision that fails goes back to the rollback, and no further.
    cluster.aedile(0, "plugin set job --limit commands=7");
    cluster.crash(a.machine);
    assert_silent(&mut cluster);
    let newest = cluster.newest("job").unwrap();
    assert_eq!((newest.number, newest.record.of), (5, Some(3)));
}

#[test]
fn withdrawn_version_does_not_stand_in_for_a_module_that_cannot_load() {
    let mut cluster = Cluster::new(Base, 4);
    let a = cluster.leading("a", "");
    let first = job("1.0.0", WRITE, WRITE);
    deploy(&mut cluster, &first);
    deploy(&mut cluster, &job("2.0.0", WRITE, WRITE));
    cluster.alter(&format!("{MODULE_PREFIX}{}", first.digest()), |bytes| {
        bytes[100] ^= 1
    });
    assert_contains(&cluster.aedile(5, "plugin rollback job"), "--force");
    cluster.set_latency(a.machine, Server::Bucket, secs(4));
    cluster.aedile(0, "plugin rollback job --force");
    assert_silent(&mut cluster);
    cluster.crash(a.machine);
    cluster.leading("b", "");
    assert_silent(&mut cluster);
    cluster.upload(&first);
    cluster.wait_for_value(&key("job", "ran"), "1.0.0");
}

#[test]
fn default_target_is_the_previous_change_and_never_a_withdrawn_one() {
    let mut cluster = Cluster::new(Base, 4);
    for version in ["1.0.0", "2.0.0"] {
        cluster.deploy(&job(version, WRITE, WRITE), |_| {});
    }
    cluster.variables.remove("AEDILE_STORAGE");
    assert_contains(
        &cluster.aedile(0, "plugin rollback job"),
        "no preflight was run",
    );
    cluster.aedile(0, "plugin set job --every 2s");
    assert_eq!(cluster.json(0, "plugin rollback job")["record"]["of"], 3);
    cluster.aedile(0, "plugin disable job");
    assert_contains(
        &cluster.aedile(2, "plugin rollback job"),
        "no different revision",
    );
}

#[test]
fn idle_ticks_do_not_end_probation_even_across_leaders() {
    let mut cluster = Cluster::new(Base, 4);
    let a = cluster.leading("a", "");
    let b = cluster.node("b", "");
    deploy(&mut cluster, &job("1.0.0", "", WRITE));
    deploy(&mut cluster, &job("2.0.0", "", TRAP));
    // This interval is long enough for idle runs to be recorded.
    cluster.aedile(0, "plugin set job --every 70s --wait 20s");
    cluster.crash(a.machine);
    cluster.wait_for_role(&b, Role::Holder);
    cluster.advance(secs(5));
    assert_eq!(cluster.json(0, "plugin show job")["on_probation"], true);
    cluster.put(&key("job", "flag"), "");
    cluster.wait_for_value(&key("job", "ran"), "1.0.0");
    cluster.advance(secs(5));
    assert_eq!(cluster.json(0, "plugin show job")["on_probation"], false);
    let schedule = cluster.newest("job").unwrap().record.spec.schedule;
    assert_eq!(schedule.interval_ms, Some(70_000));
}

#[test]
fn revision_that_has_completed_work_is_kept() {
    let mut cluster = Cluster::new(Base, 4);
    let node = cluster.leading("a", "");
    deploy(&mut cluster, &job("1.0.0", WRITE, WRITE));
    deploy(&mut cluster, &job("2.0.0", WRITE, TRAP));
    cluster.put(&key("job", "flag"), "");
    cluster.plugin_on(&node, "job", |plugin| plugin.state == JobState::Quarantined);
    assert_eq!(cluster.newest("job").unwrap().number, 2);
}

#[test]
fn live_version_resumes_beside_a_canary_after_a_pause() {
    for order in [[0, 1], [1, 0]] {
        let mut cluster = Cluster::new(Base, 4);
        cluster.leading("a", "");
        deploy(&mut cluster, &job("1.0.0", WRITE, WRITE));
        let file = cluster.module(&job("2.0.0", WRITE, WRITE));
        let changes = ["disable job", &format!("deploy {file} --canary 10000")];
        for index in order {
            cluster.aedile(0, &format!("plugin {} --wait 3s", changes[index]));
        }
        assert_silent(&mut cluster);
        cluster.aedile(0, "plugin enable job");
        cluster.wait_for_value(&key("job", "ran"), "1.0.0");
        let runs = cluster.runs();
        assert!(
            runs.iter()
                .all(|run| run.version != "2.0.0" || run.outcome == "canary")
        );
    }
}

#[test]
fn removal_returns_a_disabled_builtin_to_its_configuration() {
    let mut cluster = Cluster::new(Base, 4);
    let node = cluster.leading("a", "");
    cluster.aedile(0, "plugin disable expiry --wait");
    cluster.aedile(0, "plugin remove expiry --wait");
    cluster.plugin_on(&node, "expiry", |plugin| plugin.state == JobState::Waiting);
}

#[test]
fn default_target_is_never_a_revision_that_awaited_approval() {
    let mut cluster = Cluster::new(Base, 4);
    let file = cluster.module(&job("1.0.0", WRITE, WRITE));
    cluster.aedile(0, &format!("plugin deploy {file}"));
    cluster.aedile(0, "plugin grant job commands.put-kv");
    assert_contains(&cluster.aedile(2, "plugin rollback job"), "never ran");
    assert_eq!(cluster.newest("job").unwrap().number, 2);
}
