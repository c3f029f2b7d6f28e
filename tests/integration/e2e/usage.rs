//! `aedile usage` on directories, compared with independent counts.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use aedile_state::Dialect::{Base, Kafka, Proposer, Retention};
use aedile_storage::object_key;
use aedile_tests_support::binary::{self};
use aedile_tests_support::captured::{Captured, fixture};
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::Environment;
use aedile_tests_support::picomq::{Picomq, assert_contains};
use aedile_tests_support::{inspect, mock_api};
use serde_json::Value;

/// Bytes and objects by category.
#[derive(Debug, Default)]
pub(crate) struct Count(BTreeMap<&'static str, (u64, u64)>);

impl Count {
    pub(crate) fn add(&mut self, category: &'static str, bytes: u64) {
        let sum = self.0.entry(category).or_default();
        *sum = (sum.0 + bytes, sum.1 + 1);
    }

    /// Counts a directory, given the category of each data object.
    fn of(root: &Path, category: impl Fn(u64) -> &'static str) -> Self {
        let mut count = Self::default();
        for key in inspect::files(root).keys() {
            let name = match key.split_once("/DEFAULT/").map(|(_, id)| id.parse()) {
                Some(Ok(id)) => category(id),
                _ if key.contains("/wal/") || key.contains("/node-") => "wal_and_index",
                _ => "foreign",
            };
            count.add(name, root.join(key).metadata().unwrap().len());
        }
        count
    }

    /// Counts a directory by the state that was captured with it.
    fn of_fixture(root: &Path, name: &str) -> Self {
        let state: Value = serde_json::from_slice(&fixture(&format!("{name}.json"))).unwrap();
        Self::of(root, |id| {
            let find = |list: &str, field| {
                let mut entries = state[list].as_array().unwrap().iter();
                entries.find(|entry| entry.pointer(field).unwrap() == id)
            };
            if find("stream_objects", "/object_id")
                .or(find("stream_set_objects", "/object/object_id"))
                .is_some()
            {
                "live"
            } else if find("prepared", "/0").is_some() {
                "reserved"
            } else if find("mark_destroyed", "/object_id")
                .is_some_and(|mark| mark["op"] != "KeepData")
            {
                "awaiting_deletion"
            } else {
                "orphaned"
            }
        })
    }

    #[track_caller]
    pub(crate) fn assert_equals(&self, usage: &Value) {
        let number = |value: &Value| value.as_u64().unwrap_or(0);
        let reported: BTreeMap<_, _> = usage["categories"]
            .as_object()
            .unwrap()
            .iter()
            .map(|(name, found)| {
                (
                    &**name,
                    (number(&found["bytes"]), number(&found["objects"])),
                )
            })
            .filter(|(_, sum)| *sum != (0, 0))
            .collect();
        assert_eq!(reported, self.0, "{usage:#}");
        assert_eq!(
            usage["total_bytes"],
            self.0.values().map(|sum| sum.0).sum::<u64>()
        );
    }
}

/// A database URL and a storage URI.
pub(crate) struct Fixture(pub(crate) String, pub(crate) String);

impl Fixture {
    fn of(pico: &Picomq) -> Self {
        Self(
            pico.url(),
            format!("file://{}/objects", pico.dir().display()),
        )
    }

    fn variables(&self) -> [(&str, &str); 6] {
        [
            ("AEDILE_META_URL", &self.0),
            ("AEDILE_STORAGE", &self.1),
            ("AEDILE_ORPHAN_GRACE", "0s"),
            ("AEDILE_VERSION_GRACE", "1s"),
            ("AWS_ACCESS_KEY_ID", "test"),
            ("AWS_SECRET_ACCESS_KEY", "test"),
        ]
    }

    /// Runs `aedile`, asserts its exit code and returns its standard output.
    #[track_caller]
    pub(crate) fn run(&self, code: i32, line: &str) -> String {
        let output = binary::run_with(&line.split(' ').collect::<Vec<_>>(), &self.variables());
        assert_eq!(output.status.code(), Some(code), "{line}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    #[track_caller]
    pub(crate) fn usage(&self, code: i32) -> Value {
        let usage: Value = serde_json::from_str(&self.run(code, "usage --json")).unwrap();
        assert_eq!(usage["complete"], code == 0);
        usage
    }

    /// Runs the command printed for a category, and asserts that it has deleted what it promised.
    #[track_caller]
    pub(crate) fn reclaim(&self, category: &str, expected: &str) {
        let before = self.usage(0)["categories"][category].take();
        assert_eq!(before["command"], expected, "{before}");
        self.run(0, expected.strip_prefix("aedile ").unwrap());
        let left =
            before["bytes"].as_u64().unwrap() - before["reclaimable_bytes"].as_u64().unwrap();
        assert_eq!(
            self.usage(0)["categories"][category]["bytes"],
            left,
            "{expected}"
        );
    }
}

fn unpack(name: &'static str) -> (Captured, Fixture) {
    let captured = Captured::unpack(name);
    let cluster = Fixture(captured.meta_url(), captured.storage());
    (captured, cluster)
}

#[test]
fn captured_stores_are_counted_exactly_and_left_unchanged() {
    for name in ["node-a", "store-b"] {
        let (captured, cluster) = unpack(name);
        let before = inspect::files(captured.dir());
        Count::of_fixture(&captured.objects(), name).assert_equals(&cluster.usage(0));
        assert!(inspect::files(captured.dir()) == before);

        let usage: Value =
            serde_json::from_str(&cluster.run(0, "usage --json --all --price $1000000000/GB"))
                .unwrap();
        let streams = usage["live"]["streams"].as_array().unwrap();
        let ranges = streams.iter().chain([&usage["live"]["dead"]]);
        let bytes: u64 = ranges.map(|range| range["bytes"].as_u64().unwrap()).sum();
        assert_eq!(usage["categories"]["live"]["bytes"], bytes);
        assert_eq!(usage["categories"]["live"]["monthly_cost"], bytes as f64);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_dialect_is_counted_exactly() {
    for dialect in [Kafka, Proposer, Retention] {
        for name in ["log", "snap"] {
            let (pico, _) = Picomq::fixture(Kind::Sqlite, dialect, name).await;
            // Until the dialect is settled, disputed objects count as live, as under `proposer`.
            let usage = pico.json(match (dialect, name) {
                (Retention, "log") => "usage --dialect retention --trust-dialect",
                _ => "usage",
            });
            Count::of_fixture(
                &pico.dir().join("objects"),
                &format!("dialects/{dialect}/{name}"),
            )
            .assert_equals(&usage);
        }
    }
}

#[test]
fn parts_follow_their_composites() {
    let (captured, cluster) = unpack("store-c");
    let check = |code, deep, leaked, replaced| {
        let usage = cluster.usage(code);
        let category = |id| match id {
            3 | 16 | 20 => "live",
            4..=7 => deep,
            8..=10 => leaked,
            11 | 15 => replaced,
            _ => "composite_parts",
        };
        Count::of(&captured.objects(), category).assert_equals(&usage);
        usage
    };
    let (waiting, parts) = ("awaiting_deletion", "composite_parts");
    check(0, waiting, "orphaned", waiting);
    // The leaked parts have no readable index, so they could belong to any held stream.
    for (target, leaked) in [("7", "orphaned"), ("stream:1", "held")] {
        cluster.run(5, &format!("hold add {target}"));
        check(0, "held", leaked, waiting);
        cluster.run(0, &format!("hold rm {target}"));
    }
    let newest = captured.objects().join(object_key(20));
    std::fs::write(&newest, &std::fs::read(&newest).unwrap()[..30]).unwrap();
    let usage = check(5, parts, parts, parts);
    assert_contains(&usage["problems"].to_string(), "live composite 20");
    assert_eq!(usage["categories"]["orphaned"]["bytes"], Value::Null);
    assert_eq!(usage["reclaimable_bytes"], 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_reclaimable_in_a_store_that_may_be_anothers() {
    let ((small, _), (large, right)) = (unpack("node-a"), unpack("store-b"));
    let empty = Picomq::empty(Kind::Sqlite, Base).await;
    for (url, store) in [
        (small.meta_url(), &large),
        (large.meta_url(), &small),
        (empty.url(), &small),
    ] {
        let cluster = Fixture(url, store.storage());
        let usage = cluster.usage(5);
        let all = Count::of(&store.objects(), |_| "any").0;
        assert_eq!(
            usage["total_bytes"],
            all.values().map(|sum| sum.0).sum::<u64>()
        );
        assert_eq!(usage["categories"]["orphaned"]["bytes"], Value::Null);
        assert_eq!(usage["reclaimable_bytes"], 0);
        let text = cluster.run(5, "usage");
        assert!(
            text.contains("INCOMPLETE") && !text.contains("aedile run"),
            "{text}"
        );
    }
    assert_eq!(empty.json("usage")["total_bytes"], 0);
    assert_contains(&empty.aedile(2, "usage --save"), "the log is empty");
    let tripped = right.run(
        0,
        "usage --orphan-breaker-count 1 --orphan-breaker-percent 1",
    );
    assert!(
        tripped.contains("Blocked") && !tripped.contains("--enable orphans"),
        "{tripped}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn odd_files_are_counted_and_odd_names_escaped() {
    let mut pico = Picomq::new(Kind::Sqlite, Base, 2).await;
    let name = format!("/注文\x1b[2J\n\u{202e}{}", "x".repeat(5000));
    pico.send(vec![mock_api::name(&name, 0)]).await;
    let root = pico.dir().join("objects");
    let mut count = Count::of(&root, |_| "live");
    for (key, category) in [
        (&b"aedile/data/audit/1"[..], "aedile"),
        (b"reservation/_kafka_picomq/1", "wal_and_index"),
        (b"10000000/DEFAULT/1#1", "foreign"),
        (b"a b/\n", "foreign"),
        (b"caf\xe9", "foreign"),
    ] {
        let path = root.join(OsStr::from_bytes(key));
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, key).unwrap();
        count.add(category, key.len() as u64);
    }
    std::os::unix::fs::symlink(&root, root.join("loop")).unwrap();
    let usage = pico.json("usage");
    count.assert_equals(&usage);
    assert_eq!(usage["live"]["streams"][0]["name"], name);
    let text = Fixture::of(&pico).run(0, "usage --price 0,023€ --save");
    assert_contains(&text, r"/注文\u{1b}[2J\n\u{202e}x");
    assert_contains(&text, "symbolic links were not followed (1)");
    assert!(
        text.lines().all(|line| line.chars().count() <= 100),
        "{text}"
    );
    assert!(pico.state().await.kv_get("aedile/usage").unwrap().len() < 4096);

    assert_contains(
        &pico.aedile(2, "usage --price cheap"),
        "not a monthly price",
    );
    std::fs::create_dir(root.join(OsStr::from_bytes(b"\xff"))).unwrap();
    assert_contains(&pico.aedile(5, "usage"), "not UTF-8");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_only_role_is_enough() {
    let env = Environment::new(Kind::Postgres, 2, 1).await;
    let role = env
        .database()
        .role(&["SELECT ON meta_log, meta_snapshot, meta_lease"])
        .await;
    let usage = Fixture(role.unwrap(), env.storage()).usage(0);
    Count::of(&env.objects(), |id| {
        if id < 2 { "live" } else { "awaiting_deletion" }
    })
    .assert_equals(&usage);
}
