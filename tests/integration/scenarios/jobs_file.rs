//! The command `apply`. The simulator's `random_files` checks its rules.

use aedile_state::Dialect::Base;
use aedile_tests_support::guests::modules::Module;
use serde_json::{Value, json};

use crate::cluster::{Cluster, secs};

const JOBS: usize = 12;
const APPLY: &str = "apply DIR/jobs.toml --yes --force";

fn count(report: &Value, outcome: &str) -> usize {
    let jobs = report["jobs"].as_array().unwrap().iter();
    jobs.filter(|job| job["outcome"] == outcome).count()
}

#[test]
fn a_signal_stops_between_two_jobs_and_the_report_says_where() {
    let mut cluster = Cluster::new(Base, 1);
    cluster.write("job.wasm", &Module::trapping("job", "1.0.0").bytes);
    let entry = |number| format!("[[job]]\nname = 'job.{number}'\nmodule = 'job.wasm'\n");
    cluster.write("jobs.toml", String::from_iter((0..JOBS).map(entry)));

    let command = cluster.spawn(&format!("{APPLY} --json"));
    cluster.wait_until("a job is written", |sim| sim.newest("job.0").is_some());
    cluster.stop(command.machine);
    cluster.wait_for_exit(&command, 10);
    let written = count(&command.stdout().parse().unwrap(), "written");
    let is_stored = |number: &usize| cluster.newest(&format!("job.{number}")).is_some();
    assert_eq!((0..JOBS).filter(is_stored).count(), written);
    assert!(written < JOBS);

    let repeat = cluster.json(0, APPLY);
    assert_eq!(count(&repeat, "unchanged"), written);
    assert_eq!(count(&repeat, "written"), JOBS - written);
}

#[test]
fn waiting_ends_with_a_run_that_has_failed_for_good_unless_a_rollback_can_follow() {
    let mut cluster = Cluster::new(Base, 1);
    cluster.leading("anna", "");
    let entry = |interval| {
        format!(
            "[[job]]\nname = 'job.{interval}'\nmodule = 'job.wasm'\ngrants = ['commands.put-kv']\n\
             schedule = {{ interval = '{interval}', attempts = 1 }}\n"
        )
    };
    let verdicts = |cluster: &mut Cluster, code, module: Module| {
        cluster.write("job.wasm", &module.bytes);
        cluster.write("jobs.toml", entry("10s") + &entry("1d"));
        let started = cluster.now();
        let report = cluster.json(code, &format!("{APPLY} --wait 10m"));
        assert!(cluster.now().0 - started.0 < 60_000);
        [0, 1].map(|job| report["jobs"][job]["verdict"]["state"].clone())
    };
    let broken = |version| Module::trapping("job", version);
    assert_eq!(verdicts(&mut cluster, 6, broken("1.0.0")), ["failing"; 2]);
    let sound = Module::noter("job", "2.0.0", "note", "a");
    assert_eq!(verdicts(&mut cluster, 0, sound)[0], "accepted");
    assert_eq!(verdicts(&mut cluster, 6, broken("3.0.0"))[0], "rolled-back");
}

#[test]
fn an_idle_notifier_appends_and_sends_nothing() {
    let mut cluster = Cluster::new(Base, 1);
    // The origin is not listed, so any message would fail the tick.
    let entry = "[[job]]\nname = 'notify.ops'\nconfig.url = 'http://127.0.0.1:1'";
    cluster.write("jobs.toml", entry);
    cluster.aedile(0, APPLY);
    cluster.leading("anna", "");
    cluster.advance(secs(30));
    let traces = |cluster: &Cluster| {
        let rows = cluster.rows().into_iter();
        let rows = rows.filter(|row| String::from_utf8_lossy(row).contains("notify.ops"));
        let runs = cluster
            .runs()
            .into_iter()
            .filter(|run| run.plugin == "notify.ops");
        (rows.count(), runs.count())
    };
    let before = traces(&cluster);
    cluster.advance(secs(120));
    assert!(cluster.plugin("notify.ops")[0].ticks >= 12);
    assert_eq!(traces(&cluster), before);
}

#[test]
fn a_notifier_reports_lateness_unless_it_ends_with_a_freeze() {
    let mut cluster = Cluster::new(Base, 1);
    cluster.write("job.wasm", &Module::noter("job", "1.0.0", "k", "v").bytes);
    // The origin is not listed, so an event stays in the notifier's keys.
    let file = "[[job]]\nname = 'notify.ops'\nconfig.url = 'http://127.0.0.1:1'\n\
                [[job]]\nname = 'job'\nmodule = 'job.wasm'\ngrants = ['commands.put-kv']\n\
                schedule.interval = '1m'";
    cluster.write("jobs.toml", file);
    cluster.aedile(0, APPLY);
    let mut node = cluster.leading("anna", "");
    let events_soon = |cluster: &mut Cluster| {
        cluster.advance(secs(200));
        let record = cluster.get("aedile/kv/notify.ops/jobs/job");
        let record: Value = record.map_or(Value::Null, |text| text.parse().unwrap());
        let events = record["pending"].as_array().into_iter().flatten();
        events.map(|event| event["kind"].clone()).collect::<Value>()
    };
    assert_eq!(events_soon(&mut cluster), json!([]));

    cluster.aedile(0, "lease freeze --until 5m");
    cluster.advance(secs(300));
    assert_eq!(events_soon(&mut cluster), json!([]));

    cluster.aedile(0, "lease freeze");
    cluster.terminate(&node);
    cluster.advance(secs(300));
    cluster.aedile(0, "lease unfreeze");
    node = cluster.leading("bert", "");
    assert_eq!(events_soon(&mut cluster), json!([]));

    cluster.aedile(0, "lease freeze --until 1m");
    cluster.terminate(&node);
    cluster.advance(secs(400));
    cluster.leading("anna", "");
    assert_eq!(events_soon(&mut cluster), json!(["late", "recovered"]));
}
