//! A standalone cluster of 002a0cce, stopped with unfinished work, and its application's database.

use std::fs;

use aedile_tests_support::databases::{Database, Kind};
use aedile_tests_support::environment::BOUND;
use aedile_tests_support::mock_api::Api;
use aedile_tests_support::{for_each_database, inspect, wait};
use serde_json::{Value, json};

use super::jobs::entry;
use super::{Fixture, assert_superset};

/// The jobs of the group `shop`.
const SHOP: [&str; 8] = [
    "row-ttl.audits",
    "row-ttl.carts",
    "row-ttl.emails",
    "row-ttl.invoices",
    "row-ttl.logs",
    "row-ttl.visits",
    "sql.charge",
    "sql.totals",
];
/// A job of the group `ops`, and one without a group.
const OTHERS: [&str; 2] = ["pagerduty.ops", "sql.own"];
/// The rows that do not expire, in the tables that had rows 1 to 100.
const LIVE: [i64; 10] = [10, 20, 30, 40, 50, 60, 70, 80, 90, 100];

impl Fixture {
    async fn ids(&self, table: &str) -> Vec<i64> {
        let query = format!("SELECT id FROM {table} ORDER BY id");
        self.app().await.integers(&query).await.unwrap()
    }

    async fn execute(&self, statement: &str) {
        self.app().await.run(statement).await.unwrap();
    }

    /// Adds rows whose time lies this many days back.
    async fn add_rows(&self, table: &str, ids: impl IntoIterator<Item = i64>, days: u32) {
        let row = |id| format!("({id}, datetime('now', '-{days} days'))");
        let rows = Vec::from_iter(ids.into_iter().map(row)).join(", ");
        let insert = format!("INSERT INTO {table} (id, created) VALUES {rows}");
        self.execute(&insert).await;
    }

    /// Removes the reason for which `sql.totals` has failed.
    async fn repair_totals(&self) {
        self.execute("INSERT INTO periods VALUES (1)").await;
    }

