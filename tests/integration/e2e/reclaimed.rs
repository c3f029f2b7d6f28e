//! Reclaimed bytes, compared with the size of the store before and after.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use std::path::Path;

use aedile_storage::object_key;
use aedile_tests_support::binary::{self};
use aedile_tests_support::captured::Captured;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::Environment;
use aedile_tests_support::{catalog, checksums, inspect};
use serde_json::Value;

use crate::storage::on_server;

/// The bytes and the number of files below `root`.
fn stored(root: &Path) -> [u64; 2] {
    let files = checksums::read(root);
    let sizes = files
        .keys()
        .map(|key| root.join(key).metadata().unwrap().len());
    [sizes.sum(), files.len() as u64]
}

fn removed(before: [u64; 2], root: &Path) -> [u64; 2] {
    let after = stored(root);
    [before[0] - after[0], before[1] - after[1]]
}

fn reclaimed(report: &Value) -> [u64; 2] {
    ["bytes", "objects"].map(|name| report["reclaimed"][name].as_u64().unwrap())
}

fn status(url: &str) -> Value {
    binary::json_for(0, &["status", "--json", "--meta-url", url])
}

fn aedile(command: &str, url: &str, storage: &str, variables: &[(&str, &str)]) -> Value {
    let cluster_flags = ["--json", "--meta-url", url, "--storage", storage];
    let args: Vec<_> = command.split(' ').chain(cluster_flags).collect();
    binary::json_with(0, &args, variables)
}

const PASS: &str = "run --until-idle";

#[test]
fn captured_stores_shrink_by_at_least_what_is_reported() {
    // `store-b` is left out: its generator committed 40 bytes for objects of any size.
    for (name, unknown) in [("node-a", 0), ("store-c", 6)] {
        let captured = Captured::unpack(name);
        let (url, before) = (captured.meta_url(), stored(&captured.objects()));
        let [plan, pass] =
            ["plan", PASS].map(|command| aedile(command, &url, &captured.storage(), &[]));
        let truth = removed(before, &captured.objects());
        println!("{name}: removed {truth:?}, reported {}", pass["reclaimed"]);
        assert_eq!(reclaimed(&plan), truth, "{name}");
        let [bytes, objects] = reclaimed(&pass);
        assert!(bytes <= truth[0] && objects == truth[1], "{name}");
        assert_eq!(pass["reclaimed"]["unknown_size_objects"], unknown);
        assert_eq!(bytes == truth[0], unknown == 0, "{name}");
        assert_eq!(reclaimed(&status(&url)), [bytes, objects], "{name}");
    }
}

#[tokio::test]
async fn totals_skip_absent_objects_and_count_snapshot_marks_as_unknown() {
    let env = Environment::new(Kind::Sqlite, 10, 20).await;
    let (url, objects) = (env.url(), env.objects());
    std::fs::remove_file(objects.join(object_key(env.catalog.marked[3]))).unwrap();
    let before = stored(&objects);
    let first = aedile(PASS, url, &env.storage(), &[]);
    let [bytes, count] = removed(before, &objects);
    assert_eq!((reclaimed(&first), count), ([bytes, count], 19));

    let mut raw = env.raw().await;
    catalog::destroyed(&mut raw, &env.catalog.live[..4]).await;
    let snapshot = inspect::state(&mut raw).await.encode_snapshot();
    let index = raw.last().await.unwrap();
    raw.store_snapshot(index, &snapshot).await.unwrap();
    raw.truncate(index).await.unwrap();
    assert_eq!(status(url)["reclaimed"]["pending_unknown_size_objects"], 4);
    aedile(PASS, url, &env.storage(), &[]);

    assert_eq!(reclaimed(&status(url)), [bytes, 23]);
    let text = binary::run_for(0, &["status", "--meta-url", url]);
    for expected in ["reclaimed at least", "23 objects (4 of unknown size)"] {
        assert!(text.contains(expected), "{text}");
    }
    let runs = binary::json_for(0, &["runs", "--json", "--meta-url", url]);
    let runs: Vec<_> = runs["runs"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|run| run["plugin"] != "backup")
        .map(reclaimed)
        .collect();
    assert_eq!(runs, [[0, 4], [bytes, 19]]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_counts_as_freed_unless_versioning_is_known_to_be_off() {
    for versioning in [Some("Enabled"), Some("Suspended"), None] {
        let (env, server) = on_server(4, 6).await;
        match versioning {
            Some(setting) => server.faults().set_versioning(setting),
            None => server.faults().set_setting_body("unreadable"),
        }
        let before = stored(&server.folder());
        let run = |command| aedile(command, env.url(), &server.uri(), &server.environment());
        let (plan, pass) = (run("plan"), run(PASS));
        let [bytes, _] = removed(before, &server.folder());
        // Only a pass can learn from the responses that its deletes left no marker.
        for (report, freed) in [(plan, 0), (pass, versioning.map_or(bytes, |_| 0))] {
            assert_eq!(reclaimed(&report), [freed, 6], "{versioning:?}");
            assert_eq!(report["reclaimed"]["versioned_bytes"], bytes - freed);
        }
    }
}
