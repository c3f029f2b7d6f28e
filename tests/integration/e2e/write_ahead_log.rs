//! What `check`, `restore` and `store confirm` find in a real node's write-ahead log.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use aedile_state::{Command, StreamId};
use aedile_tests_support::databases::Kind;
use aedile_tests_support::picomq::{Picomq, assert_contains};
use aedile_tests_support::{binary, inspect};
use serde_json::json;

use crate::recovery::{assert_nothing_is_lost, lost, read, restart};

const HOLD_LEASE: &str = "UPDATE meta_lease SET holder = 'node', expires_at_ms = 9000000000000";

/// A cluster with a current database, and the log object with offsets [10, 20) of stream 6's 40.
async fn restored() -> (Picomq, PathBuf) {
    let cluster = lost(Kind::Sqlite).await;
    cluster.aedile(0, "restore --yes");
    let objects = cluster.dir().join("objects");
    let keys = inspect::files(&objects).into_keys();
    let key = keys.filter(|key| key.contains("/wal/")).nth_back(2);
    (cluster, objects.join(key.unwrap()))
}

#[tokio::test]
async fn write_ahead_log_is_read_from_its_own_store() {
    let mut cluster = lost(Kind::Sqlite).await;
    let (objects, wal) = (cluster.dir().join("objects"), cluster.dir().join("wal"));
    let key = inspect::files(&objects)
        .into_keys()
        .find(|key| key.contains("/wal/"))
        .unwrap();
    let folder = key.split('/').next().unwrap();
    fs::create_dir(&wal).unwrap();
    fs::rename(objects.join(folder), wal.join(folder)).unwrap();
    assert_contains(
        &cluster.aedile(0, "restore"),
        "no write-ahead log was found",
    );
    let check = "check --wal -3@file://DIR/wal";
    let partial = "--meta-url sqlite:DIR/partial.db";
    cluster.aedile(0, &format!("restore --yes {partial}"));
    let text = cluster.aedile(0, &format!("check {partial}"));
    assert_contains(&text, "no write-ahead log to compare");
    let text = cluster.aedile(5, &format!("{check} {partial}"));
    assert_contains(&text, "does not account for records of");
    cluster.aedile(5, &format!("check --wal -3@file://DIR/typo {partial}"));
    cluster.aedile(
        5,
        &format!("store confirm --wal -3@file://DIR/typo {partial}"),
    );
    cluster.aedile(5, &format!("{check} {partial}"));
    let text = cluster.aedile(0, &format!("store confirm {partial}"));
    assert_contains(&text, "no write-ahead log to compare");
    let confirm = format!("store confirm --wal -3@file://DIR/wal {partial}");
    assert_contains(&cluster.aedile(0, &confirm), "has given them up");

    let report = cluster.json("restore --yes --wal -3@file://DIR/wal");
    assert_nothing_is_lost(&mut cluster, &report).await;
    assert_contains(&cluster.aedile(0, check), "no sign of lost rows");
}

#[tokio::test]
async fn unusable_store_in_the_environment_does_not_prevent_a_confirmation() {
    let (cluster, _) = restored().await;
    let missing = format!("-3@file://{}/missing", cluster.dir().display());
    for wal in [&missing, "nonsense://user:hunter2@bucket"] {
        let variables = [
            ("AEDILE_META_URL", &*cluster.url()),
            ("AEDILE_STORAGE", &*cluster.storage()),
            ("PICO_WAL", wal),
        ];
        let output = binary::run_with(&["store", "confirm"], &variables);
        let text = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{text}");
        assert_contains(&text, "ignoring the write-ahead log's store");
        assert!(!text.contains("hunter2"), "{text}");
    }
}

#[tokio::test]
async fn lost_name_fails_the_check_until_it_is_given_up_or_restored() {
    let mut cluster = lost(Kind::Sqlite).await;
    cluster.aedile(0, "restore --yes");
    restart(&mut cluster).await;
    let key = "/recovered/6".to_owned();
    cluster.send(vec![Command::DeleteKv { key }]).await;
    assert_contains(&cluster.aedile(5, "check"), "written to stream 6");

    assert_contains(&cluster.aedile(0, "store confirm"), "has given them up");
    assert_contains(&cluster.aedile(0, "check"), "has given them up");

    assert_contains(&cluster.aedile(0, "restore --yes"), "/recovered/6");
    assert_contains(&cluster.aedile(0, "check"), "no sign of lost rows");
}

#[tokio::test]
async fn damaged_or_missing_object_is_reported_until_it_is_put_back() {
    let (mut cluster, object) = restored().await;
    let bytes = fs::read(&object).unwrap();

    fs::write(&object, &bytes[..bytes.len() - 1]).unwrap();
    let text = cluster.aedile(5, "check");
    assert_contains(&text, "its node cannot start");
    assert!(!text.contains("no sign of lost rows"), "{text}");

    // Aedile can hold the lease while PicoMQ is stopped.
    cluster.raw.run(HOLD_LEASE).await.unwrap();
    fs::remove_file(&object).unwrap();
    assert_contains(
        &cluster.aedile(0, "check"),
        &format!("{} is missing", object.file_name().unwrap().display()),
    );

    fs::write(&object, bytes).unwrap();
    assert_contains(&cluster.aedile(0, "check"), "no sign of lost rows");
}

