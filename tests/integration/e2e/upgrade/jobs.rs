//! Helpers for the fixtures that have a standalone cluster and its application's database.

use std::fs;

use aedile_control as control;
use aedile_engine::credentials::mask_report;
use aedile_tests_support::binary::{Node, json_with};
use aedile_tests_support::databases::Raw;
use aedile_tests_support::inspect;
use serde_json::Value;

use super::{Fixture, assert_superset};

pub(super) const STORE: &str = "aedile-data/store";

impl Fixture {
    /// Its nodes may use the application's database, and no origin.
    pub(super) fn with_jobs(format: u32) -> Self {
        let old = Self::unpack(format, "aedile-data/meta.db", STORE);
        old.edit_settings(|text| text.replace("app.db", &old.path("app.db")));
        old
    }

    pub(super) fn path(&self, file: &str) -> String {
        self.dir.path().join(file).display().to_string()
    }

    pub(super) fn edit_settings(&self, edit: impl Fn(String) -> String) {
        let file = self.path("aedile.toml");
        fs::write(&file, edit(fs::read_to_string(&file).unwrap())).unwrap();
    }

    /// Runs a command that needs `aedile.toml`.
    pub(super) fn configured(&self, code: i32, args: &[&str]) -> Value {
        let settings = self.path("aedile.toml");
        let args = [args, &["--json", "--config", &settings]].concat();
        json_with(code, &args, &self.variables())
    }

    /// Starts the node `new` without `store confirm`, so it must recognise the store by its id.
    pub(super) async fn unconfirmed_node(&self) -> Node {
        // The first connection changes the file's journal mode, which fails while a job writes.
        self.app().await.close().await.unwrap();
        let args = ["--heartbeat", "1s", "--config", &self.path("aedile.toml")];
        // The stored jobs name no zone, and must also run on a node that is not in UTC.
        let variables = [&self.variables()[..], &[("TZ", "Europe/Berlin")]].concat();
        Node::start_with("new", self.dir.path(), &args, &variables)
    }

    pub(super) async fn app(&self) -> Raw {
        inspect::connect(&format!("sqlite:{}", self.path("app.db"))).await
    }

    pub(super) async fn ledger(&self) -> Vec<String> {
        let query = "SELECT job FROM ledger ORDER BY id";
        self.app().await.texts(query).await.unwrap()
    }

    /// The history masks credentials, so the stored configurations are compared too.
    pub(super) async fn assert_jobs_kept(&self, jobs: &[&str]) {
        let state = self.state().await;
        for job in jobs {
            let command = format!("plugin history {job}");
            let mut history = self.recorded(&command);
            let stored = control::history(&state, job).into_iter().rev();
            let stored = stored.map(|revision| Value::from(revision.unwrap().record.spec.config));
            let recorded = history["revisions"].as_array().unwrap().iter();
            let recorded = recorded.map(|revision| revision["config"].clone());
            assert_eq!(Vec::from_iter(stored), Vec::from_iter(recorded), "{job}");
            mask_report(&mut history);
            assert_superset(&self.json(&command), &history);
            self.assert_outputs_kept(&[&format!("plugin keys list {job}")]);
        }
    }

    /// Gives a notifier another receiver, and keeps the rest of its configuration.
    pub(super) fn redirect(&self, job: &str, url: &str) {
        self.edit_settings(|text| format!("http-allow = ['{job}={url}']\n{text}"));
        let mut history = self.recorded(&format!("plugin history {job}"));
        let mut config = history["revisions"][0]["config"].take();
        config["url"] = url.into();
        let config = config.to_string();
        self.configured(0, &["plugin", "set", job, "--plugin-config", &config]);
    }
}

/// The first item of a list that is about this job.
pub(super) fn entry<'a>(list: &'a Value, job: &str) -> &'a Value {
    let mut items = list.as_array().unwrap().iter();
    items.find(|item| item["plugin"] == job).expect(job)
}
