//! The `multipart` and `versions` plugins against Moto, an independent S3 server.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use std::collections::BTreeSet;

use aedile_state::{Command, NodeId};
use aedile_storage::LeftoverKind::{Upload, Version};
use aedile_storage::{
    Leftover, LeftoverKind, LeftoverPage, StorageUri, Store, StoreOptions, object_key,
};
use aedile_tests_support::binary::{self};
use aedile_tests_support::catalog;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::{BOUND, Environment};
use aedile_tests_support::moto::Moto;
use aedile_tests_support::wait::{clock, until};
use serde_json::Value;

const KEYS: [(&str, &str); 2] = [
    ("AWS_ACCESS_KEY_ID", "test"),
    ("AWS_SECRET_ACCESS_KEY", "test"),
];
const BOTH: &str = "--enable multipart,versions --version-grace 1s";

/// A cluster on Moto. Objects 0 and 1 are live, and the following ones are marked.
struct Bucket {
    env: Environment,
    server: Moto,
    store: Store,
}

impl Bucket {
    /// Writes the objects before versioning is enabled, so their version id is `null`.
    async fn new(marked: usize) -> Self {
        let env = Environment::without_bytes(Kind::Sqlite, 2, marked).await;
        let server = Moto::start(None).await;
        let uri: StorageUri = server.uri().parse().unwrap();
        let uri = uri.with_variables(KEYS.map(|(name, value)| (name.to_owned(), value.to_owned())));
        let store = Store::open(&uri, StoreOptions::default(), clock()).unwrap();
        let bucket = Self { env, server, store };
        for key in bucket.env.catalog.keys() {
            bucket.put(&key).await;
        }
        bucket
    }

    async fn put(&self, key: &str) {
        self.server.put(key, &catalog::content(key)).await;
    }

    async fn set_versioning(&self, status: &str) {
        let body =
            format!("<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>");
        self.server.put("?versioning", body.as_bytes()).await;
    }

    async fn list(&self, kind: LeftoverKind) -> LeftoverPage {
        let mut page = self.store.leftovers(kind, None, 1000).await.unwrap();
        page.entries
            .retain(|entry| !entry.key.starts_with("aedile/backup/"));
        page
    }

    /// The keys that have uploads, or noncurrent versions.
    async fn keys(&self, kind: LeftoverKind) -> BTreeSet<String> {
        let entries = self.list(kind).await.entries.into_iter();
        entries
            .filter(|entry| !entry.current)
            .map(|entry| entry.key)
            .collect()
    }

    async fn current(&self) -> Vec<Leftover> {
        let entries = self.list(Version).await.entries.into_iter();
        entries.filter(|entry| entry.current).collect()
    }

    /// Waits until every version is a second old.
    async fn outlast_grace(&self) {
        until("the grace period ends", BOUND, async || {
            let page = self.list(Version).await;
            let now = page.store_time?.0;
            page.entries
                .iter()
                .all(|entry| entry.created.0 + 1000 <= now)
                .then_some(())
        })
        .await;
    }

    /// Writes the configuration file. With one entry per page, every history spans pages.
    fn config(&self) -> String {
        let path = self.env.dir().join("aedile.toml");
        let mut text = format!(
            "meta-url = '{}'\nstorage = '{}'\n",
            self.env.url(),
            self.server.uri()
        );
        for plugin in ["multipart", "versions"] {
            text += &format!(
                "[plugins.{plugin}]\nconfig = {{ page-size = 1, pages-per-tick = 2 }}\n\
                 schedule = {{ interval = '200ms', jitter = '0s' }}\n"
            );
        }
        if !path.exists() {
            std::fs::write(&path, text).unwrap();
        }
        path.display().to_string()
    }

    fn aedile(&self, code: i32, command: &str) -> Value {
        let config = self.config();
        let args: Vec<_> = command
            .split(' ')
            .chain(["--json", "--config", &config])
            .collect();
        binary::json_with(code, &args, &KEYS)
    }

    /// The numbers of planned aborts and purges.
    fn plan(&self, flags: &str) -> [usize; 2] {
        let plan = self.aedile(0, &format!("plan {flags}"));
        ["AbortUpload", "PurgeVersion"].map(|name| {
            let commands = plan["commands"].as_array().unwrap().iter();
            commands
                .filter(|command| command["command"] == name)
                .count()
        })
    }

    fn fails(&self, command: &str, cause: &str) {
        let output = self.aedile(6, command).to_string();
        assert!(output.contains(cause), "{output}");
    }
}

fn keys(ids: &[u64]) -> BTreeSet<String> {
    ids.iter()
        .map(|id| object_key(*id))
        .chain(["backup".to_owned()])
        .collect()
}

