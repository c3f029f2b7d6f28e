//! Deleting streams by name through a mock of PicoMQ's HTTP API.

#![allow(clippy::unwrap_used, reason = "a failed step ends the test")]

use aedile_state::{Command, Dialect, NodeId, StreamId};
use aedile_tests_support::binary::Node;
use aedile_tests_support::catalog::commit_at;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::mock_api::{Api, Request, assert_counted, name, topic};
use aedile_tests_support::picomq::{NODE, Picomq, assert_contains};

const OFFSETS: &str = "200 OK\r\nPico-Start-Seq: 0\r\nPico-Next-Seq: 1";

/// Installs a plugin that deletes one name and logs the reason for an error or a rejection.
fn install(pico: &Picomq, name: &str) {
    let text = format!(
        r#";; grants: streams.delete
        (import "aedile:maintenance/streams@0.1.0" "delete" (func $delete (param i32 i32 i32)))
        (import "aedile:maintenance/logging@0.1.0" "log" (func $log (param i32 i32 i32)))
        (data (i32.const 4096) "\08\10\00\00\{:02x}\00\00\00{name}")
        (func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32) (local $at i32)
            (call $delete (i32.const 4096) (i32.const 1) (i32.const 2048))
            (local.set $at (select (i32.const 2052) (i32.load (i32.const 2052))
                (i32.load8_u (i32.const 2048))))
            (call $log (i32.const 2)
                (i32.load offset=4 (local.get $at)) (i32.load offset=8 (local.get $at)))
            (i32.const 1024))"#,
        name.len()
    );
    let module = aedile_tests_support::guests::module("reaper", &text);
    std::fs::write(pico.dir().join("reaper.wasm"), module).unwrap();
    std::fs::write(
        pico.dir().join("reaper.toml"),
        "grants = ['streams.delete']",
    )
    .unwrap();
}

fn partition(index: u32, stream: u64) -> Command {
    name(&format!("log/partition/{:032}/{index}", 0), stream)
}

/// A cluster in which `/tmp/a` is stream 0, or a topic with streams 1 and 0 as its partitions.
async fn cluster(dialect: Dialect) -> Picomq {
    let mut pico = Picomq::new(Kind::Sqlite, dialect, 1).await;
    pico.stream(1).await;
    pico.send(match dialect {
        Dialect::Base => vec![name("/tmp/a", 0)],
        _ => vec![topic("/tmp.a"), partition(0, 1), partition(1, 0)],
    })
    .await;
    install(&pico, "/tmp/a");
    pico
}

fn node(pico: &Picomq, dialect: Dialect, api: &Api, flag: &str) -> Node {
    let flags = [
        &format!("--plugin-dir={}", pico.dir().display()),
        &format!("--dialect={dialect}"),
        &format!("--picomq-url={}", api.url()),
        "--picomq-token=dummy-token",
        "--trust-dialect",
        flag,
    ];
    pico.node("a", &flags)
}

/// Receives the requests for the offsets of `count` partitions, and sorts them by partition.
async fn heads(api: &Api, count: usize) -> Vec<Request> {
    let mut requests = Vec::new();
    for _ in 0..count {
        requests.push(api.expect(&["HEAD /tmp/a"]).await);
    }
    requests.sort_by(|one, other| one.text.cmp(&other.text));
    requests
}

async fn reply_to_all(requests: Vec<Request>, head: &str) {
    for request in requests {
        request.reply(head).await;
    }
}

