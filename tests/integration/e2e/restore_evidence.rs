//! What a restore and `check` conclude from the store, as PicoMQ 0.1.1 and 0.1.2 write it.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use std::fs;
use std::ops::Range;
use std::time::{Duration, UNIX_EPOCH};

use aedile_state::{Action, Command, Dialect, Entry, NodeId, Registration, Stream, StreamId};
use aedile_storage::object_key;
use aedile_storage::payload::{is_kafka_batch, kafka_batch};
use aedile_tests_sim::picomq::{Batch, Content, Process, Upload, Wal, Write};
use aedile_tests_sim::topics::{self, Purpose};
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::BOUND;
use aedile_tests_support::moto::Moto;
use aedile_tests_support::picomq::Picomq;
use aedile_tests_support::wait::{clock, until};
use aedile_tests_support::{binary, inspect};
use serde_json::{Value, json};

use crate::recovery::read;

const NEW_DATABASE: &str = "--meta-url sqlite:DIR/new.db";
const HOUR_MS: i64 = 3_600_000;

/// A cluster with a clock of its own, which dates the stored objects and begins an hour ago.
struct Nodes {
    cluster: Picomq,
    now: i64,
}

impl Nodes {
    async fn new(dialect: Dialect) -> Self {
        let now = clock().unix().0;
        Self {
            cluster: Picomq::empty(Kind::Sqlite, dialect).await,
            now: now - HOUR_MS,
        }
    }

    /// Takes a backup, and moves the clock past it.
    fn back_up(&mut self) {
        self.cluster.aedile(0, "backup now");
        self.now += HOUR_MS + 60_000;
    }

    /// So short a log fits two dialects.
    fn restore(&self, flags: &str) -> Value {
        (self.cluster).json(&format!("restore --dialect retention {flags}"))
    }

    fn store(&mut self, bucket: &str, (key, bytes): Write) {
        let path = self.cluster.dir().join(bucket).join(key);
        let Some(bytes) = bytes else {
            return fs::remove_file(path).unwrap();
        };
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, bytes).unwrap();
        self.now += 10;
        let time = UNIX_EPOCH + Duration::from_millis(self.now.cast_unsigned());
        fs::File::open(path).unwrap().set_modified(time).unwrap();
    }

    async fn act(&mut self, process: Process, action: Action) {
        let sender = Some(process.sender());
        self.cluster.append(vec![Entry { sender, action }]).await;
    }

    async fn send(&mut self, process: Process, commands: impl IntoIterator<Item = Command>) {
        let entry = |command| Entry::new(command, Some(process.sender()));
        let entries = commands.into_iter().map(entry).collect();
        self.cluster.append(entries).await;
    }

    /// Starts a node whose write-ahead log is in the directory `bucket`.
    async fn start(&mut self, node: i32, bucket: &str) -> Process {
        self.now += 10;
        let process = Process {
            node: NodeId(node),
            epoch: self.now,
        };
        let mut registration = Registration::new(process.sender(), "http://127.0.0.1:1", 1);
        registration.wal = format!("-3@file://{}/{bucket}", self.cluster.dir().display());
        let action = Action::RegisterNode(Box::new(registration));
        self.cluster
            .append(vec![Entry {
                sender: None,
                action,
            }])
            .await;
        process
    }

    /// Creates a topic, and opens its stream in epoch 1.
    async fn topic(&mut self, process: Process) -> StreamId {
        let state = self.cluster.state().await;
        let stream = state.next_stream_id();
        let name = topics::register(state.dialect(), stream, Purpose::Logs);
        self.send(process, [process.create()]).await;
        self.send(process, name).await;
        self.send(process, [process.open(stream, 1)]).await;
        stream
    }

    async fn upload(&mut self, process: Process, batch: Batch) {
        let id = self.cluster.state().await.next_object_id();
        let bytes = Content::of(vec![batch.clone()]).encode();
        self.store("objects", (object_key(id.0), Some(bytes.into())));
        let commit = Upload::stream_set(vec![batch], Vec::new()).commit(process, id, self.now);
        self.send(process, [process.prepare(1, HOUR_MS, self.now), commit])
            .await;
    }

    async fn row(&mut self, stream: StreamId) -> Stream {
        self.cluster.state().await.stream(stream).unwrap()
    }

    /// Closes a stream, and opens it on `process` in epoch 2.
    async fn reopen(&mut self, process: Process, stream: StreamId) {
        let close = process.close(&self.row(stream).await);
        self.send(process, [close, process.open(stream, 2)]).await;
    }

    fn batch(&self, stream: StreamId, epoch: i64, offsets: Range<u64>) -> Batch {
        Batch {
            stream,
            epoch,
            payload: kafka_batch(offsets.start, offsets.end - offsets.start, self.now),
            offsets,
        }
    }
}

