//! A restore's preview, its rehearsal, and what it keeps of the operator's decisions.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use std::fs;
use std::time::{Duration, SystemTime};

use aedile_state::{Command, Dialect, NodeId, StreamId};
use aedile_tests_support::databases::Kind;
use aedile_tests_support::inspect;
use aedile_tests_support::picomq::{Picomq, assert_contains};
use serde_json::{Value, json};

use crate::recovery::{lost, restart};

const SCRATCH: &str = "--meta-url sqlite:DIR/scratch.db";

/// The arguments of the command that a preview advises.
fn advice(preview: &Value) -> &str {
    let command = preview["next_command"].as_str().unwrap();
    command.strip_prefix("aedile ").unwrap()
}

/// The time of the last backup, as `--at` takes it.
fn last_backup(cluster: &Picomq) -> String {
    let time = cluster.json(&format!("restore {SCRATCH}"))["base"]["time"].as_u64();
    let time = SystemTime::UNIX_EPOCH + Duration::from_millis(time.unwrap());
    humantime::format_rfc3339_millis(time).to_string()
}

/// The fixture, restored and in use, with a backup.
async fn running() -> Picomq {
    let mut cluster = lost(Kind::Sqlite).await;
    cluster.aedile(0, "restore --yes");
    restart(&mut cluster).await;
    cluster.aedile(0, "backup now");
    cluster
}

/// Deletes `/c`, which is stream 2.
pub(crate) async fn delete_stream(cluster: &mut Picomq) {
    let state = cluster.state().await;
    let (node, stream) = (NodeId(1), StreamId(2));
    let node_epoch = state.node(node).unwrap().epoch;
    let epoch = state.stream(stream).unwrap().epoch;
    let key = "/c".to_owned();
    let commands = vec![
        Command::DeleteKv { key },
        Command::CloseStream {
            node,
            node_epoch,
            stream,
            epoch,
        },
        Command::DeleteStream {
            node,
            node_epoch,
            stream,
            epoch,
        },
    ];
    cluster.send(commands).await;
}

#[tokio::test]
async fn preview_lists_the_changes_and_advises_a_command_that_works() {
    let cluster = lost(Kind::Sqlite).await;
    let preview = cluster.json(&format!("restore {SCRATCH}"));
    assert_eq!(
        json!([preview["diagnosis"], preview["consent"]]),
        json!(["empty", null])
    );
    let streams = preview["changes"]["producers"].as_array().unwrap().iter();
    let streams: Vec<_> = streams
        .map(|stream| stream["stream"].as_u64().unwrap())
        .collect();
    assert_eq!(streams, [0, 1, 2, 4, 5, 6]);

    assert_eq!(cluster.json(advice(&preview))["outcome"], "restored");
    let again = cluster.json(&format!("restore {SCRATCH}"));
    assert_eq!(
        json!([again["outcome"], again["next_command"]]),
        json!(["unchanged", null])
    );
}

#[tokio::test]
async fn going_back_undoes_a_deletion_but_no_decision() {
    let mut cluster = running().await;
    cluster.aedile(0, "plugin enable scrub");
    let request = cluster.json("plugin run scrub")["request"]["id"].take();
    let request = request.as_str().unwrap();
    cluster.aedile(0, "backup now");
    let before = last_backup(&cluster);
    delete_stream(&mut cluster).await;
    cluster.aedile(0, &format!("runs cancel {request}"));
    cluster.aedile(0, "plugin disable scrub");
    let history = cluster.json("plugin history scrub")["revisions"].take();

    let preview = cluster.json(&format!("restore --at {before}"));
    assert_eq!(
        preview["changes"]["returned"],
        json!([{"stream": 2, "name": "/c", "records": 510}])
    );
    cluster.aedile(0, advice(&preview));
    assert!(cluster.state().await.kv_get("/c").is_some());
    assert_eq!(cluster.json("plugin history scrub")["revisions"], history);
    let shown = cluster.json(&format!("runs show {request}"));
    assert_eq!(shown["request"]["state"], "cancelled");
}

