//! Commands and every node's API give one account of each job's health, also after restarts.

use aedile_admin::Api;
use aedile_control::Role;
use aedile_state::Dialect::Base;
use aedile_tests_admin::{Contract, TOKEN};
use aedile_tests_support::guests::modules::Module;
use serde_json::{Value, json};

use crate::alerts::serve;
use crate::cluster::{Cluster, Process, secs};

/// The key that tells [`job`] how its service answers, and its values, which differ in length. It is in
/// PicoMQ's catalog, which every instance of the job may read.
pub(crate) const SERVICE: &str = "/service";
const UP: &str = "up";
pub(crate) const DOWN: &str = "down";
pub(crate) const REFUSES_ITEMS: &str = "refuses";

/// An idle job with the summary `closed the books`, unless its service makes it retry or fail its items.
pub(crate) fn job(version: &str) -> Module {
    let source = format!(
        r#"(import "aedile:maintenance/state@0.1.0" "kv-get" (func $get (param i32 i32 i32)))
(memory (export "memory") 4)
(data (i32.const 0) "{SERVICE}")
(data (i32.const 16) "closed the books")
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32)
    (call $get (i32.const 0) (i32.const {}) (i32.const 2048))
    (if (i32.eq (i32.load (i32.const 2056)) (i32.const {}))
        (then (i32.store8 (i32.const 1024) (i32.const 1)) (return (i32.const 1024))))
    (i32.store (i32.const 1032) (i32.const 16))
    (i32.store (i32.const 1036) (i32.const 16))
    (i32.store (i32.const 1048) (i32.eq (i32.load (i32.const 2056)) (i32.const {})))
    (i32.const 1024))"#,
        SERVICE.len(),
        DOWN.len(),
        REFUSES_ITEMS.len(),
    );
    Module::of("job", version, &["state"], &source)
}

fn deploy(cluster: &mut Cluster, code: u8, version: &str, flags: &str) -> Value {
    let module = cluster.module(&job(version));
    cluster.json(code, &format!("plugin deploy {module} {flags}"))
}

fn health(cluster: &mut Cluster) -> Value {
    cluster.json(0, "plugin show job")["health"].take()
}

/// The state, and whether it alerts, this many seconds from now.
fn after(cluster: &mut Cluster, seconds: u64) -> Value {
    cluster.advance(secs(seconds));
    let health = health(cluster);
    json!([health["state"], health["alerting"]])
}

pub(crate) fn get(
    cluster: &mut Cluster,
    (node, api): &(Process, Api),
    status: u16,
    path: &str,
) -> Value {
    let request = http::Request::get(path)
        .header("host", "localhost")
        .header("authorization", format!("Bearer {TOKEN}"));
    let call = api.clone().call(request.body(String::new()).unwrap());
    let response = cluster.within(node.machine, |_| call);
    assert_eq!(response.status(), status, "{}", response.body());
    let kind = response.headers()["content-type"].to_str().unwrap();
    Contract::get().check("GET", path, status, kind, response.body());
    serde_json::from_str(response.body()).unwrap()
}

#[test]
fn the_last_run_outlasts_its_node_even_if_it_was_idle() {
    let mut cluster = Cluster::new(Base, 1);
    let first = cluster.leading("a", "");
    deploy(&mut cluster, 0, "1.0.0", "--every 24h --wait");
    assert_eq!(after(&mut cluster, 1), json!(["ok", false]));
    let before = health(&mut cluster);
    assert_eq!(before["last_attempt"]["summary"], "closed the books");
    cluster.crash(first.machine);
    let second = serve(&mut cluster, "a", "");
    cluster.advance(secs(30));
    let shown = get(&mut cluster, &second, 200, "/api/v1/plugins/job");
    for field in ["state", "last_attempt", "last_success", "recent"] {
        assert_eq!(shown["health"][field], before[field], "{field}");
    }
}