    fn exported_group(&self, group: &str) -> Value {
        self.json(&format!("export --group {group}"))["jobs"].take()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_keeps_its_jobs_history_and_backups() {
    let old = Fixture::with_jobs(7);
    old.assert_jobs_kept(&SHOP).await;
    old.assert_jobs_kept(&OTHERS).await;
    old.assert_outputs_kept(&["runs", "lease history", "backup list"]);
    assert_eq!(old.json("backup verify")["verified"], true);
}

for_each_database!(a_restore_keeps_the_jobs_and_their_groups);

async fn a_restore_keeps_the_jobs_and_their_groups(kind: Kind) {
    let database = Database::create(kind).await.unwrap();
    let old = Fixture {
        url: database.url(),
        ..Fixture::with_jobs(7)
    };
    let (restored, preview) = (old.json("restore --yes"), old.recorded("restore"));
    for field in ["standalone", "base", "generation", "losses"] {
        assert_superset(&restored[field], &preview[field]);
    }
    old.assert_jobs_kept(&SHOP).await;
    old.assert_jobs_kept(&OTHERS).await;
    assert_eq!(old.exported_group("shop"), json!(SHOP));
}

#[tokio::test(flavor = "multi_thread")]
async fn applying_the_same_files_writes_nothing() {
    let old = Fixture::with_jobs(7);
    let mut log = inspect::connect(&old.url).await;
    let last = log.last().await.unwrap();
    for (file, jobs) in [("jobs.toml", &SHOP[..]), ("alerts.toml", &OTHERS[..1])] {
        let applied = old.configured(0, &["apply", &old.path(file), "--prune", "--yes"]);
        for job in jobs {
            let outcome = &entry(&applied["jobs"], job)["outcome"];
            assert_eq!(outcome, "unchanged", "{job}");
        }
    }
    assert_eq!(log.last().await.unwrap(), last);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_prune_removes_only_what_has_left_its_group() {
    let old = Fixture::with_jobs(7);
    let (gone, kept) = SHOP.split_first().unwrap();
    let file = old.path("jobs.toml");
    let text = fs::read_to_string(&file).unwrap();
    let entries = text.split("[[job]]").filter(|entry| !entry.contains(gone));
    fs::write(&file, Vec::from_iter(entries).join("[[job]]")).unwrap();

    let applied = old.configured(0, &["apply", &file, "--prune", "--yes"]);
    assert_superset(
        &applied,
        &json!({"removals": [{"plugin": gone}], "not_in_file": OTHERS}),
    );
    assert_eq!(old.exported_group("shop"), json!(kept));
    assert_eq!(old.exported_group("ops"), json!(["pagerduty.ops"]));
    old.assert_jobs_kept(&OTHERS).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pending_approval_serves_one_run() {
    let old = Fixture::with_jobs(7);
    assert_eq!(old.ids("invoices").await, Vec::from_iter(1..=102));
    let _node = old.unconfirmed_node().await;

    // The approval is for 90 rows. Rows 101 and 102 have expired since the run that was refused.
    old.json("plugin run row-ttl.invoices --wait");
    assert_eq!(old.ids("invoices").await, [&LIVE[..], &[101, 102]].concat());

    // The same number of rows needs another approval.
    old.add_rows("invoices", 201..=288, 40).await;
    old.configured(6, &["plugin", "run", "row-ttl.invoices", "--wait"]);
    assert_eq!(old.ids("invoices").await.len(), LIVE.len() + 90);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_archive_moves_each_remaining_row_once() {
    let old = Fixture::with_jobs(7);
    let expired = Vec::from_iter((1..=100).filter(|id| !LIVE.contains(id)));
    assert_eq!(old.ids("emails_archive").await, expired[..32]);
    // This row is behind the cursor, so only a walk from the beginning finds it.
    old.add_rows("emails", [0], 40).await;
    let history = old.recorded("runs");
    let run = entry(&history["runs"], "row-ttl.emails")["run_id"].as_str();
    let show = format!("runs show {}", run.unwrap());
    let _node = old.unconfirmed_node().await;

    let has_ended = async || {
        let latest = old.json(&show);
        (latest["node"] == "new" && latest["outcome"] != "more").then_some(latest)
    };
    let (end, _) = wait::until("the end of the run", BOUND, has_ended).await;
    assert_eq!(end["outcome"], "done", "{end}");
    assert_eq!(old.ids("emails").await, [&[0], &LIVE[..]].concat());
    assert_eq!(old.ids("emails_archive").await, expired);
    let whole = "emails_archive \
                 WHERE subject = 'Mail ' || id AND created = datetime('2020-01-01', id || ' days')";
    assert_eq!(old.ids(whole).await, expired);
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_retries_apply_their_runs_exactly_once() {
    let old = Fixture::with_jobs(7);
    old.repair_totals().await;
    // The run of `sql.charge` has committed, although it is recorded as failed.
    assert_eq!(old.ledger().await, ["charge"]);
    let queue = old.recorded("runs requested");
    let _node = old.unconfirmed_node().await;

    let mut runs = Vec::new();
    for job in ["sql.charge", "sql.totals"] {
        let then = entry(&queue["requests"], job);
        let id = then["id"].as_str().unwrap();
        assert_superset(
            &old.json(&format!("runs show {id} --wait"))["request"],
            &json!({
                "state": "succeeded",
                "retry": true,
                "run_id": then["run_id"],
                "scheduled_at": then["scheduled_at"],
            }),
        );
        runs.push(then["run_id"].as_str().unwrap());
    }
    assert_eq!(old.ledger().await, ["charge", "totals"]);
    let query = "SELECT run FROM ledger ORDER BY id";
    assert_eq!(old.app().await.texts(query).await.unwrap(), runs);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_incident_is_resolved_under_its_key() {
    let (old, receiver) = (Fixture::with_jobs(7), Api::start());
    let trigger = old.recorded("trigger");
    let key = old.path("routing-key");
    fs::write(&key, trigger["routing_key"].as_str().unwrap()).unwrap();
    old.edit_settings(|text| {
        format!("{text}[secrets.pagerduty-key]\nfile = '{key}'\nplugins = ['pagerduty.ops']\n")
    });
    old.redirect("pagerduty.ops", &receiver.url());
    // The waiting retry then succeeds, which ends the failure.
    old.repair_totals().await;

    let _node = old.unconfirmed_node().await;
    let request = receiver.receive(&[]).await;
    let (_, body) = request.text.split_once("\r\n\r\n").unwrap();
    assert_superset(
        &serde_json::from_str(body).unwrap(),
        &json!({"event_action": "resolve", "dedup_key": trigger["dedup_key"]}),
    );
    assert_eq!(old.ledger().await, ["charge", "totals"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn expiries_that_have_never_run_need_no_approval() {
    let old = Fixture::with_jobs(7);
    for table in ["logs", "visits"] {
        assert_eq!(old.ids(table).await, Vec::from_iter(1..=100), "{table}");
    }
    let _node = old.unconfirmed_node().await;

    // The first was deployed disabled, and the second was not yet due.
    old.configured(0, &["plugin", "enable", "row-ttl.logs"]);
    for table in ["logs", "visits"] {
        old.json(&format!("plugin run row-ttl.{table} --wait"));
        assert_eq!(old.ids(table).await, LIVE, "{table}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_ttl_of_1y6m_stays_a_year_and_six_minutes() {
    let old = Fixture::with_jobs(7);
    old.add_rows("audits", 1..=20, 370).await;
    old.add_rows("audits", [21], 360).await;
    let _node = old.unconfirmed_node().await;
    old.json("plugin run row-ttl.audits --wait");
    assert_eq!(old.ids("audits").await, [21, 100]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expiry_of_local_times_still_runs_without_a_zone() {
    let old = Fixture::with_jobs(7);
    old.add_rows("carts", 1..=20, 32).await;
    old.add_rows("carts", [21], 28).await;
    old.execute("INSERT INTO carts (id) VALUES (22)").await;
    let _node = old.unconfirmed_node().await;
    old.json("plugin run row-ttl.carts --wait");
    assert_eq!(old.ids("carts").await, [21, 22, 100]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stored_module_still_runs() {
    let old = Fixture::with_jobs(7);
    let _node = old.unconfirmed_node().await;
    old.json("plugin run sql.own --wait");
    assert_eq!(old.ledger().await, ["charge", "own"]);
}

#[test]
fn a_module_that_imports_every_function_still_runs() {
    let old = Fixture::with_jobs(7);
    let module = old.path("contract.wasm");
    old.json(&format!("plugin test {module} --attacks 0"));
}
