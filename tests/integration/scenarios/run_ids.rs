//! Runs have an id and an end, also for plugin files, in single passes and beside PicoMQ.

use aedile_state::Dialect::{Base, Kafka};
use aedile_tests_sim::plan::Fault;
use aedile_tests_support::guests::modules::Module;
use serde_json::Value;

use crate::cluster::{Cluster, key, plan, secs};

const FROM_FILES: &str = "--plugin-dir DIR/plugins";

/// Writes its run's id to its key `id`, then runs `then`. It traps if it gets no id.
fn job(then: &str) -> Module {
    let key = key("job", "id");
    let source = format!(
        r#"(import "aedile:maintenance/run@0.1.0" "current" (func $current (param i32)))
(import "aedile:maintenance/commands@0.1.0" "put-kv" (func $put (param i32 i32 i32)))
(memory (export "memory") 4)
(data (i32.const 0) "{key}")
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32)
    (call $current (i32.const 2048))
    (if (i32.load8_u (i32.const 2048)) (then unreachable))
    (i32.store (i32.const 772) (i32.const {}))
    (i64.store (i32.const 776) (i64.load (i32.const 2056)))
    (call $put (i32.const 768) (i32.const 1) (i32.const 2048))
    {then}
    (i32.const 1024))"#,
        key.len()
    );
    Module::of("job", "1.0.0", &["commands.put-kv"], &source)
}

/// One field of each entry in the job's history, oldest first.
fn history(cluster: &mut Cluster, field: &str) -> Vec<Value> {
    let listed = cluster.json(0, "runs --plugin job --all");
    let runs = listed["runs"].as_array().unwrap().iter();
    runs.rev().map(|run| run[field].clone()).collect()
}

fn last_read_id(cluster: &Cluster) -> String {
    cluster.get(&key("job", "id")).unwrap()
}

/// A daily schedule that is next due in this many seconds.
fn daily_in(cluster: &Cluster, seconds: i64) -> String {
    let time = cluster.now().0 / 1000 + seconds;
    format!(
        "cron = '{} {} {} * * *'\n",
        time % 60,
        time / 60 % 60,
        time / 3600 % 24
    )
}

#[test]
fn a_run_keeps_its_id_and_attempts_through_restarts() {
    let mut cluster = Cluster::new(Kafka, 4);
    cluster.install(
        &job("unreachable"),
        &(daily_in(&cluster, 10) + "attempts = 3"),
    );
    for expected in [1, 2, 2, 4, 4] {
        let node = cluster.leading("a", FROM_FILES);
        cluster.advance(secs(28));
        cluster.terminate(&node);
        assert_eq!(history(&mut cluster, "outcome").len(), expected);
    }
    assert_eq!(
        history(&mut cluster, "outcome"),
        ["trap", "trap", "trap", "failed"]
    );
    let id = last_read_id(&cluster);
    assert_eq!(history(&mut cluster, "run_id"), [id.as_str(); 4]);
    assert_eq!(
        cluster.json(0, &format!("runs show {id}"))["outcome"],
        "failed"
    );
    assert!(!cluster.has_key("aedile/plugin-open-run/job"));
}

#[test]
fn a_long_requested_delay_outlasts_the_leader_and_uses_one_attempt() {
    const RETRY_IN_EIGHT_MINUTES: &str = "(i32.store8 (i32.const 1024) (i32.const 1))
        (i64.store (i32.const 1040) (i64.const 480000))";
    let mut cluster = Cluster::new(Base, 4);
    cluster.install(
        &job(RETRY_IN_EIGHT_MINUTES),
        "interval = '1m'\nattempts = 2",
    );
    let first = cluster.leading("a", FROM_FILES);
    cluster.advance(secs(60));
    cluster.terminate(&first);
    let node = cluster.leading("b", FROM_FILES);
    let ticks = |cluster: &mut Cluster| cluster.plugin_on(&node, "job", |_| true).ticks;
    cluster.advance(secs(400));
    assert_eq!(ticks(&mut cluster), 0);
    let id = last_read_id(&cluster);
    cluster.until("the second attempt", |cluster| ticks(cluster) > 0);
    assert_eq!(last_read_id(&cluster), id);
}

#[test]
fn a_missed_run_is_recorded_once_and_can_be_requested() {
    let mut cluster = Cluster::new(Base, 4);
    cluster.install(&job(""), &(daily_in(&cluster, 20) + "deadline = '10s'"));
    for _ in 0..2 {
        let node = cluster.leading("a", FROM_FILES);
        cluster.advance(secs(2));
        cluster.terminate(&node);
        cluster.advance(secs(40));
    }
    cluster.leading("a", FROM_FILES);
    cluster.aedile(0, "plugin run job --wait");
    assert_eq!(history(&mut cluster, "outcome"), ["missed", "done"]);
    let ids = history(&mut cluster, "run_id");
    assert_ne!(ids[0], ids[1]);
    assert_eq!(ids[1], last_read_id(&cluster));
}

