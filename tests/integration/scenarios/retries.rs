//! A run is repeated under its id.

use aedile_state::Dialect::Base;
use aedile_tests_support::guests::modules::Module;
use aedile_tests_support::picomq::assert_contains;

use crate::cluster::Cluster;

fn deploy(cluster: &mut Cluster, module: &Module, flags: &str) {
    let file = cluster.module(module);
    cluster.aedile(0, &format!("plugin deploy {file} {flags}"));
}

fn deploy_sound(cluster: &mut Cluster, flags: &str) {
    let module = Module::noter("job", "2.0.0", "ran", "2");
    deploy(
        cluster,
        &module,
        &format!("--grant commands.put-kv {flags}"),
    );
}

#[test]
fn a_retry_keeps_its_run_id() {
    let mut cluster = Cluster::new(Base, 4);
    let node = cluster.leading("anna", "");
    deploy(
        &mut cluster,
        &Module::trapping("job", "1.0.0"),
        "--on-demand --force --wait",
    );
    let failed = cluster.json(6, "plugin run job --wait")["request"].take();
    cluster.terminate(&node);
    deploy_sound(&mut cluster, "");

    let retry = format!("runs retry {}", failed["id"].as_str().unwrap());
    let queued = cluster.json(0, &retry);
    for warning in ["transaction key", "has changed"] {
        assert_contains(&queued["notes"].to_string(), warning);
    }
    let state = cluster.state();
    assert_eq!(state.kv_scan("aedile/plugin/job/run/", None).count(), 0);

    cluster.leading("anna", "");
    let ended = cluster.json(0, &format!("{retry} --wait"))["request"].take();
    assert_eq!(ended["id"], queued["request"]["id"]);
    assert_eq!(ended["state"], "succeeded");
    assert!(failed["run_id"].is_string() && ended["run_id"] == failed["run_id"]);
}

#[test]
fn only_a_failed_run_can_be_retried() {
    let mut cluster = Cluster::new(Base, 4);
    let node = cluster.leading("anna", "");
    deploy_sound(&mut cluster, "--on-demand --wait");
    let succeeded = cluster.json(0, "plugin run job --wait")["request"]["id"].take();
    cluster.terminate(&node);
    let waiting = cluster.json(0, "plugin run job")["request"]["id"].take();
    let rows = cluster.last_row();
    let known = [&succeeded, &waiting].map(|id| id.as_str().unwrap());
    for run in known
        .into_iter()
        .chain(["999999", "job-0123456789abcdef", "nonsense"])
    {
        cluster.aedile(2, &format!("runs retry {run}"));
    }
    assert_eq!(cluster.last_row(), rows);
}