fn log(pico: &Picomq) -> String {
    std::fs::read_to_string(pico.dir().join("a.log")).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_delete_reaches_the_owner_once_and_is_confirmed_by_the_log() {
    for (dialect, prefix, key, partitions) in [
        (Dialect::Base, "/", "/tmp/a", 1),
        (Dialect::Retention, "topic/", "topic/tmp.a", 2),
    ] {
        let mut pico = cluster(dialect).await;
        let (entry, owner) = (Api::start(), Api::start());
        let register = Command::RegisterNode {
            node: NodeId(2),
            node_epoch: 1,
            http_address: owner.url(),
            slots: 1,
        };
        let (node_epoch, stream) = (NODE.epoch, StreamId(0));
        let close = Command::CloseStream {
            node: NODE.node,
            node_epoch,
            stream,
            epoch: 1,
        };
        pico.send(vec![register, close]).await;
        let mut node = node(&pico, dialect, &entry, "--admin=127.0.0.1:0");
        entry.identify(&mut pico, prefix).await;
        let redirect = format!("307 Moved\r\nLocation: {}/tmp/a", owner.url());
        reply_to_all(heads(&entry, partitions).await, &redirect).await;
        let requests = heads(&owner, partitions).await;
        let first = ["HEAD /tmp/a ", "HEAD /tmp/a?partition=0 "][partitions - 1];
        assert_contains(&requests[0].text, first);
        // PicoMQ opens a closed stream to report its offsets.
        pico.send(vec![Command::OpenStream {
            node: NODE.node,
            node_epoch,
            stream,
            epoch: 2,
        }])
        .await;
        reply_to_all(requests, OFFSETS).await;
        let unanswered = owner.expect(&["DELETE /tmp/a "]).await;
        pico.send(vec![Command::DeleteKv { key: key.into() }]).await;
        drop(unanswered);
        assert_counted(&node, "DeleteNamedStream").await;
        assert_eq!(node.stop(), Some(0));
        entry.assert_idle();
        owner.assert_idle();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_to_any_partition_just_before_the_request_stops_the_delete() {
    let hold = |target: &str| Command::PutKv {
        key: format!("{}{target}/a", aedile_control::hold::PREFIX),
        value: Vec::new(),
    };
    let create = Command::CreateStream {
        node: NODE.node,
        node_epoch: NODE.epoch,
    };
    let prepare = Command::PrepareObject {
        node: NODE.node,
        node_epoch: NODE.epoch,
        count: 1,
        ttl_ms: i64::MAX,
        now_ms: 0,
    };
    for (change, reason) in [
        (vec![hold("stream/0")], "stream 0 is held"),
        (vec![hold("object/0")], "object 0 is held"),
        (vec![partition(1, 9)], "does not lead to stream 0"),
        (vec![create, partition(2, 2)], "has gained stream 2"),
        (vec![prepare, commit_at(&[2], 1)], "has received data"),
    ] {
        let (mut pico, api) = (cluster(Dialect::Retention).await, Api::start());
        let pass = node(&pico, Dialect::Retention, &api, "--until-idle");
        api.identify(&mut pico, "topic/").await;
        let requests = heads(&api, 2).await;
        pico.send(change).await;
        reply_to_all(requests, OFFSETS).await;
        api.finish(pass).await;
        assert_contains(&log(&pico), reason);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_cluster_is_detected_by_the_probe_or_by_a_delete_missing_from_the_log() {
    let (pico, mut twin) = (cluster(Dialect::Base).await, cluster(Dialect::Base).await);
    let api = Api::start();
    let pass = node(&pico, Dialect::Base, &api, "--until-idle");
    api.identify(&mut twin, "/").await;
    api.finish(pass).await;
    assert_contains(&log(&pico), "another cluster");

    let api = Api::start();
    let pass = node(&twin, Dialect::Base, &api, "--until-idle");
    api.identify(&mut twin, "/").await;
    api.expect(&["HEAD"]).await.reply(OFFSETS).await;
    api.expect(&["DELETE /tmp/a "])
        .await
        .reply("204 No Content")
        .await;
    api.finish(pass).await;
    assert_contains(&log(&twin), "another cluster");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_plan_makes_the_catalog_checks_and_sends_nothing() {
    let (mut pico, api) = (cluster(Dialect::Retention).await, Api::start());
    let plan = "plan --plugin-dir DIR --dialect retention";
    assert_contains(&pico.aedile(0, plan), "set --picomq-url");
    let plan = format!("{plan} --picomq-url {}", api.url());
    assert!(
        !pico.aedile(0, &plan).contains("/tmp/a"),
        "the dialect is unverified"
    );
    let plan = format!("{plan} --trust-dialect");
    let output = pico.aedile(0, &plan);
    assert_eq!(
        output.matches("/tmp/a (stream 0, stream 1)").count(),
        1,
        "{output}"
    );

    for spelling in ["/tmp.a", "tmp.a"] {
        install(&pico, spelling);
        assert_contains(&pico.aedile(0, &plan), "/tmp/a (stream 0, stream 1)");
    }

    let (group, other) = (pico.stream(1).await.0, pico.stream(1).await.0);
    pico.send(vec![
        name("log/group/61", group),
        name("/x/%2e%2e/tmp/a", other),
    ])
    .await;
    for (name, reason) in [
        ("log/group/61", "internal streams"),
        ("/x/%2e%2e/tmp/a", "cannot be sent safely"),
    ] {
        install(&pico, name);
        assert_contains(&pico.aedile(0, &plan), reason);
    }
    api.assert_idle();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn uncommitted_records_or_a_silent_owner_in_any_partition_stop_the_delete() {
    let ahead = OFFSETS.replace("Next-Seq: 1", "Next-Seq: 2");
    for (partition, response, reason) in [
        (0, &*ahead, "is in use: stream 1 ends at offset 2"),
        (1, &*ahead, "is in use: stream 0 ends at offset 2"),
        (1, "503 Service Unavailable", "answered 503"),
    ] {
        let (mut pico, api) = (cluster(Dialect::Retention).await, Api::start());
        let pass = node(&pico, Dialect::Retention, &api, "--until-idle");
        api.identify(&mut pico, "topic/").await;
        let mut requests = heads(&api, 2).await;
        let refusing = requests.remove(partition);
        reply_to_all(requests, OFFSETS).await;
        refusing.reply(response).await;
        api.finish(pass).await;
        assert_contains(&log(&pico), reason);
    }
}