#[test]
fn an_empty_log_gets_no_id_until_picomq_has_started() {
    let mut cluster = Cluster::stopped(plan(Kafka));
    cluster.install(&job(""), "cron = '*/5 * * * * *'\nattempts = 2");
    cluster.leading("a", FROM_FILES);
    cluster.advance(secs(20));
    assert_eq!(
        history(&mut cluster, "outcome")[..3],
        ["trap", "trap", "failed"]
    );
    assert!(cluster.rows().is_empty());
    cluster.start_picomq();
    cluster.wait_for_key(&key("job", "id"));
    cluster.wait_for_key("aedile/cluster-id");
}

#[test]
fn a_backup_beside_picomq_soon_has_the_cluster_id() {
    let mut cluster = Cluster::new(Base, 4);
    cluster.write("plugins/README", "");
    cluster.leading("a", FROM_FILES);
    cluster.advance(secs(5));
    cluster.install(&job(""), "cron = '@daily'");
    cluster.wait_for_key("aedile/cluster-id");
    cluster.advance(secs(7));
    let id = cluster.get("aedile/cluster-id").unwrap();
    assert_eq!(
        cluster.restored().0.kv_get("aedile/cluster-id"),
        Some(id.as_bytes())
    );
}

#[test]
fn each_pass_is_a_run_even_after_a_named_lease() {
    let mut cluster = Cluster::new(Base, 4);
    let node = cluster.leading("a", "");
    cluster.expect_lease("job", "sweeps");
    cluster.deploy(&job(""), |record| {
        record.spec.lease = Some("sweeps".to_owned())
    });
    cluster.wait_for_key(&key("job", "id"));
    cluster.terminate(&node);
    cluster.aedile(0, "plugin set job --lease shared");
    cluster.expect_lease("job", "shared");
    for _ in 0..2 {
        let before = last_read_id(&cluster);
        cluster.aedile(0, "run --until-idle --only job");
        assert_ne!(last_read_id(&cluster), before);
        assert_eq!(
            history(&mut cluster, "run_id").pop().unwrap(),
            last_read_id(&cluster)
        );
    }
}

#[test]
fn an_accepted_clock_jump_starts_the_overdue_run_once() {
    for (schedule, earlier_runs) in [("cron = '0 0 1 7 *'", 0), ("interval = '24h'", 1)] {
        let mut cluster = Cluster::new(Base, 4);
        cluster.install(&job(""), schedule);
        cluster.leading("a", FROM_FILES);
        cluster.advance(secs(5));
        cluster.inject(Fault::ClockJump(secs(3600)));
        cluster.advance(secs(60));
        assert_eq!(history(&mut cluster, "outcome").len(), earlier_runs);
        cluster.aedile(0, "clock accept");
        cluster.advance(secs(3));
        assert_eq!(
            history(&mut cluster, "outcome"),
            vec!["done"; earlier_runs + 1]
        );
    }
}

#[test]
fn no_revision_repeats_a_failed_run_on_an_interval() {
    let mut cluster = Cluster::new(Base, 4);
    cluster.leading("a", "");
    let deploy = |cluster: &mut Cluster, then| {
        let file = cluster.module(&job(then));
        let flags = "--grant commands.put-kv,http.send --every 5m --attempts 3 --force";
        cluster.aedile(0, &format!("plugin deploy {file} {flags}"));
    };
    deploy(&mut cluster, "");
    cluster.wait_for_key(&key("job", "id"));
    deploy(&mut cluster, "unreachable");
    cluster.advance(secs(400));
    assert_eq!(cluster.newest("job").unwrap().record.of, Some(1));
    let report = cluster.json(0, "plugin set job --fenced --wait");
    assert!(report["notes"].to_string().contains("plugin run job"));
    cluster.advance(secs(240));
    assert_eq!(
        history(&mut cluster, "outcome"),
        ["done", "trap", "trap", "trap", "failed"]
    );
    cluster.advance(secs(60));
    assert_eq!(history(&mut cluster, "outcome")[5..], ["done"]);
}

#[test]
fn a_restored_database_uses_no_attempt_before_it_is_in_use() {
    const LINEAGE: &str = "aedile/backup/lineage";
    let mut cluster = Cluster::new(Base, 4);
    cluster.put(LINEAGE, r#"{"rehearsal": true}"#);
    cluster.install(&job(""), &(daily_in(&cluster, 10) + "attempts = 1"));
    cluster.leading("a", FROM_FILES);
    cluster.advance(secs(30));
    assert!(history(&mut cluster, "outcome").is_empty());
    cluster.put(LINEAGE, "{}");
    cluster.advance(secs(3));
    assert_eq!(history(&mut cluster, "outcome"), ["done"]);
}
