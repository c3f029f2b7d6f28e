//! Data written by Aedile 4f33a1e (format version 1), c876ba0 (2), 946db57 (3), 9fb33d2 (4),
//! 973eee0 (5), 5d7a24f6 (6) and 002a0cce (7) opens whole and keeps working.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod format_5;
mod format_6;
mod format_7;
mod jobs;

use std::path::Path;

use aedile_log::Reader;
use aedile_state::{Command, Dialect, State};
use aedile_storage::object_key;
use aedile_tests_support::binary::{Node, json_for, json_with, run_for, run_with};
use aedile_tests_support::captured::fixture;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::BOUND;
use aedile_tests_support::picomq::{Picomq, assert_contains};
use aedile_tests_support::port::Port;
use aedile_tests_support::{inspect, wait};
use serde_json::{Value, json};
use tempfile::TempDir;

/// Asserts that `now` has everything that `then` had.
fn assert_superset(now: &Value, then: &Value) {
    match then {
        Value::Object(fields) => fields
            .iter()
            .filter(|(key, _)| *key != "now")
            .for_each(|(key, value)| assert_superset(&now[key], value)),
        Value::Array(items) => {
            assert_eq!(now.as_array().unwrap().len(), items.len());
            items
                .iter()
                .enumerate()
                .for_each(|(at, item)| assert_superset(&now[at], item));
        }
        _ => assert_eq!(now, then),
    }
}