/// A stream's end in a report, the node whose log has its last records, and its gaps.
fn ending(report: &Value, stream: StreamId) -> Value {
    let mut streams = report["streams"].as_array().unwrap().iter();
    let found = streams.find(|entry| entry["id"] == stream.0).unwrap();
    json!([found["readable"]["end"], found["wal_node"], found["gaps"]])
}

/// Node 2 takes over a stream at offset 10 from node 1, which then logs 5 records and refuses them.
async fn after_a_takeover() -> (Nodes, Process, StreamId) {
    let mut nodes = Nodes::new(Dialect::Retention).await;
    let stalled = nodes.start(1, "objects").await;
    let other = nodes.start(2, "objects").await;
    let stream = nodes.topic(stalled).await;
    nodes.upload(stalled, nodes.batch(stream, 1, 0..5)).await;
    let (mut log, logged) = (Wal::default(), nodes.batch(stream, 1, 5..10));
    nodes.store("objects", log.append(stalled, logged.clone()));
    nodes.cluster.aedile(0, "backup now");

    nodes.act(other, stalled.fenced()).await;
    nodes.upload(other, logged).await;
    for write in log.trim(stalled) {
        nodes.store("objects", write);
    }
    nodes.reopen(other, stream).await;
    let refused = nodes.batch(stream, 1, 10..15);
    nodes.store("objects", log.append_after_takeover(stalled, refused));
    (nodes, other, stream)
}

#[tokio::test]
async fn acknowledged_records_win_over_refused_ones() {
    let (mut nodes, owner, stream) = after_a_takeover().await;
    let acknowledged = nodes.batch(stream, 2, 10..13);
    nodes.store("objects", Wal::default().append(owner, acknowledged));
    for (database, outcome) in [("", "unchanged"), (NEW_DATABASE, "restored")] {
        let report = nodes.restore(&format!("--yes {database}"));
        assert_eq!(report["outcome"], outcome);
        assert_eq!(ending(&report, stream), json!([13, 2, []]));
    }
}

#[tokio::test]
async fn records_stay_refused_when_the_restored_state_lacks_the_takeover() {
    let (mut nodes, owner, stream) = after_a_takeover().await;
    nodes.upload(owner, nodes.batch(stream, 2, 10..13)).await;
    for outcome in ["restored", "unchanged"] {
        let report = nodes.restore(&format!("--yes {NEW_DATABASE}"));
        assert_eq!(report["outcome"], outcome);
        assert_eq!(ending(&report, stream), json!([13, null, []]));
    }
}

