//! Runs the service as a process against a SQLite database and a directory.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use aedile_clock::{SharedClock, SystemClock};
use aedile_log::{Answer, Log, LogOptions};
use aedile_state::{
    CommitRequest, CommitStreamObject, CompactRequest, NOOP, NodeId, ObjectId, StreamId,
};
use aedile_storage::object_key;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

const OBJECTS: u32 = 25;
const LIVE: u64 = 5;
const BOUND: Duration = Duration::from_secs(120);

/// The running service, killed on drop.
struct Service {
    child: Child,
    address: SocketAddr,
}

impl Service {
    fn start(url: &str, storage: &str) -> Self {
        let mut child = Command::new(env!("CARGO_BIN_EXE_aedile-example-embedding"))
            .args([url, storage, "127.0.0.1:0", "sessions/", "1s"])
            .stdout(Stdio::piped())
            .spawn()
            .expect("the service starts");
        let stdout = child.stdout.take().expect("its output");
        let mut line = String::new();
        BufReader::new(stdout).read_line(&mut line).expect("a line");
        let address = line.trim().strip_prefix("listening on ");
        let address = address.unwrap_or_else(|| panic!("{line:?}"));
        Self {
            child,
            address: address.parse().expect("an address"),
        }
    }

    fn get(&self, path: &str) -> Value {
        let mut stream = TcpStream::connect(self.address).expect("a connection");
        write!(
            stream,
            "GET {path} HTTP/1.1\r\nHost: service\r\nConnection: close\r\n\r\n"
        )
        .expect("a request");
        let mut answer = String::new();
        stream.read_to_string(&mut answer).expect("an answer");
        let (_, body) = answer.split_once("\r\n\r\n").expect("a body");
        serde_json::from_str(body).unwrap_or_else(|error| panic!("{error}: {answer}"))
    }

    fn stop(mut self) {
        let pid = i32::try_from(self.child.id()).expect("a process id");
        kill(Pid::from_raw(pid), Signal::SIGTERM).expect("a signal");
        let status = self.child.wait().expect("it ends");
        assert!(status.success(), "{status}");
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Writes what a PicoMQ node would: objects, of which all but `LIVE` are destroyed, and keys.
async fn populate(log: &Log, store: &Path) {
    use aedile_state::Command::*;
    let (node, node_epoch, stream, now_ms) = (NodeId(1), 1, StreamId(0), 0);
    let objects = (0..OBJECTS.into()).map(|id| {
        let file = store.join(object_key(id));
        std::fs::create_dir_all(file.parent().expect("a parent")).expect("a directory");
        std::fs::write(file, [b'x'; 128]).expect("an object");
        CommitStreamObject {
            object: ObjectId(id),
            object_size: 128,
            stream,
            start_offset: id,
            end_offset: id + 1,
            attributes: 0,
        }
    });
    let commit = CommitRequest {
        object: NOOP,
        object_size: 0,
        attributes: 0,
        ranges: Vec::new(),
        stream_objects: objects.collect(),
        compacted: Vec::new(),
    };
    let destroy = CompactRequest {
        object: NOOP,
        object_size: 0,
        stream,
        stream_epoch: 1,
        start_offset: 0,
        end_offset: 1,
        attributes: 0,
        sources: (LIVE..OBJECTS.into()).map(ObjectId).collect(),
        operations: Vec::new(),
    };
    let put = |key: &str| PutKv {
        key: key.to_owned(),
        value: b"value".to_vec(),
    };
    for command in [
        RegisterNode {
            node,
            node_epoch,
            http_address: "http://127.0.0.1:1".to_owned(),
            slots: 8,
        },
        CreateStream { node, node_epoch },
        OpenStream {
            node,
            node_epoch,
            stream,
            epoch: 1,
        },
        PrepareObject {
            node,
            node_epoch,
            count: OBJECTS,
            ttl_ms: 3_600_000,
            now_ms,
        },
        CommitStreamSetObject {
            node,
            node_epoch,
            now_ms,
            request: commit,
        },
        CompactStreamObject {
            node,
            node_epoch,
            now_ms,
            request: destroy,
        },
        put("sessions/1"),
        put("users/1"),
    ] {
        let answers = log.propose(vec![command]).await.expect("a write");
        assert!(matches!(answers[..], [Answer::Applied(_)]), "{answers:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_service_cleans_its_store_and_deploys_a_plugin() {
    let directory = tempfile::tempdir().expect("a directory");
    let url = format!("sqlite:{}", directory.path().join("meta.db").display());
    let (database, store) = (url.parse().expect("a URL"), directory.path().join("store"));
    let clock: SharedClock = Arc::new(SystemClock);
    let log = Log::open(&database, LogOptions::default(), clock.clone()).await;
    let log = log.expect("a log");
    populate(&log, &store).await;

    let service = Service::start(&url, &format!("-2@file://{}", store.display()));
    assert_eq!(service.get("/")["service"], "an example");
    let started = clock.boot();
    let status = loop {
        let state = &log.catch_up(BOUND).await.expect("a view").state;
        let status = service.get("/maintenance");
        let cleaned = state.counts().marks == 0 && state.kv_get("sessions/1").is_none();
        let mut plugins = status["plugins"].as_array().into_iter().flatten();
        let deployed = plugins.any(|of| of["name"] == "kv-ttl" && of["revision"] == 1);
        if cleaned && deployed && status["role"] == "holder" {
            break status;
        }
        assert!(clock.boot().since(started) < BOUND, "{status}");
        clock.sleep(Duration::from_millis(100)).await;
    };
    assert_eq!(status["problems"], Value::Array(Vec::new()), "{status}");
    assert!(log.view().state.kv_get("users/1").is_some());
    for id in 0..OBJECTS.into() {
        assert_eq!(store.join(object_key(id)).exists(), id < LIVE, "{id}");
    }

    service.stop();
    let leases = log.records().leases().await.expect("the leases");
    let shared = leases.into_iter().find(|lease| lease.name == "shared");
    let shared = aedile_runtime::LeaseStatus::new(shared.expect("the shared lease"), 0);
    assert_eq!(shared.expires, 0, "stopping must release the lease");
    log.close().await;
}