#[tokio::test]
async fn request_in_a_backup_is_suspended() {
    let cluster = running().await;
    cluster.aedile(0, "plugin enable scrub");
    let request = cluster.json("plugin run scrub")["request"]["id"].take();
    cluster.aedile(0, "backup now");
    let report = cluster.json(&format!("restore --yes {SCRATCH}"));
    assert_eq!(report["changes"]["suspended_runs"], json!([request]));
    let show = format!("runs show {} {SCRATCH}", request.as_str().unwrap());
    assert_eq!(cluster.json(&show)["request"]["suspended"], true);
}

#[tokio::test]
async fn decisions_on_an_outdated_database_are_listed() {
    let mut cluster = running().await;
    let dumped = cluster.last().await;
    restart(&mut cluster).await;
    cluster.aedile(0, "backup now");
    let set_back = format!("DELETE FROM meta_log WHERE idx > {dumped}");
    cluster.raw.run(&set_back).await.unwrap();
    cluster.aedile(0, "plugin disable cleaner");
    cluster.aedile(5, "hold add stream:0");
    let changes = &cluster.json("restore --chain 2")["changes"];
    assert_eq!(changes["reverted_plugins"], json!(["cleaner"]));
    assert_eq!(changes["released_holds"].as_array().unwrap().len(), 1);
}

#[tokio::test]
async fn declared_rehearsal_can_never_write_to_the_store() {
    let mut cluster = running().await;
    let objects = cluster.dir().join("objects");
    let lost_object = inspect::live(&cluster.state().await).pop_last().unwrap();
    fs::remove_file(cluster.path(lost_object)).unwrap();
    let (before, rows) = (inspect::files(&objects), cluster.last().await);

    cluster.aedile(2, "restore --yes --rehearsal");
    for _ in 0..2 {
        let report = cluster.json(&format!("restore --yes --rehearsal {SCRATCH}"));
        assert_eq!(report["rehearsal"], true);
    }
    for command in [
        "store confirm",
        "backup now",
        "undelete /gone --yes",
        "restore --yes --accept-loss",
    ] {
        cluster.aedile(5, &format!("{command} {SCRATCH}"));
    }
    assert_eq!(inspect::files(&objects), before);
    assert_eq!(cluster.last().await, rows);
}

#[tokio::test]
async fn undelete_follows_a_restore_unless_another_cluster_has_written() {
    let mut cluster = running().await;
    delete_stream(&mut cluster).await;
    cluster.aedile(0, "backup now");
    let [first, second] =
        ["first", "second"].map(|name| format!("--meta-url sqlite:DIR/{name}.db"));
    cluster.aedile(0, &format!("restore --yes {first}"));
    let next = cluster.state().await.next_object_id().0;
    cluster.upload(next, b"an upload of the running cluster");
    let text = cluster.aedile(5, &format!("undelete /c --yes {first}"));
    assert_contains(&text, "aedile restore");

    cluster.aedile(0, &format!("restore --yes {second}"));
    let report = cluster.json(&format!("undelete /c --yes {second}"));
    assert_eq!(report["outcome"], "restored");
    assert_ne!(report["warnings"], json!([]));
}

#[tokio::test]
async fn missing_row_is_bridged_by_the_archive() {
    let mut cluster = Picomq::new(Kind::Sqlite, Dialect::Base, 3).await;
    for key in ["first", "second", "third"] {
        let (key, value) = (key.to_owned(), vec![1]);
        cluster.send(vec![Command::PutKv { key, value }]).await;
    }
    cluster.aedile(0, "backup now");
    let hole = cluster.last().await - 1;
    let delete = format!("DELETE FROM meta_log WHERE idx = {hole}");
    cluster.raw.run(&delete).await.unwrap();

    let preview = cluster.json("restore");
    cluster.aedile(0, advice(&preview));
    let state = cluster.state().await;
    assert!(state.kv_get("second").is_some() && state.kv_get("third").is_some());
}
