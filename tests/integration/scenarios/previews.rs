//! The preview of a new configuration. `e2e/jobs_file/previews.rs` tests the question.

use aedile_state::Dialect::Base;
use aedile_tests_sim::world::Server;
use aedile_tests_support::guests::modules::Module;
use aedile_tests_support::picomq::assert_contains;
use serde_json::Value;

use crate::cluster::{Cluster, secs};

const EFFECT: &str = "http.send";
/// The bytes of a configuration that version 1 refuses, such as `{"a":22}`.
const REFUSED_BYTES: usize = 8;
/// Reconfigures a built-in plugin whose tick lists the store.
const SET_ORPHANS: &str = r#"plugin set orphans --plugin-config {"objects-per-tick":1}"#;

/// Its summary is `start` and its configuration, unless `rest` ends the tick.
fn job_with(start: &str, grants: &[&str], refused: usize, rest: &str) -> Module {
    let (length, end) = (start.len(), 4096 + start.len());
    let source = format!(
        r#"(import "aedile:maintenance/job@0.1.0" "config" (func $config (param i32)))
(memory (export "memory") 4)
(data (i32.const 4096) "{start}")
(func (export "aedile:maintenance/maintenance@0.1.0#validate-config") (param i32 i32) (result i32)
    (i32.store8 (i32.const 1536) (i32.eq (local.get 1) (i32.const {refused})))
    (i32.const 1536))
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32)
    {rest}
    (call $config (i32.const 2080))
    (memory.copy (i32.const {end}) (i32.load (i32.const 2080)) (i32.load (i32.const 2084)))
    (i32.store (i32.const 1032) (i32.const 4096))
    (i32.store (i32.const 1036) (i32.add (i32.load (i32.const 2084)) (i32.const {length})))
    (i32.const 1024))"#
    );
    Module::of("job", "1.0.0", grants, &source)
}

fn job(start: &str) -> Module {
    job_with(start, &[EFFECT], 0, "")
}

fn deploy(cluster: &mut Cluster, module: &Module, value: u32, flags: &str) -> Value {
    let file = cluster.module(module);
    let line = format!(r#"plugin deploy {file} --plugin-config {{"a":{value}}} {flags}"#);
    cluster.json(0, &line)
}

/// A cluster in which `live` has effects, and the configuration `{"a":1}`.
fn cluster_with(live: &Module) -> Cluster {
    let mut cluster = Cluster::new(Base, 1);
    deploy(&mut cluster, live, 1, &format!("--grant {EFFECT} --force"));
    cluster
}

fn set(value: u32) -> String {
    format!(r#"plugin set job --plugin-config {{"a":{value}}}"#)
}

fn summary(report: &Value) -> Option<&str> {
    report["preflight"]["summary"].as_str()
}

#[test]
fn only_a_new_configuration_with_effects_is_previewed() {
    let mut cluster = Cluster::new(Base, 1);
    let harmless = job_with("v1", &[], 0, "");
    assert_eq!(summary(&deploy(&mut cluster, &harmless, 1, "")), None);
    assert_eq!(summary(&cluster.json(0, &set(2))), None);
    cluster.aedile(0, &format!("plugin grant job {EFFECT}"));
    assert_eq!(summary(&cluster.json(0, &set(3))), Some(r#"v1{"a":3}"#));
    assert_eq!(summary(&deploy(&mut cluster, &job("v2"), 3, "")), None);
}

#[test]
fn set_previews_the_live_version_unless_only_the_candidate_changes() {
    let mut cluster = cluster_with(&job_with("v1", &[EFFECT], REFUSED_BYTES, ""));
    deploy(&mut cluster, &job("v2"), 1, "--canary 9");
    assert_eq!(summary(&cluster.json(0, &set(2))), Some(r#"v1{"a":2}"#));
    assert_eq!(summary(&cluster.json(0, &set(22))), Some(r#"v2{"a":22}"#));
}

#[test]
fn a_grant_previews_the_candidate_that_it_makes_live() {
    let mut cluster = cluster_with(&job("v1"));
    let waiting = job_with("v2", &[EFFECT, "bucket.get"], 0, "");
    deploy(&mut cluster, &waiting, 2, "");
    assert_eq!(
        summary(&cluster.json(0, "plugin grant job run.input")),
        None
    );
    let approved = cluster.json(0, "plugin grant job bucket.get");
    assert_eq!(summary(&approved), Some(r#"v2{"a":2}"#));
}

#[test]
fn a_removal_previews_the_built_in_plugin_that_runs_afterwards() {
    let mut cluster = Cluster::new(Base, 1);
    for is_enabled in [true, false] {
        cluster.aedile(0, SET_ORPHANS);
        let reset = cluster.json(0, "plugin reset orphans");
        assert_eq!(summary(&reset), None);
        cluster.write(
            "nodes.toml",
            format!("[plugins.orphans]\nenabled = {is_enabled}"),
        );
        let removal = cluster.json(0, "plugin remove orphans --config DIR/nodes.toml");
        assert_eq!(summary(&removal).is_some(), is_enabled, "{removal}");
    }
}

#[test]
fn a_long_summary_is_shown_whole() {
    let clauses = String::from_iter((0..300).map(|number| format!("clause {number}; ")));
    let module = job(&clauses);
    let mut cluster = cluster_with(&module);
    let file = cluster.module(&module);
    cluster.write("job.wasm", &module.bytes);
    let entry = "[[job]]\nname = 'job'\nmodule = 'job.wasm'\nconfig.a = 4";
    cluster.write("jobs.toml", entry);
    for (line, value) in [
        (set(2), 2),
        ("plugin rollback job".to_owned(), 1),
        (
            format!(r#"plugin deploy {file} --plugin-config {{"a":3}}"#),
            3,
        ),
        ("apply DIR/jobs.toml --yes".to_owned(), 4),
        ("plan".to_owned(), 4),
    ] {
        let whole = format!(r#"{clauses}{{"a":{value}}}"#);
        assert_contains(&cluster.aedile(0, &line), &whole);
    }
}

#[test]
fn a_trap_does_not_stop_set() {
    let mut cluster = cluster_with(&job_with("v1", &[EFFECT], 0, "(unreachable)"));
    let report = cluster.json(0, &set(2));
    assert_eq!(report["revision"], 2);
    assert_contains(&report["notes"].to_string(), "unreachable");
    cluster.aedile(6, "plugin rollback job");
}

#[test]
fn a_store_that_hangs_does_not_stop_set() {
    let mut cluster = Cluster::new(Base, 1);
    let operator = cluster.operator();
    cluster.set_latency(operator, Server::Bucket, secs(3600));
    let started = cluster.now().0;
    let report = cluster.json(0, SET_ORPHANS);
    // The admin API ends a task after two minutes.
    assert!(cluster.now().0 - started < 120_000);
    assert_contains(&report["notes"].to_string(), "has no preview");
    assert_eq!(report["revision"], 1);
}