fn last_beside(object: &Path) -> PathBuf {
    let folder = fs::read_dir(object.parent().unwrap()).unwrap();
    folder.map(|entry| entry.unwrap().path()).max().unwrap()
}

/// The offsets of stream 6's original records that data objects hold.
async fn committed(cluster: &mut Picomq) -> Vec<u64> {
    let state = cluster.state().await;
    let batches = read(cluster, &state, StreamId(6));
    let text = String::from_iter(
        batches
            .iter()
            .map(|batch| String::from_utf8_lossy(&batch.payload)),
    );
    (0..40)
        .filter(|at| text.contains(&format!("rec/walonly-{at}-end")))
        .collect()
}

#[tokio::test]
async fn records_after_a_deleted_object_are_restored() {
    let (mut cluster, object) = restored().await;
    fs::remove_file(&object).unwrap();
    let last = last_beside(&object);
    let last = fs::File::open(last).unwrap();
    let written = last.metadata().unwrap().modified().unwrap();
    last.set_modified(written + Duration::from_secs(61))
        .unwrap();

    assert_contains(&cluster.aedile(5, "check"), "discards the later records");
    assert_eq!(cluster.json("restore")["needs_accept_loss"], json!(true));
    cluster.aedile(0, "restore --yes --accept-loss");
    assert_eq!(
        committed(&mut cluster).await,
        (0..10).chain(20..40).collect::<Vec<_>>()
    );
    assert_contains(&cluster.aedile(0, "check"), "no sign of lost rows");
}

#[tokio::test]
async fn gap_near_the_end_is_taken_for_a_crash_until_the_object_is_created() {
    let (mut cluster, object) = restored().await;
    fs::remove_file(&object).unwrap();
    assert_eq!(cluster.json("restore")["needs_accept_loss"], json!(false));

    fs::write(&object, []).unwrap();
    let name = object.file_name().unwrap().display();
    for _ in 0..2 {
        let text = cluster.aedile(0, "restore --yes --accept-loss");
        assert_contains(&text, "may have destroyed a stream's newest records");
        assert_contains(
            &text,
            &format!("{name} out of the store. After that, start"),
        );
    }
    let preview = cluster.aedile(0, "restore --meta-url sqlite:DIR/empty.db");
    assert_contains(&preview, "[10, 20)");
    cluster.aedile(5, "check");
    fs::remove_file(&object).unwrap();
    cluster.aedile(0, "check");
    cluster.aedile(0, "restore --yes --accept-loss");
    assert_eq!(
        committed(&mut cluster).await,
        (0..10).chain(20..40).collect::<Vec<_>>()
    );
}

#[tokio::test]
async fn intact_records_of_a_damaged_object_are_copied() {
    let (mut cluster, object) = restored().await;
    let mut bytes = fs::read(&object).unwrap();
    bytes[..4].fill(0);
    fs::write(&object, bytes).unwrap();
    let last = last_beside(&object);
    fs::write(&last, [fs::read(&last).unwrap(), b"torn".to_vec()].concat()).unwrap();
    cluster.aedile(0, "restore --yes --accept-loss");
    assert_eq!(committed(&mut cluster).await, Vec::from_iter(0..40));
}

#[tokio::test]
async fn impossible_trim_position_does_not_hide_the_log() {
    let (mut cluster, object) = restored().await;
    let last = last_beside(&object);
    let mut bytes = fs::read(&last).unwrap();
    bytes[40] = 0x7F;
    fs::write(&last, bytes).unwrap();
    assert_contains(&cluster.aedile(5, "check"), "is damaged");
    cluster.aedile(0, "restore --yes --accept-loss");
    assert_eq!(committed(&mut cluster).await, Vec::from_iter(0..40));
}

#[tokio::test]
async fn missing_start_is_reported() {
    let (cluster, object) = restored().await;
    let objects = cluster.dir().join("objects");
    for key in inspect::files(&objects).into_keys() {
        let path = objects.join(&key);
        if key.contains("/wal/") && path <= object {
            fs::remove_file(path).unwrap();
        }
    }
    assert_contains(&cluster.aedile(5, "check"), "neither committed nor in");
}

#[tokio::test]
async fn long_log_is_read_in_part_while_a_lease_is_held() {
    let (mut cluster, object) = restored().await;
    for start in 0..5000 {
        fs::write(object.with_file_name(format!("{start}-{}", start + 1)), []).unwrap();
    }
    assert_contains(&cluster.aedile(0, "check"), "no sign of lost rows");
    cluster.raw.run(HOLD_LEASE).await.unwrap();
    assert_contains(&cluster.aedile(0, "check"), "skipped 18 older objects");
}
