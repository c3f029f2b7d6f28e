//! A standalone cluster of 973eee0, and a checkpoint that carries a value.

use std::fs;

use aedile_state::Dialect;
use aedile_tests_support::databases::{Database, Kind};
use aedile_tests_support::picomq::Picomq;
use aedile_tests_support::record_server::RecordServer;
use aedile_tests_support::{for_each_database, inspect};
use serde_json::{Value, json};

use super::{Fixture, assert_superset};

const STORE: &str = "aedile-data/store";
const SUSPENDED: &str = "jobs.eu-86a90690fd09e8ae";
/// Queued behind [`SUSPENDED`].
const WAITING: &str = "jobs.eu-93967f6ee248096c";
/// The commands that show what the log holds, and a backup therefore returns.
const REPLICATED: [&str; 5] = [
    "plugin history cleaner",
    "plugin history jobs",
    "plugin history jobs.eu",
    "plugin keys list jobs",
    "plugin keys list jobs.eu",
];

impl Fixture {
    fn standalone() -> Self {
        Self::unpack(5, "aedile-data/meta.db", STORE)
    }

    fn key(&self, plugin: &str, key: &str) -> Value {
        let shown = self.json(&format!("plugin keys get {plugin} {key}"));
        serde_json::from_str(shown["text"].as_str().unwrap()).unwrap()
    }

    fn request(&self, id: &str) -> Value {
        self.json(&format!("runs show {id}"))["request"].take()
    }

    /// Asserts that the plugin's key and its file list exactly these inputs.
    fn assert_inputs(&self, plugin: &str, expected: &[&str]) {
        assert_eq!(self.key(plugin, "inputs"), json!(expected));
        let file = format!("{STORE}/aedile/data/{plugin}/inputs.txt");
        let written = fs::read_to_string(self.dir.path().join(file)).unwrap();
        assert_eq!(written, expected.join(" "));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_truncated_log_keeps_its_state_and_continues_its_backups() {
    let old = Fixture::standalone();
    let mut raw = inspect::connect(&old.url).await;
    let (first_row, _) = raw.rows_after(0).await.unwrap()[0];
    assert_eq!(first_row, 1062, "only the snapshot has the revisions");
    old.assert_outputs_kept(&REPLICATED);
    old.assert_outputs_kept(&["runs", "lease history", "backup list"]);
    assert_eq!(old.json("status")["standalone"], true);
    assert_eq!(old.key("jobs", "count"), 2200);
    assert_eq!(old.json("backup verify")["verified"], true);

    let mut node = old.node(&[]);
    old.json(r#"plugin run jobs --input "new" --wait"#);
    assert_eq!(node.stop(), Some(0));
    old.json("backup now");

    let url = format!("sqlite:{}/empty.db", old.dir.path().display());
    let restored = Fixture { url, ..old };
    restored.json("restore --yes");
    restored.assert_inputs("jobs", &["us:first", "us:last", "us:new"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_suspended_request_of_an_instance_waits_until_it_is_resumed() {
    let old = Fixture::standalone();
    let mut recorded = old.recorded("runs requested");
    for request in recorded["requests"].as_array_mut().unwrap() {
        // A release may reword a message.
        if let Some(waits_for) = request["waits_for"].as_object_mut() {
            waits_for.remove("text");
        }
    }
    assert_superset(&old.json("runs requested"), &recorded);

    let _node = old.node(&[]);
    old.json(&format!("runs show {WAITING} --wait"));
    assert_superset(
        &old.request(SUSPENDED),
        &json!({"state": "waiting", "suspended": true, "attempts": 0}),
    );
    old.assert_inputs("jobs.eu", &["eu:first", "eu:waiting"]);

    old.json(&format!("runs resume {SUSPENDED} --wait"));
    old.assert_inputs("jobs.eu", &["eu:first", "eu:waiting", "eu:suspended"]);
    old.assert_inputs("jobs", &["us:first", "us:last"]);
}

for_each_database!(standalone_backups_are_restored);

async fn standalone_backups_are_restored(kind: Kind) {
    let database = Database::create(kind).await.unwrap();
    let old = Fixture {
        url: database.url(),
        ..Fixture::standalone()
    };
    let (restored, preview) = (old.json("restore --yes"), old.recorded("restore"));
    for field in ["standalone", "base", "generation", "losses"] {
        assert_superset(&restored[field], &preview[field]);
    }
    old.assert_outputs_kept(&REPLICATED);
    assert_eq!(old.key("jobs", "count"), 2200);
    for id in [SUSPENDED, WAITING] {
        assert_eq!(old.request(id)["suspended"], true, "{id}");
    }

    let _node = old.node(&[]);
    old.json(&format!("runs resume {WAITING} --wait"));
    old.assert_inputs("jobs.eu", &["eu:first", "eu:waiting"]);
}

#[test]
fn an_exported_instance_keeps_its_name_and_settings() {
    let old = Fixture::standalone();
    old.json("store confirm");
    old.json("plugin remove jobs.eu");
    let bundle = old.dir.path().join("bundle");
    assert_superset(
        &old.json(&format!("plugin import {}", bundle.display())),
        &json!({"plugin": "jobs.eu", "record": {"config": {"region": "eu"}}}),
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_checkpoint_continues_with_its_value() {
    let mut old = Fixture::unpack(5, "picomq/meta.db", "picomq/objects");
    let checkpoint = |offset: u64, sum: u64| json!({"offsets": {"1": offset}, "value": sum});
    assert_eq!(old.key("total", "checkpoints/in"), checkpoint(5, 10));

    let mut pico = Picomq::empty(Kind::Sqlite, Dialect::Base).await;
    pico.copy_log(&old.dir.path().join("picomq/meta.db")).await;
    old.url = pico.url();
    let server = RecordServer::of(pico);
    // The first five differ from the recorded ones, so starting again would give another sum.
    let records = vec![json!({"body": "100"}); 7];
    server.contents().streams.insert("/in".to_owned(), records);

    let _node = old.node(&["--picomq-url", &server.url]);
    old.json("plugin run total --wait");
    assert_eq!(old.key("total", "checkpoints/in"), checkpoint(7, 210));
}