/// Each key has an upload and old versions. Object 0 is live, 2 is held, 3 and 4 are deleted,
/// 5 is reserved, and 900 has not been issued.
async fn mixed_bucket() -> Bucket {
    let bucket = Bucket::new(3).await;
    bucket.set_versioning("Enabled").await;
    let reserve = Command::PrepareObject {
        node: NodeId(1),
        node_epoch: 1,
        count: 1,
        ttl_ms: 3_600_000,
        now_ms: clock().unix().0,
    };
    catalog::append(&mut bucket.env.raw().await, vec![reserve]).await;
    for key in keys(&[0, 2, 3, 4, 5, 900]) {
        bucket.put(&key).await;
        bucket.put(&key).await;
        bucket.server.begin_upload(&key).await;
    }
    for id in [3, 900] {
        bucket.server.send("DELETE", &object_key(id), b"").await;
    }
    bucket.aedile(0, "hold add 2");
    bucket.aedile(0, "run --until-idle");
    bucket.outlast_grace().await;
    bucket
}

async fn assert_only_eligible_entries_are_gone(bucket: &Bucket, current: &[Leftover]) {
    assert_eq!(bucket.keys(Upload).await, keys(&[2, 5, 900]));
    assert_eq!(bucket.keys(Version).await, keys(&[0, 2, 5, 900]));
    assert_eq!(bucket.current().await, current);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pass_removes_exactly_what_the_plan_shows() {
    let bucket = mixed_bucket().await;
    let (before, current) = (bucket.list(Version).await.entries, bucket.current().await);
    assert_eq!(bucket.plan("--enable versions --version-grace 1h"), [0, 0]);
    bucket.aedile(0, "hold add stream:0");
    assert_eq!(bucket.plan(BOTH), [3, 0]);
    bucket.aedile(0, "hold rm stream:0");
    // Three versions of each deleted object, and the first delete marker of object 3.
    assert_eq!(bucket.plan(BOTH), [3, 7]);
    assert_eq!(bucket.list(Version).await.entries, before);
    assert_eq!(bucket.keys(Upload).await.len(), 7);

    let plan = bucket.aedile(0, &format!("plan {BOTH}"));
    let pass = bucket.aedile(0, &format!("run --until-idle {BOTH}"));
    assert_only_eligible_entries_are_gone(&bucket, &current).await;
    let after = bucket.list(Version).await.entries;
    assert_eq!(after.len(), before.len() - 7);

    let size = |entries: &[Leftover]| entries.iter().map(|entry| entry.size).sum::<u64>();
    // The total also covers the earlier deletes, which freed nothing.
    for report in [plan, pass, bucket.aedile(0, "status")] {
        assert_eq!(report["reclaimed"]["bytes"], size(&before) - size(&after));
        assert_eq!(
            report["reclaimed"]["unknown_size_objects"], 3,
            "the uploads"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wal_versions_need_their_own_grace_and_a_purged_delete_counts_once() {
    const WAL: &str = "C4CA4238A0B923820DCC509A6F75849B/_kafka_picomq/1/7/wal/";
    let bucket = Bucket::new(1).await;
    bucket.set_versioning("Enabled").await;
    let (deleted, current) = (format!("{WAL}0-64"), format!("{WAL}64-128"));
    bucket.put(&deleted).await;
    bucket.put(&current).await;
    bucket.server.send("DELETE", &deleted, b"").await;
    bucket.aedile(0, "run --until-idle");
    bucket.outlast_grace().await;
    let usage = bucket.aedile(0, "usage");
    assert_eq!(usage["wal_version_bytes"], catalog::content(&deleted).len());
    let usage = bucket.aedile(0, "usage --wal-version-grace 30d");
    let command = usage["categories"]["noncurrent_versions"]["command"].as_str();
    assert!(
        command.unwrap().ends_with("--wal-version-grace 30d"),
        "{usage}"
    );

    let data = "--enable versions --version-grace 1s";
    bucket.aedile(0, &format!("run --until-idle {data}"));
    assert_eq!(bucket.aedile(0, "status")["reclaimed"]["objects"], 1);
    assert_eq!(bucket.keys(Version).await, [deleted].into());
    assert_eq!(
        bucket.plan(&format!("{data} --wal-version-grace 1h")),
        [0, 0]
    );
    let all = format!("{data} --wal-version-grace 1s");
    bucket.aedile(0, "hold add stream:0");
    assert_eq!(bucket.plan(&all), [0, 0]);
    bucket.aedile(0, "hold rm stream:0");

    let before = bucket.current().await;
    bucket.aedile(0, &format!("run --until-idle {all}"));
    assert_eq!(bucket.keys(Version).await, BTreeSet::new());
    assert_eq!(bucket.current().await, before);
    assert_eq!(bucket.aedile(0, "status")["reclaimed"]["objects"], 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn own_files_lose_their_noncurrent_versions_and_can_be_purged_despite_a_folder_marker() {
    let bucket = Bucket::new(1).await;
    bucket.set_versioning("Enabled").await;
    let (deleted, replaced) = ("aedile/data/notes/old", "aedile/data/notes/report");
    for key in [deleted, replaced, replaced] {
        bucket.put(key).await;
    }
    bucket.server.send("DELETE", deleted, b"").await;
    bucket.aedile(0, "run --until-idle");
    bucket.outlast_grace().await;
    assert_eq!(bucket.plan("--enable versions --version-grace 1h"), [0, 0]);
    let before = bucket.current().await;
    bucket.aedile(0, "run --until-idle --enable versions --version-grace 1s");
    assert_eq!(bucket.keys(Version).await, BTreeSet::new());
    assert_eq!(bucket.current().await, before);

    bucket.server.put("aedile/data/", b"").await;
    let warnings = bucket.aedile(0, "uninstall --purge --yes")["warnings"].to_string();
    assert!(warnings.contains("noncurrent versions"), "{warnings}");
    let left = bucket.store.list("aedile/", None, 10).await.unwrap();
    assert!(
        left.iter().all(|upload| upload.key.ends_with('/')),
        "{left:?}"
    );
}

/// A guest that passes these entries to a function, claiming that each is old and eligible.
fn removing_guest(
    interface: &str,
    function: &str,
    record_bytes: usize,
    entries: &[Leftover],
) -> Vec<u8> {
    const RECORDS: usize = 8192;
    const STRINGS: usize = 16384;
    let (mut records, mut strings) = (Vec::new(), String::new());
    for entry in entries {
        for text in [&entry.key, &entry.id] {
            for word in [STRINGS + strings.len(), text.len()] {
                records.extend(u32::try_from(word).unwrap().to_le_bytes());
            }
            strings += text;
        }
        records.resize(records.len().next_multiple_of(record_bytes), 0);
    }
    let records: String = records.iter().map(|byte| format!("\\{byte:02x}")).collect();
    let count = entries.len();
    let text = format!(
        r#";; grants: {interface}.{function}
        (import "aedile:maintenance/{interface}@0.1.0" "{function}" (func $remove (param i32 i32 i32)))
        (data (i32.const {RECORDS}) "{records}")
        (data (i32.const {STRINGS}) "{strings}")
        (func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32)
            (call $remove (i32.const {RECORDS}) (i32.const {count}) (i32.const 2048))
            (i32.const 1024))"#
    );
    aedile_tests_support::guests::module(function, &text)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_host_rechecks_whatever_a_plugin_asks_to_remove() {
    let bucket = mixed_bucket().await;
    let current = bucket.current().await;
    let dir = bucket.env.dir().join("plugins");
    std::fs::create_dir(&dir).unwrap();
    for (kind, interface, function, size) in [
        (Upload, "uploads", "abort", 40),
        (Version, "versions", "purge", 48),
    ] {
        let mut entries = bucket.list(kind).await.entries;
        // An eligible key with no id, and with the id of another key's entry.
        let foreign = entries
            .iter()
            .find(|entry| entry.key == "backup")
            .unwrap()
            .clone();
        for id in [String::new(), foreign.id] {
            entries.push(Leftover::new(kind, object_key(3), id, foreign.created));
        }
        let path = dir.join(function);
        std::fs::write(
            path.with_extension("wasm"),
            removing_guest(interface, function, size, &entries),
        )
        .unwrap();
        std::fs::write(
            path.with_extension("toml"),
            format!("grants = ['{interface}.{function}']"),
        )
        .unwrap();
    }
    let flags = format!("--plugin-dir {} --version-grace", dir.display());
    assert_eq!(bucket.plan(&format!("{flags} 1h")), [3, 0]);
    bucket.aedile(0, &format!("run --until-idle {flags} 1s"));
    assert_only_eligible_entries_are_gone(&bucket, &current).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unsuitable_store_or_setting_is_named_and_nothing_is_purged() {
    let bucket = Bucket::new(1).await;
    let pass = format!("run --until-idle {BOTH}");
    bucket.env.put_all();
    let local = bucket
        .aedile(
            6,
            &format!("plan {BOTH} --storage {}", bucket.env.storage()),
        )
        .to_string();
    for cause in [
        "cannot be listed in a local directory",
        "it is a local directory",
    ] {
        assert!(local.contains(cause), "{local}");
    }
    bucket.fails(&format!("plan {BOTH}"), "does not have versioning enabled");
    bucket.set_versioning("Enabled").await;
    bucket.fails(
        "run --until-idle --enable versions",
        "--version-grace is not set",
    );
    bucket.outlast_grace().await;
    bucket.set_versioning("Suspended").await;
    bucket.fails(&pass, "Suspended");
    bucket.set_versioning("Enabled").await;
    // As after restoring a database backup: the catalog lists an object that has been deleted.
    bucket.server.send("DELETE", &object_key(0), b"").await;
    bucket.fails(&pass, "aedile store confirm");
    assert_eq!(bucket.keys(Version).await, [0, 2].map(object_key).into());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hold_on_a_deleted_object_keeps_its_versions() {
    let bucket = Bucket::new(2).await;
    bucket.set_versioning("Enabled").await;
    bucket.aedile(0, "run --until-idle");
    bucket.aedile(0, "hold add 2");
    bucket.outlast_grace().await;
    bucket.aedile(0, &format!("run --until-idle {BOTH}"));
    assert_eq!(bucket.keys(Version).await, [object_key(2)].into());
}