#[tokio::test]
async fn each_log_is_read_where_its_node_has_registered_it() {
    let mut nodes = Nodes::new(Dialect::Retention).await;
    let mut streams = Vec::new();
    for (node, bucket) in [(1, "zone-a"), (2, "zone-b")] {
        let process = nodes.start(node, bucket).await;
        let stream = nodes.topic(process).await;
        nodes.upload(process, nodes.batch(stream, 1, 0..5)).await;
        let batch = nodes.batch(stream, 1, 5..10);
        nodes.store(bucket, Wal::default().append(process, batch));
        streams.push(stream);
    }
    nodes.back_up();
    let preview = format!("--wal -3@file://DIR/zone-a {NEW_DATABASE}");
    let report = nodes.restore(&preview);
    assert_eq!(ending(&report, streams[0]), json!([10, 1, []]));
    assert_eq!(ending(&report, streams[1]), json!([10, 2, []]));
    assert_eq!(report["warnings"], json!([]));

    fs::remove_dir_all(nodes.cluster.dir().join("zone-b")).unwrap();
    let report = nodes.restore(&preview);
    assert_eq!(ending(&report, streams[1]), json!([5, null, []]));
    assert!(
        report["warnings"].to_string().contains("zone-b"),
        "{report}"
    );
}

/// A node uploads its predecessor's log, so that batch cannot be newer than its own start.
#[tokio::test]
async fn only_the_servers_time_can_show_a_fork() {
    const TIME_TYPE: usize = 22;
    for is_servers in [false, true] {
        let mut nodes = Nodes::new(Dialect::Retention).await;
        let first = nodes.start(1, "objects").await;
        let stream = nodes.topic(first).await;
        nodes.upload(first, nodes.batch(stream, 1, 0..10)).await;
        nodes.back_up();

        let second = nodes.start(1, "objects").await;
        let mut batch = nodes.batch(stream, 1, 10..20);
        batch.payload = kafka_batch(10, 10, second.epoch + 500);
        if !is_servers {
            batch.payload[TIME_TYPE] = 0;
        }
        nodes.upload(second, batch).await;
        let batch = nodes.batch(stream, 2, 20..30);
        nodes.store("objects", Wal::default().append(second, batch));

        let report = nodes.restore(NEW_DATABASE);
        assert_eq!(report["fork"].is_string(), is_servers, "{report}");
        assert_eq!(ending(&report, stream)[0], if is_servers { 10 } else { 30 });
    }
}

#[tokio::test]
async fn records_that_until_has_copied_or_set_aside_are_not_lost() {
    let mut nodes = Nodes::new(Dialect::Retention).await;
    let first = nodes.start(1, "objects").await;
    let stream = nodes.topic(first).await;
    nodes.upload(first, nodes.batch(stream, 1, 0..10)).await;
    nodes.now = nodes.cluster.json("backup now")["times"][1]
        .as_i64()
        .unwrap();
    let (mut log, mut times) = (Wal::default(), Vec::new());
    for start in [10, 20, 30] {
        let batch = nodes.batch(stream, 1, start..start + 10);
        nodes.store("objects", log.append(first, batch));
        times.push(UNIX_EPOCH + Duration::from_millis(nodes.now.cast_unsigned()));
    }
    let is_past = async || (clock().unix().0 > nodes.now).then_some(());
    until("the last write is past", BOUND, is_past).await;
    let [early, late] = [times[0], times[1]].map(humantime::format_rfc3339_millis);
    let without = |start: u64| json!([40, null, [{"start": start, "end": 40}]]);
    let report = nodes.restore(&format!("--until {early} --yes --accept-loss"));
    assert_eq!(ending(&report, stream), without(20));

    // The next start discards the log.
    let second = nodes.start(1, "objects").await;
    for write in log.trim(second) {
        nodes.store("objects", write);
    }
    let report = nodes.restore(&format!("--until {late}"));
    assert_eq!(ending(&report, stream), without(20));
    let report = nodes.restore(&format!("--until {late} --chain 1"));
    assert_eq!(ending(&report, stream), without(30));
    let report = nodes.restore("--chain 1");
    assert_eq!(ending(&report, stream), json!([40, null, []]));
}

