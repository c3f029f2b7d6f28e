//! A standalone cluster of 5d7a24f6 with built-in jobs, and their application's database.

use std::fs;

use aedile_tests_support::databases::{Database, Kind};
use aedile_tests_support::environment::BOUND;
use aedile_tests_support::mock_api::Api;
use aedile_tests_support::{for_each_database, inspect, wait};
use serde_json::{Value, json};

use super::jobs::{STORE, entry};
use super::{Fixture, assert_superset};

const JOBS: [&str; 7] = [
    "sql.totals",
    "sql.broken",
    "sql.charge",
    "notify.ops",
    "http.reindex",
    "row-ttl.sessions",
    "row-ttl.events",
];
/// Its transaction has committed, but the node crashed before it could record that.
const CHARGE: &str = "sql.charge-f98af15099204ba1";

impl Fixture {
    /// Compares the parts of these jobs' health that do not depend on the present time.
    fn assert_health_kept(&self, jobs: &[&str]) {
        let (now, then) = (self.json("status"), self.recorded("status"));
        for job in jobs {
            let (now, then) = (entry(&now["jobs"], job), entry(&then["jobs"], job));
            let mut fields = vec!["last_success", "last_attempt", "recent"];
            // Any other job becomes late while no node runs.
            if then["state"] == "failing" || then["next_run"].is_null() {
                fields.extend(["state", "since", "permanent"]);
            }
            for field in fields {
                assert_superset(&now[field], &then[field]);
            }
        }
    }