#[test]
fn retries_are_one_failure_across_leaders_and_check_only_warns() {
    let mut cluster = Cluster::new(Base, 1);
    let first = cluster.leading("a", "");
    deploy(&mut cluster, 0, "1.0.0", "--every 5s --wait");
    cluster.put(SERVICE, DOWN);
    let second = serve(&mut cluster, "b", "");
    assert_eq!(after(&mut cluster, 30), json!(["failing", false]));
    let since = health(&mut cluster)["since"].take();
    assert_eq!(
        get(&mut cluster, &second, 200, "/api/v1/jobs")["jobs"][0]["since"],
        since
    );

    cluster.crash(first.machine);
    assert_eq!(after(&mut cluster, 280), json!(["failing", true]));
    assert_eq!(cluster.json(0, "status")["jobs"][0]["since"], since);
    let checked = cluster.json(0, "check");
    let mut findings = checked["items"].as_array().unwrap().iter();
    assert_eq!(
        findings.find(|finding| finding["what"] == "jobs").unwrap()["state"],
        "warn"
    );

    cluster.put(SERVICE, UP);
    assert_eq!(after(&mut cluster, 62), json!(["ok", false]));
}

#[test]
fn a_version_without_a_success_is_not_accepted_by_any_leader() {
    for (service, limits) in [(REFUSES_ITEMS, ""), (DOWN, "--attempts 1")] {
        let mut cluster = Cluster::new(Base, 1);
        cluster.put(SERVICE, service);
        for name in ["a", "b"] {
            let node = cluster.leading(name, "");
            cluster.advance(secs(3));
            let report = deploy(
                &mut cluster,
                6,
                "1.0.0",
                &format!("--every 24h {limits} --force --wait 10s"),
            );
            assert_eq!(report["verdict"]["state"], "failing", "{service} on {name}");
            assert_eq!(after(&mut cluster, 0), json!(["failing", true]));
            cluster.terminate(&node);
        }
    }
}

#[test]
fn a_job_is_late_whatever_keeps_it_from_starting() {
    let mut cluster = Cluster::new(Base, 1);
    deploy(&mut cluster, 0, "1.0.0", "--every 10s");
    assert_eq!(after(&mut cluster, 100), json!(["new", false]));
    assert_eq!(after(&mut cluster, 30), json!(["late", true]));
    let node = cluster.leading("a", "");
    for (cause, expected, remedy) in [
        ("lease freeze", json!(["late", true]), "lease unfreeze"),
        (
            "plugin revoke job state",
            json!(["late", true]),
            "plugin grant job state",
        ),
        (
            "plugin disable job",
            json!(["off", false]),
            "plugin enable job",
        ),
    ] {
        assert_eq!(
            after(&mut cluster, 20),
            json!(["ok", false]),
            "before {cause}"
        );
        cluster.aedile(0, cause);
        assert_eq!(after(&mut cluster, 140), expected, "{cause}");
        cluster.aedile(0, remedy);
    }
    cluster.terminate(&node);
    cluster.aedile(0, "plugin set job --on-demand");
    assert_eq!(after(&mut cluster, 140), json!(["ok", false]));
    cluster.aedile(0, "plugin run job");
    assert_eq!(after(&mut cluster, 140), json!(["late", true]));
}

#[test]
fn a_removed_job_leaves_no_health_to_its_successor() {
    let mut cluster = Cluster::new(Base, 1);
    cluster.leading("a", "");
    cluster.put(SERVICE, REFUSES_ITEMS);
    for pause in [0, 120] {
        deploy(&mut cluster, 0, "1.0.0", "--on-demand --wait");
        assert_eq!(after(&mut cluster, 1), json!(["new", false]));
        cluster.aedile(6, "plugin run job --wait");
        assert_eq!(after(&mut cluster, 0), json!(["failing", true]));
        cluster.aedile(0, "plugin remove job");
        assert_eq!(after(&mut cluster, pause), json!([null, null]));
    }
}