#[tokio::test]
async fn deleted_topic_of_a_dead_node_is_no_lost_name() {
    let mut nodes = Nodes::new(Dialect::Retention).await;
    let dead = nodes.start(1, "objects").await;
    let other = nodes.start(2, "objects").await;
    let kept = nodes.topic(other).await;
    nodes.upload(other, nodes.batch(kept, 1, 0..10)).await;
    let stream = nodes.topic(dead).await;
    let batch = nodes.batch(stream, 1, 0..10);
    nodes.store("objects", Wal::default().append(dead, batch));
    let deletion = topics::unregister(Dialect::Retention, stream);
    nodes.send(other, deletion).await;
    nodes.back_up();
    nodes.cluster.aedile(0, "check");
    assert_eq!(nodes.restore("")["outcome"], "unchanged");
}

#[tokio::test]
async fn recovered_stream_of_version_0_1_1_has_its_type_its_topic_and_kafka_fillers() {
    let mut nodes = Nodes::new(Dialect::Kafka).await;
    for id in 0..3 {
        let batch = nodes.batch(StreamId(0), 1, id * 10..id * 10 + 10);
        let bytes = Content::of(vec![batch]).encode();
        nodes.store("objects", (object_key(id), Some(bytes.into())));
    }
    let cluster = &mut nodes.cluster;
    cluster.aedile(0, "restore --yes --dialect kafka");
    cluster.aedile(
        0,
        "rename /recovered/0 /orders --content-type text/csv --yes",
    );
    let state = cluster.state().await;
    let record = String::from_utf8_lossy(state.kv_get("/orders").unwrap());
    assert!(record.contains("\0\0\0\x08text/csv"), "{record:?}");
    assert_eq!(state.kv_get("idx/topic/orders"), Some(&b"/orders"[..]));

    fs::remove_file(cluster.path(1)).unwrap();
    cluster.aedile(0, "restore --yes --dialect kafka --accept-loss");
    let state = cluster.state().await;
    let filler = &read(cluster, &state, StreamId(0))[1];
    assert!(is_kafka_batch(&filler.payload, 10), "{filler:?}");
}

#[tokio::test]
async fn lost_object_is_copied_from_deleted_versions_of_the_log() {
    let server = Moto::start(None).await;
    let versioning = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    server.put("?versioning", versioning.as_bytes()).await;
    let mut nodes = Nodes::new(Dialect::Retention).await;
    let process = nodes.start(1, "objects").await;
    let stream = nodes.topic(process).await;
    let mut log = Wal::default();
    for start in [0, 10, 20] {
        let batch = nodes.batch(stream, 1, start..start + 10);
        let appended = log.append(process, batch.clone());
        nodes.upload(process, batch).await;
        for (key, bytes) in [appended].into_iter().chain(log.trim(process)) {
            match bytes {
                Some(bytes) => server.put(&key, &bytes).await,
                None => server.send("DELETE", &key, &[]).await,
            }
        }
    }
    for id in [0, 2] {
        let bytes = fs::read(nodes.cluster.path(id)).unwrap();
        server.put(&object_key(id), &bytes).await;
    }

    let variables = [
        ("AWS_ACCESS_KEY_ID", "test"),
        ("AWS_SECRET_ACCESS_KEY", "test"),
        ("AEDILE_META_URL", &nodes.cluster.url()),
        ("AEDILE_STORAGE", &server.uri()),
        ("AEDILE_DIALECT", "retention"),
    ];
    let words = ["restore", "--yes", "--copy-records", "--json"];
    let report = binary::json_with(0, &words, &variables);
    assert_eq!(ending(&report, stream), json!([30, null, []]));
    let state = nodes.cluster.state().await;
    let copy = inspect::live(&state).pop_last().unwrap();
    nodes
        .cluster
        .upload(copy, &server.get(&object_key(copy)).await);
    let restored = read(&nodes.cluster, &state, stream);
    let original = fs::read(nodes.cluster.path(1)).unwrap();
    let payload = &restored[1].payload;
    assert!(
        original
            .windows(payload.len())
            .any(|window| window == payload)
    );
}