    /// Waits for [`CHARGE`] to succeed, and asserts that it has not charged again.
    async fn assert_charged_once(&self) {
        let request = self.json(&format!("runs show {CHARGE} --wait"))["request"].take();
        let run = request["last_run"]["run"].as_str().unwrap();
        let recorded = async || {
            let runs = self.json("runs --plugin sql.charge");
            (runs["runs"][0]["run"] == run).then_some(())
        };
        wait::until("the run's record", BOUND, recorded).await;
        let commands = &self.json(&format!("runs show {run}"))["detail"]["commands"];
        assert_eq!(commands["SqlTransaction"], json!({"redundant": 1}));
        assert_eq!(self.ledger().await, ["totals", "charge"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_keeps_its_id_jobs_history_and_health() {
    let old = Fixture::with_jobs(6);
    old.assert_jobs_kept(&JOBS).await;
    old.assert_outputs_kept(&["runs", "lease history", "backup list"]);
    old.assert_health_kept(&JOBS);
    assert_eq!(old.json("backup verify")["verified"], true);
    let id = || fs::read_to_string(old.path(&format!("{STORE}/aedile/cluster/id"))).unwrap();
    let released_id = id();

    let mut node = old.unconfirmed_node().await;
    old.json("plugin run backup --wait");
    old.assert_health_kept(&["sql.totals", "sql.broken"]);
    let status = old.json("status");
    assert_eq!(entry(&status["jobs"], "sql.totals")["state"], "ok");
    assert_eq!(entry(&status["jobs"], "sql.broken")["state"], "failing");

    // The owner of a new key starts with the cluster's id.
    old.json("plugin run sql.totals --wait");
    assert_eq!(node.stop(), Some(0));
    let query = "SELECT owner FROM aedile_transaction_key WHERE owner LIKE '%/sql.totals'";
    let owners = old.app().await.texts(query).await.unwrap();
    assert_eq!(owners, ["21e0cf27ada5f388/sql.totals"; 2]);
    assert_eq!(id(), released_id);
}

#[tokio::test(flavor = "multi_thread")]
async fn applying_the_same_file_writes_nothing() {
    let old = Fixture::with_jobs(6);
    let mut log = inspect::connect(&old.url).await;
    let last = log.last().await.unwrap();
    let file = old.path("jobs.toml");
    let applied = old.configured(0, &["apply", &file, "--grant", "sql.execute", "--yes"]);
    for job in JOBS {
        assert_eq!(
            entry(&applied["jobs"], job)["outcome"],
            "unchanged",
            "{job}"
        );
    }
    let kept = &entry(&applied["jobs"], "sql.charge")["kept"];
    assert_superset(kept, &json!([{"action": "disable"}]));
    assert_eq!(log.last().await.unwrap(), last);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_committed_key_is_still_redundant() {
    let old = Fixture::with_jobs(6);
    old.json("plugin enable sql.charge");
    let _node = old.unconfirmed_node().await;
    old.assert_charged_once().await;

    old.json("plugin run sql.charge --wait");
    assert_eq!(old.ledger().await, ["totals", "charge", "charge"]);
}

for_each_database!(a_restore_keeps_the_jobs_and_their_transaction_keys);

async fn a_restore_keeps_the_jobs_and_their_transaction_keys(kind: Kind) {
    let database = Database::create(kind).await.unwrap();
    let old = Fixture {
        url: database.url(),
        ..Fixture::with_jobs(6)
    };
    let (restored, preview) = (old.json("restore --yes"), old.recorded("restore"));
    for field in ["standalone", "base", "generation", "losses"] {
        assert_superset(&restored[field], &preview[field]);
    }
    old.assert_jobs_kept(&JOBS).await;

    old.json("store confirm");
    old.json("plugin enable sql.charge");
    old.json(&format!("runs resume {CHARGE}"));
    let _node = old.unconfirmed_node().await;
    old.assert_charged_once().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_expiries_continue_from_their_cursors() {
    let old = Fixture::with_jobs(6);
    let mut app = old.app().await;
    // Both cursors are at row 39. Only a walk from the beginning finds these expired rows.
    for insert in [
        "INSERT INTO sessions VALUES (1, '2020-01-02 00:00:00')",
        "INSERT INTO events VALUES (1, unixepoch('2020-01-02'))",
    ] {
        app.run(insert).await.unwrap();
    }
    let mut ids = async |table: &str| {
        let query = format!("SELECT id FROM {table} ORDER BY id");
        app.integers(&query).await.unwrap()
    };
    let history = old.recorded("runs");
    let _node = old.unconfirmed_node().await;

    for (table, protected) in [("sessions", &[][..]), ("events", &[3, 97])] {
        let job = format!("row-ttl.{table}");
        let run = entry(&history["runs"], &job)["run_id"].as_str().unwrap();
        let has_ended = async || {
            let latest = old.json(&format!("runs show {run}"));
            (latest["outcome"] != "more").then_some(latest)
        };
        let (end, _) = wait::until(&job, BOUND, has_ended).await;
        assert_superset(&end, &json!({"node": "new", "outcome": "done"}));
        let cursor = format!("aedile/kv/{job}/cursor");
        assert_eq!(old.state().await.kv_get(&cursor), None);

        let live = (10..=100).step_by(10);
        let mut kept: Vec<_> = live.chain(protected.iter().copied()).collect();
        kept.sort_unstable();
        assert_eq!(ids(table).await, [&[1], &kept[..]].concat(), "{table}");
        old.json(&format!("plugin run {job} --wait"));
        assert_eq!(ids(table).await, kept, "{table}");
    }
}

#[test]
fn a_retry_after_still_pauses_its_job() {
    let old = Fixture::with_jobs(6);
    let history = || old.json("runs --plugin http.reindex --all")["runs"].take();
    let known = history().as_array().unwrap().len();
    old.configured(6, &["run", "--until-idle", "--only", "http.reindex"]);
    // Without the pause, the unlisted origin would cause a `reject`.
    let history = history();
    let first_new = history.as_array().unwrap().iter().nth_back(known);
    assert_eq!(first_new.unwrap()["outcome"], "retry");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_notifier_sends_only_its_undelivered_event() {
    let (old, receiver) = (Fixture::with_jobs(6), Api::start());
    old.redirect("notify.ops", &receiver.url());

    let _node = old.unconfirmed_node().await;
    let request = receiver.receive(&[]).await;
    let (_, body) = request.text.split_once("\r\n\r\n").unwrap();
    let message: Value = serde_json::from_str(body).unwrap();
    assert_superset(&message["events"], &old.recorded("undelivered")["events"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_compiled_plugin_still_commits_a_keyed_transaction() {
    let old = Fixture::with_jobs(6);
    let config =
        json!({"database": "app", "statements": "INSERT INTO ledger (job) VALUES ('own')"});
    let (module, config) = (old.path("sql.wasm"), config.to_string());
    let _node = old.unconfirmed_node().await;
    old.json("plugin run backup --wait");
    let deploy = ["plugin", "deploy", &module, "--plugin-config", &config];
    let flags = [
        "--instance=own",
        "--grant=commands.put-kv,sql.execute",
        "--on-demand",
    ];
    old.configured(0, &[&deploy[..], &flags].concat());
    old.json("plugin run sql.own --wait");
    assert_eq!(old.ledger().await, ["totals", "charge", "own"]);
}
