//! What `check`, `restore` and `store confirm` find in a real node's write-ahead log.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use std::fs;
use std::path::PathBuf;

use aedile_state::Command;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::inspect;
use aedile_tests_support::picomq::{Picomq, assert_contains};

use crate::recovery::{assert_nothing_is_lost, lost, restart};

const HOLD_LEASE: &str = "UPDATE meta_lease SET holder = 'node', expires_at_ms = 9000000000000";

/// A cluster with a current database, and an object from the middle of its log.
async fn restored() -> (Picomq, PathBuf) {
    let cluster = lost(Kind::Sqlite).await;
    cluster.aedile(0, "restore --yes");
    let objects = cluster.dir().join("objects");
    let keys = inspect::files(&objects).into_keys();
    let key = keys.filter(|key| key.contains("/wal/")).nth_back(3);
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
    let confirm = format!("store confirm --wal -3@file://DIR/wal {partial}");
    assert_contains(&cluster.aedile(0, &confirm), "has given them up");

    let report = cluster.json("restore --yes --wal -3@file://DIR/wal");
    assert_nothing_is_lost(&mut cluster, &report).await;
    assert_contains(&cluster.aedile(0, check), "no sign of lost rows");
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
    let text = cluster.aedile(0, "check");
    assert_contains(&text, "it is damaged");
    assert!(!text.contains("no sign of lost rows"), "{text}");

    // Aedile can hold the lease while PicoMQ is stopped.
    cluster.raw.run(HOLD_LEASE).await.unwrap();
    fs::remove_file(&object).unwrap();
    assert_contains(
        &cluster.aedile(0, "check"),
        "it does not follow the object before it",
    );

    fs::write(&object, bytes).unwrap();
    assert_contains(&cluster.aedile(0, "check"), "no sign of lost rows");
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
    assert_contains(&cluster.aedile(0, "check"), "neither committed nor in");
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
