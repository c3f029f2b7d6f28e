//! The plugins that ship and are off until they are enabled, on stores that
//! PicoMQ wrote: what their dry run says, what they then do, and nothing else.

use std::collections::BTreeSet;
use std::path::PathBuf;

use aedile_state::{Command, Operation, State, StreamId};
use aedile_storage::object_key;
use aedile_tests_support::captured::Captured;
use aedile_tests_support::{binary, catalog, checksums, inspect};
use serde_json::Value;

struct Environment {
    captured: Captured,
    config: PathBuf,
}

impl Environment {
    /// A large store of PicoMQ's, with this configuration file.
    fn new(config: &str) -> Self {
        Self::of("store-b", config)
    }

    fn of(name: &'static str, config: &str) -> Self {
        let captured = Captured::unpack(name);
        let file = captured.dir().join("aedile.toml");
        std::fs::write(&file, config).expect("written");
        Self {
            captured,
            config: file,
        }
    }

    fn command(&self, code: i32, command: &[&str]) -> Value {
        let (url, storage) = (self.captured.meta_url(), self.captured.storage());
        let config = self.config.to_str().expect("UTF-8");
        let cluster_flags = [
            "--meta-url",
            &url,
            "--storage",
            &storage,
            "--config",
            config,
            "--json",
        ];
        binary::json_for(code, &[command, &cluster_flags[..]].concat())
    }

    /// What a pass would do; the plan writes nothing.
    fn plan(&self) -> Value {
        let before = inspect::files(self.captured.dir());
        let plan = self.command(0, &["plan", "--all"]);
        assert_eq!(
            inspect::files(self.captured.dir()),
            before,
            "the plan wrote"
        );
        plan
    }

    fn pass(&self, code: i32) -> Value {
        self.command(code, &["run", "--until-idle"])
    }

    async fn state(&self) -> State {
        let mut raw = inspect::connect(&self.captured.meta_url()).await;
        let state = inspect::state(&mut raw).await;
        raw.close().await.expect("closed");
        state
    }

    async fn append(&self, commands: Vec<Command>) {
        let mut raw = inspect::connect(&self.captured.meta_url()).await;
        catalog::append(&mut raw, commands).await;
        raw.close().await.expect("closed");
    }

    fn object(&self, id: u64) -> PathBuf {
        self.captured.objects().join(object_key(id))
    }
}

/// The commands of one plugin in a plan, by name.
fn commands<'a>(plan: &'a Value, plugin: &str) -> Vec<&'a str> {
    let all = plan["commands"].as_array().expect("a list of commands");
    all.iter()
        .filter(|command| command["plugin"] == plugin)
        .map(|command| command["command"].as_str().expect("a name"))
        .collect()
}

fn json(state: &State, key: &str) -> Value {
    let bytes = state
        .kv_get(key)
        .unwrap_or_else(|| panic!("{key} is missing"));
    serde_json::from_slice(bytes).expect("JSON")
}

fn findings(state: &State) -> Vec<(u64, Value)> {
    let prefix = "aedile/kv/scrub/found/";
    state
        .kv_scan(prefix, None)
        .map(|(key, _)| {
            (
                key[prefix.len()..].parse().expect("an id"),
                json(state, key),
            )
        })
        .collect()
}