pub(crate) fn unpack(format: u32, into: &Path) {
    tar::Archive::new(&fixture(&format!("upgrade/format-{format}.tar"))[..])
        .unpack(into)
        .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_database_of_format_1_keeps_its_holds_history_and_plugin() {
    let old = Fixture::unpack(1, "meta.db", "objects");
    let commands = [
        "hold list",
        "runs",
        "lease history",
        "plugin history kv-ttl",
    ];
    old.assert_outputs_kept_without_store(&commands);
    assert!(old.state().await.kv_get("tmp/old").is_some());
    run_for(
        0,
        &[
            "run",
            "--until-idle",
            "--meta-url",
            &old.url,
            "--storage",
            &old.storage,
        ],
    );
    let state = old.state().await;
    assert_eq!(
        state.kv_get("tmp/old"),
        None,
        "the old plugin acts on its old notes"
    );
    assert_eq!(state.counts().marks, 1, "the hold is kept");
}

#[tokio::test(flavor = "multi_thread")]
async fn exports_and_a_plugin_of_format_1_work_on_the_newest_dialect() {
    let mut pico = Picomq::new(Kind::Sqlite, Dialect::NEWEST, 1).await;
    unpack(1, &pico.dir().join("old"));
    pico.send(vec![Command::PutKv {
        key: "tmp/new".to_owned(),
        value: vec![1],
    }])
    .await;
    let config = r#"--kv-prefix tmp/ --plugin-config {"rules":[{"prefix":"tmp/","ttl":"1s"}]}"#;
    assert_contains(
        &pico.aedile(
            0,
            &format!("plugin test DIR/old/kv_ttl.wasm --state DIR/old/state --at +1h --attacks 0 {config}"),
        ),
        "tmp/old",
    );
    pico.aedile(0, "plugin import DIR/old/bundle");
    let last = pico.last().await;
    pico.aedile(0, "run --until-idle");
    assert!(
        pico.accepted_after(0).await.0 > last,
        "the plugin wrote its notes"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_database_of_format_2_keeps_its_records_files_and_plugins() {
    let old = Fixture::unpack(2, "meta.db", "objects");
    let commands = [
        "status",
        "hold list",
        "runs",
        "lease history",
        "plugin history archive",
        "plugin history retention",
        "plugin history orphans",
    ];
    old.assert_outputs_kept_without_store(&commands);
    let reader = Reader::open(&old.url.parse().unwrap(), &wait::clock()).await;
    let reader = reader.unwrap();
    let state = reader.view().await.unwrap().state;
    assert!(aedile_picomq::usage::latest(&state).unwrap().complete);

    let aedile = |code, line: &str| {
        let args: Vec<_> = line.split(' ').chain(["--json"]).collect();
        json_with(code, &args, &old.variables())
    };
    // The database has recorded the directory in which it was written.
    aedile(5, "plan");
    aedile(0, "store confirm");
    let plan = aedile(0, "plan");
    let plugins = plan["plugins"].as_array().unwrap().iter();
    let plugins: Vec<_> = plugins
        .map(|plugin| plugin["plugin"].as_str().unwrap())
        .collect();
    assert_eq!(
        plugins,
        [
            "archive", "backup", "cleaner", "expiry", "orphans", "parts", "scrub"
        ]
    );
    assert_eq!(plan["problems"], json!([]));

    let files = old.dir.path().join("objects/aedile/data/archive");
    let archived = inspect::files(&files);
    let lost = archived.keys().find(|key| key.starts_with("index/"));
    std::fs::remove_file(files.join(lost.unwrap())).unwrap();
    let pass = aedile(0, "run --until-idle");
    assert_eq!(inspect::files(&files), archived, "{pass}");
    let state = reader.view().await.unwrap().state;
    assert_eq!(state.counts().marks, 1, "the hold is kept");
    reader.close().await;

    // Only a revision from before `scrub` needed this grant receives it.
    aedile(0, "plugin revoke scrub storage.read");
    let grants = aedile(0, "plugin set scrub --every 2m")["record"]["grants"].to_string();
    assert!(!grants.contains("storage.read"), "{grants}");
}

#[test]
fn a_store_of_format_2_keeps_its_address_when_it_gets_an_alias() {
    let mut old = Fixture::unpack(2, "meta.db", "objects");
    old.json("store confirm");
    let (first, second) = (old.path("objects"), old.path("moved"));

    std::fs::rename(&first, &second).unwrap();
    old.storage = format!("-2@file://{second}");
    json_with(5, &["plan", "--json"], &old.variables());
    old.json("store confirm --alias");
    old.json("plan");

    std::fs::rename(&second, &first).unwrap();
    old.storage = format!("-2@file://{first}");
    old.json("plan");
}

#[tokio::test(flavor = "multi_thread")]
async fn exports_and_plugins_of_format_2_work_on_the_newest_dialect() {
    let pico = Picomq::new(Kind::Sqlite, Dialect::NEWEST, 1).await;
    unpack(2, &pico.dir().join("old"));
    // This module imports every function that c876ba0 added.
    pico.aedile(0, "plugin inspect DIR/old/contract.wasm");
    let flags = r#"--storage=-2@file://DIR/old/objects --plugin-config {"prefix":"/audit/"}"#;
    pico.aedile(
        0,
        &format!("plugin test DIR/old/archive.wasm --state DIR/old/state --attacks 0 {flags}"),
    );
    pico.aedile(0, "plugin import DIR/old/bundle");
    assert_contains(&pico.json("plan")["plugins"].to_string(), "archive");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_database_of_format_3_keeps_its_archive_orphan_ages_and_run_input() {
    let old = Fixture::unpack(3, "meta.db", "objects");
    let dir = old.dir.path();
    let commands = [
        "hold list",
        "runs",
        "lease history",
        "plugin history archive",
        "plugin history echo",
    ];
    old.assert_outputs_kept_without_store(&commands);
    old.assert_outputs_kept(&["backup list"]);
    let empty = format!("sqlite:{}/empty.db", dir.display());
    let lost = [
        ("AEDILE_META_URL", &*empty),
        ("AEDILE_STORAGE", &*old.storage),
    ];
    let preview = json_with(0, &["restore", "--json"], &lost);
    let then = old.recorded("restore");
    assert_superset(&preview["base"], &then["base"]);
    assert_superset(&preview["streams"], &then["streams"]);

    // A grace period that started again would keep the orphan.
    old.json("store confirm");
    let pass = old.json("run --until-idle --orphan-grace 1m");
    assert_eq!(pass["totals"]["deleted"], 1, "{pass}");
    let reader = Reader::open(&old.url.parse().unwrap(), &wait::clock()).await;
    let reader = reader.unwrap();
    let state = reader.view().await.unwrap().state;
    reader.close().await;
    let input = state.kv_get("aedile/kv/echo/input").unwrap();
    assert_eq!(input, br#"{"from":"946db57"}"#);
    assert_eq!(state.counts().marks, 1, "the hold is kept");

    let bundle = dir.join("bundle");
    old.json("plugin remove echo");
    old.json(&format!("plugin import {}", bundle.display()));
}

/// A copy of a release's fixture, which `tests/fixtures/README.md` describes.
struct Fixture {
    dir: TempDir,
    url: String,
    storage: String,
}

impl Fixture {
    fn format_4() -> Self {
        Self::unpack(4, "meta.db", "objects")
    }

    fn unpack(format: u32, database: &str, store: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        unpack(format, dir.path());
        Self {
            url: format!("sqlite:{}/{database}", dir.path().display()),
            storage: format!("-2@file://{}/{store}", dir.path().display()),
            dir,
        }
    }

    fn variables(&self) -> [(&str, &str); 2] {
        [
            ("AEDILE_META_URL", &self.url),
            ("AEDILE_STORAGE", &self.storage),
        ]
    }

    fn json(&self, line: &str) -> Value {
        let args: Vec<_> = line.split(' ').chain(["--json"]).collect();
        json_with(0, &args, &self.variables())
    }

    /// What the release printed for a command.
    fn recorded(&self, command: &str) -> Value {
        let file = format!("{}.json", command.replace(' ', "-"));
        serde_json::from_slice(&std::fs::read(self.dir.path().join(file)).unwrap()).unwrap()
    }

    fn assert_outputs_kept(&self, commands: &[&str]) {
        for command in commands {
            assert_superset(&self.json(command), &self.recorded(command));
        }
    }

    /// The same for commands that are given only the database.
    fn assert_outputs_kept_without_store(&self, commands: &[&str]) {
        for command in commands {
            let flags = ["--json", "--meta-url", &self.url];
            let args: Vec<_> = command.split(' ').chain(flags).collect();
            assert_superset(&json_for(0, &args), &self.recorded(command));
        }
    }

    /// Starts the node `new`.
    fn node(&self, more: &[&str]) -> Node {
        self.json("store confirm");
        let args = [&["--heartbeat", "1s"], more].concat();
        Node::start_with("new", self.dir.path(), &args, &self.variables())
    }

    /// Waits until the status of a plugin on the node `new` meets a condition, which also gets the
    /// database's time. Returns that status.
    async fn status(&self, plugin: &str, condition: impl Fn(&Value, i64) -> bool) -> Value {
        let poll = async || {
            let mut shown = self.json(&format!("plugin show {plugin}"));
            let status = shown["cluster"]["status"].take();
            let now = shown["now"].as_i64().unwrap();
            let leads = shown["cluster"]["node"] == "new" && shown["cluster"]["leads"] == true;
            (leads && condition(&status, now)).then_some(status)
        };
        wait::until(plugin, BOUND, poll).await.0
    }

    async fn state(&self) -> State {
        inspect::state(&mut inspect::connect(&self.url).await).await
    }
}

fn text<'a>(state: &'a State, key: &str) -> &'a str {
    std::str::from_utf8(state.kv_get(key).expect(key)).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_database_of_format_4_keeps_its_record_of_composites_and_its_lineage() {
    let old = Fixture::format_4();
    old.assert_outputs_kept(&["runs", "lease history", "backup list"]);
    let excluded = async || {
        let state = old.state().await;
        let lineage = serde_json::from_str::<Value>(text(&state, "aedile/backup/lineage"));
        lineage.unwrap()["excluded"].take()
    };
    let abandoned = excluded().await["abandoned"].take();
    assert_eq!(abandoned["first_object"], 21);

    // Without the lineage, a restore could not choose between the two chains.
    let restore = format!(
        "restore --meta-url sqlite:{}/empty.db",
        old.dir.path().display()
    );
    let (preview, then) = (old.json(&restore), old.recorded("restore"));
    assert_superset(&preview["base"], &then["base"]);
    assert_superset(&preview["streams"], &then["streams"]);

    // A confirmation reads the lineage and writes it back.
    old.json("store confirm");
    assert_superset(&excluded().await["abandoned"], &abandoned);
    assert_eq!(old.json("backup now")["name"], then["base"]["chain"]);

    // Composite 11 is gone, so only the record names its parts.
    let stored = || {
        let objects = old.dir.path().join("objects");
        (0..21)
            .filter(|&id| objects.join(object_key(id)).exists())
            .collect::<Vec<_>>()
    };
    let mut expected = stored();
    assert!(!expected.contains(&11));
    expected.retain(|id| ![8, 9, 10].contains(id));
    let pass = old.json("run --until-idle --min-age 0s");
    assert_eq!(pass["totals"]["parts"], 3, "{pass}");
    assert_eq!(stored(), expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_database_of_format_4_keeps_its_requests_state_version_and_scoped_grants() {
    let old = Fixture::format_4();
    old.assert_outputs_kept(&[
        "runs requested",
        "plugin history jobs",
        "plugin keys list jobs",
    ]);
    // A name is checked against the grant only if the node has PicoMQ's address.
    let closed = Port::reserve().unwrap();
    let mut node = old.node(&["--picomq-url", &format!("http://{}", closed.address())]);

    let recorded = old.recorded("runs requested");
    let queue = &recorded["requests"].as_array().unwrap()[..3];
    let expected = [("retrying", 2), ("waiting", 1), ("waiting", 1)];
    for (then, (state, attempts)) in queue.iter().zip(expected) {
        assert_eq!(then["state"], state);
        let id = then["id"].as_str().unwrap();
        let now = old.json(&format!("runs show {id} --wait"))["request"].take();
        assert_eq!(now["state"], "succeeded", "{now}");
        assert_eq!(now["attempts"], attempts, "{now}");
    }
    old.json(r#"plugin run jobs --input "/copy/a" --wait"#);
    old.json(r#"plugin run jobs --input "/other" --wait"#);
    assert_eq!(node.stop(), Some(0));
    assert_eq!(
        text(&old.state().await, "aedile/kv/shared/jobs").trim_end(),
        r#""first" "second" "retry" "waiting" none "/copy/a":allowed "/other":denied"#
    );

    // Revision 1 knows only state version 1.
    let refused = run_with(&["plugin", "rollback", "jobs"], &old.variables());
    assert_eq!(refused.status.code(), Some(6), "{refused:?}");
    old.json("plugin keys set-version jobs 1");
    assert_eq!(
        old.json("plugin rollback jobs")["record"]["version"],
        "1.0.0"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn schedules_of_format_4_continue_without_a_lost_or_extra_run() {
    const YEAR_MS: i64 = 365 * 24 * 3_600_000;
    /// The next 29 February that is a Monday.
    const LEAP_MONDAY_MS: i64 = 2_340_316_800_000;

    let old = Fixture::format_4();
    let before = old.state().await;
    let (last_run, _) = text(&before, "aedile/plugin-interval/interval-later")
        .split_once(' ')
        .unwrap();
    let in_a_year = last_run.parse::<i64>().unwrap() + YEAR_MS;
    let started = wait::clock().unix().0;
    let mut node = old.node(&[]);

    // Each plugin has ticked once. One more tick makes up for all the runs that it has missed.
    let schedules = [
        ("interval-due", true),
        ("cron-due", true),
        ("interval-later", started > in_a_year),
        ("cron-later", started > LEAP_MONDAY_MS),
    ];
    for (plugin, is_due) in schedules {
        let is_idle = |status: &Value, now| {
            let next = status["next"].as_i64();
            next.is_some_and(|next| next > now) && status["ticks"].as_u64() >= Some(is_due.into())
        };
        let next = old.status(plugin, is_idle).await["next"].as_i64().unwrap();
        if !is_due {
            let due = if plugin == "cron-later" {
                LEAP_MONDAY_MS
            } else {
                in_a_year
            };
            assert!(
                (next - due).abs() < 60_000,
                "{plugin}: {next} instead of {due}"
            );
        }
    }
    assert_eq!(node.stop(), Some(0));
    let after = old.state().await;
    for (plugin, is_due) in schedules {
        let key = format!("aedile/kv/{plugin}/ticks");
        assert_eq!(text(&before, &key), "1", "{plugin}");
        assert_eq!(
            text(&after, &key),
            if is_due { "2" } else { "1" },
            "{plugin}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_canary_of_format_4_continues_and_is_promoted() {
    let old = Fixture::format_4();
    old.assert_outputs_kept(&["plugin history trial"]);
    let _node = old.node(&[]);
    let canary = old
        .status("trial", |status, _| status["wanted"]["done"] == 1)
        .await;
    assert_eq!(canary["wanted"]["state"], "canary");
    assert_eq!(canary["version"], "1.0.0");

    // This adds the second of the canary's two runs.
    old.json("plugin run trial --wait");
    old.status("trial", |status, _| status["version"] == "2.0.0")
        .await;
    let history = old.json("plugin history trial");
    assert_eq!(history["revisions"][0]["action"], "promote");
}