#[test]
fn a_single_pass_stores_its_results() {
    let mut cluster = Cluster::new(Base, 1);
    cluster.install(&job("1.0.0"), "");
    for (service, code, state) in [(DOWN, 6, "failing"), (UP, 0, "ok")] {
        cluster.put(SERVICE, service);
        cluster.aedile(code, "run --until-idle --plugin-dir DIR/plugins");
        assert_eq!(after(&mut cluster, 200)[0], state);
    }
}

#[test]
fn many_jobs_fit_one_screen_and_are_searched_and_paged() {
    let mut cluster = Cluster::new(Base, 1);
    let node = serve(&mut cluster, "a", "");
    cluster.wait_for_role(&node.0, Role::Holder);
    cluster.put(SERVICE, REFUSES_ITEMS);
    for number in 10..40 {
        let schedule = if number < 20 {
            "--on-demand"
        } else {
            "--every 1h"
        };
        deploy(
            &mut cluster,
            0,
            "1.0.0",
            &format!("--instance n{number} {schedule}"),
        );
    }
    cluster.advance(secs(5));
    let status = cluster.aedile(0, "status");
    assert!(status.lines().count() <= 45, "{status}");
    assert!(cluster.aedile(0, "status --all").contains("job.n19"));

    let page = get(
        &mut cluster,
        &node,
        200,
        "/api/v1/jobs?search=JOB.&offset=19&limit=2",
    );
    let found = json!([
        page["total"],
        page["counts"]["failing"],
        page["jobs"][0]["plugin"],
        page["jobs"][1]["plugin"]
    ]);
    assert_eq!(found, json!([30, 20, "job.n39", "job.n10"]));
    assert_eq!(
        get(&mut cluster, &node, 200, "/api/v1/jobs?state=new")["total"],
        10
    );
    get(&mut cluster, &node, 400, "/api/v1/jobs?state=green");
}

#[test]
fn a_schedule_is_previewed_or_refused() {
    let mut cluster = Cluster::new(Base, 1);
    let node = serve(&mut cluster, "a", "");
    let nightly = get(&mut cluster, &node, 200, "/api/v1/schedule?cron=0+3+*+*+*");
    let times = nightly["next_runs"].as_array().unwrap().iter();
    let of_day: Vec<_> = times
        .map(|time| time.as_i64().unwrap() % 86_400_000)
        .collect();
    assert_eq!(of_day, [3 * 3_600_000; 5]);
    for query in [
        "",
        "cron=0+25+*+*+*",
        "interval=1ms",
        "interval=5m&cron=@daily",
    ] {
        get(
            &mut cluster,
            &node,
            400,
            &format!("/api/v1/schedule?{query}"),
        );
    }
}

#[test]
fn a_plugin_file_that_no_longer_loads_is_late() {
    for damaged in ["plugins/job.toml", "plugins/job.wasm"] {
        let mut cluster = Cluster::new(Base, 1);
        cluster.install(&job("1.0.0"), "interval = '10s'");
        let node = cluster.leading("a", "--plugin-dir DIR/plugins");
        assert_eq!(after(&mut cluster, 3), json!(["ok", false]));
        cluster.terminate(&node);
        cluster.write(damaged, "bogus=");
        cluster.leading("a", "--plugin-dir DIR/plugins");
        assert_eq!(after(&mut cluster, 140), json!(["late", true]), "{damaged}");
    }
}

#[test]
fn a_frozen_leader_stores_its_routine_runs() {
    let mut cluster = Cluster::new(Base, 1);
    cluster.leading("a", "");
    deploy(&mut cluster, 0, "1.0.0", "--every 5s --wait");
    cluster.advance(secs(11));
    cluster.aedile(0, "lease freeze");
    cluster.advance(secs(12));
    assert!(health(&mut cluster)["recent"].as_array().unwrap().len() >= 3);
}