#[tokio::test]
async fn scrub_accepts_a_captured_store_and_detects_damage() {
    let config = "[plugins.scrub]\nenabled = true\n";
    // A real node wrote this one, with real bytes.
    let whole = Environment::of("node-a", config);
    let planned = whole.plan();
    assert!(!commands(&planned, "scrub").is_empty(), "{planned}");
    let before = whole.state().await;
    let live = inspect::live(&before);
    assert_eq!(live.len(), 36);
    whole.pass(0);
    let after = whole.state().await;
    assert_eq!(json(&after, "aedile/kv/scrub/pass")["checked"], 36);
    assert_eq!(json(&after, "aedile/kv/scrub/pass")["ended"], true);
    assert_eq!(findings(&after), []);
    assert_eq!(inspect::live(&after), live);

    let damaged = Environment::of("node-a", config);
    let mut ids = live.iter().copied();
    let (gone, cut) = (ids.nth(5).expect("many"), ids.nth(5).expect("many"));
    std::fs::remove_file(damaged.object(gone)).expect("removed");
    let bytes = std::fs::read(damaged.object(cut)).expect("read");
    std::fs::write(damaged.object(cut), &bytes[..bytes.len() - 1]).expect("cut");
    damaged.pass(6);
    let after = damaged.state().await;
    let found = findings(&after);
    assert_eq!(
        found.iter().map(|(id, _)| *id).collect::<Vec<_>>(),
        [gone, cut]
    );
    assert!(
        found
            .iter()
            .all(|(_, finding)| finding["confirmed"] == true),
        "{found:?}"
    );
    assert_eq!(found[0].1["wrong"], "missing");
    assert_eq!(found[1].1["wrong"]["size"], bytes.len() as u64 - 1);
    assert_eq!(inspect::live(&after), live, "it reports and takes nothing");
    // Every pass fails until the objects are restored.
    damaged.pass(6);
    for id in [gone, cut] {
        std::fs::copy(whole.object(id), damaged.object(id)).expect("copied");
    }
    damaged.pass(0);

    // It also reports on a store that has lost too much to be cleaned.
    let refused = Environment::of("node-a", config);
    for &id in live.iter().skip(2) {
        std::fs::remove_file(refused.object(id)).expect("removed");
    }
    refused.pass(5);
    assert_eq!(findings(&refused.state().await).len(), 34);
}

/// A name as PicoMQ notes it.
fn name(stream: u64) -> Vec<u8> {
    [&[1][..], &stream.to_be_bytes(), &[0; 40]].concat()
}

/// Bytes of a stream's own objects above its start.
fn kept(state: &State, stream: StreamId) -> u64 {
    let start = state.stream(stream).expect("the stream").start_offset;
    let objects = state.stream_objects_after(stream, None);
    objects
        .filter(|object| {
            object
                .ranges
                .as_slice()
                .iter()
                .any(|range| range.end_offset > start)
        })
        .map(|object| object.size)
        .sum()
}

#[tokio::test]
async fn retention_trims_and_trimmed_removes_the_objects() {
    let env = Environment::new(
        "[plugins.retention]\nenabled = true\n[plugins.retention.config]\n\
         rules = [{ streams = \"/logs/\", max-bytes = 500 }, { streams = \"/old/\", max-age = \"1h\" }]\n\
         [plugins.trimmed]\nenabled = true\n",
    );
    let (by_size, by_age) = (StreamId(0), StreamId(1));
    let put = |key: &str, stream: StreamId| Command::PutKv {
        key: key.to_owned(),
        value: name(stream.0),
    };
    env.append(vec![
        put("/logs/a", by_size),
        put("/old/b", by_age),
        put("/else", StreamId(2)),
    ])
    .await;
    let before = env.state().await;
    assert!(
        kept(&before, by_size) > 500,
        "the capture has enough to trim"
    );
    let plan = env.plan();
    assert_eq!(commands(&plan, "retention").len(), 2, "{plan}");
    env.pass(0);
    let after = env.state().await;
    for stream in before.streams_after(None) {
        let now = after.stream(stream.id).expect("still there");
        if stream.id == by_size {
            assert!(now.start_offset > stream.start_offset && now.start_offset < now.end_offset);
        } else if stream.id == by_age {
            // All of the capture is years old.
            assert_eq!(now.start_offset, now.end_offset);
        } else {
            assert_eq!(now, stream, "no rule speaks of it");
        }
    }
    let left = kept(&after, by_size);
    assert!(left >= 500, "{left} bytes are kept");
    // What was trimmed away left the catalog, and then the storage; nothing else.
    env.pass(0);
    let last = env.state().await;
    let (had, has) = (inspect::live(&before), inspect::live(&last));
    let gone: BTreeSet<u64> = had.difference(&has).copied().collect();
    assert!(!gone.is_empty());
    for &id in &gone {
        let object = before
            .object(aedile_state::ObjectId(id))
            .expect("it was live");
        let range = object.ranges.as_slice()[0];
        let start = last.stream(range.stream).expect("the stream").start_offset;
        assert!(range.end_offset <= start, "{id} held readable data");
        assert!(!env.object(id).exists(), "{id} is still there");
    }
    let bytes = checksums::read(&env.captured.objects());
    assert!(has.iter().all(|&id| bytes.contains_key(&object_key(id))));
    assert_eq!(
        last.marks_after(None)
            .filter(|(_, _, of)| *of == Operation::Delete)
            .count(),
        0
    );
    assert_eq!(commands(&env.plan(), "retention"), Vec::<&str>::new());
}

#[tokio::test]
async fn kv_ttl_deletes_only_matching_keys() {
    let env = Environment::new(
        "[plugins.kv-ttl]\nenabled = true\nkv-prefixes = [\"sessions/\"]\n\
         [plugins.kv-ttl.config]\nrules = [{ prefix = \"sessions/\", ttl = \"1ms\" }]\n",
    );
    let put = |key: &str| Command::PutKv {
        key: key.to_owned(),
        value: b"x".to_vec(),
    };
    env.append(vec![
        put("sessions/1"),
        put("sessions/2"),
        put("session"),
        put("/a/stream"),
    ])
    .await;
    let before = env.state().await;
    assert!(!commands(&env.plan(), "kv-ttl").is_empty());
    env.pass(0);
    env.pass(0);
    let after = env.state().await;
    let keys = |state: &State| -> BTreeSet<String> {
        state
            .kv_scan("", None)
            .map(|(key, _)| key.to_owned())
            .collect()
    };
    let gone: Vec<_> = keys(&before).difference(&keys(&after)).cloned().collect();
    assert_eq!(gone, ["sessions/1", "sessions/2"]);
}

#[test]
fn optional_plugins_run_only_when_configured() {
    let env = Environment::new("");
    let plan = env.plan();
    let ran = plan["plugins"].as_array().expect("a list");
    let names: BTreeSet<&str> = ran
        .iter()
        .filter_map(|plugin| plugin["plugin"].as_str())
        .collect();
    assert_eq!(
        names,
        BTreeSet::from(["backup", "cleaner", "expiry", "parts"])
    );
    let env = Environment::new("[plugins.retention]\nenabled = true\n");
    let (url, storage) = (env.captured.meta_url(), env.captured.storage());
    let config = env.config.to_str().expect("UTF-8");
    let output = binary::run(&[
        "plan",
        "--meta-url",
        &url,
        "--storage",
        &storage,
        "--config",
        config,
    ]);
    let printed = String::from_utf8_lossy(&output.stderr).into_owned()
        + &String::from_utf8_lossy(&output.stdout);
    assert!(printed.contains("rules is empty"), "{printed}");
}

#[tokio::test]
async fn built_in_plugins_leave_an_empty_log_empty() {
    let dir = tempfile::tempdir().expect("a directory");
    let config = dir.path().join("aedile.toml");
    let settings = r#"
        plugins.retention = { enabled = true, config.rules = [{ streams = "/", max-age = "1d" }] }
        plugins.kv-ttl = { enabled = true, kv-prefixes = ["tmp/"], config.rules = [{ prefix = "tmp/", ttl = "1h" }] }
    "#;
    std::fs::write(&config, settings).expect("written");
    let url = format!("sqlite:{}/meta.db", dir.path().display());
    binary::run_for(
        0,
        &[
            "run",
            "--until-idle",
            "--enable=scrub,orphans,trimmed",
            "--confirm-empty-store",
            "--min-age=1h",
            &format!("--config={}", config.display()),
            &format!("--meta-url={url}"),
            &format!("--storage=file://{}", dir.path().display()),
        ],
    );
    let mut raw = inspect::connect(&url).await;
    assert_eq!(raw.last().await.expect("an index"), 0);
}
