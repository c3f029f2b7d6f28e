//! A stand-in for a PicoMQ cluster of any dialect, driven through its tables and files.

use std::path::{Path, PathBuf};

use crate::databases::{Database, Kind, Raw};
use aedile_state::codec::encode_row;
use aedile_state::{
    Action, Command, Dialect, Entry, NodeId, ObjectId, Operation, Sender, State, StreamId,
};
use aedile_storage::object_key;
use serde_json::Value;
use tempfile::TempDir;

use crate::binary::{self, Node};
use crate::captured::fixture;
use crate::{catalog, inspect};

/// The node that [`Picomq::start`] registers.
pub const NODE: Sender = Sender {
    node: catalog::NODE,
    epoch: catalog::NODE_EPOCH,
};

/// A database and an object directory.
#[derive(Debug)]
pub struct Picomq {
    /// A direct connection to the database.
    pub raw: Raw,
    dialect: Dialect,
    /// The database.
    pub database: Database,
    dir: TempDir,
}

impl Picomq {
    /// Creates PicoMQ's tables with an empty log.
    pub async fn empty(kind: Kind, dialect: Dialect) -> Self {
        let database = Database::create(kind).await.expect("a database");
        let mut raw = inspect::connect(&database.url()).await;
        raw.make_tables().await.expect("the tables");
        let dir = tempfile::tempdir().expect("a directory");
        std::fs::create_dir(dir.path().join("objects")).expect("a directory");
        Self {
            raw,
            dialect,
            database,
            dir,
        }
    }

    /// Creates a cluster with one live node and one open stream (id 0) that has `objects`
    /// objects.
    pub async fn new(kind: Kind, dialect: Dialect, objects: u32) -> Self {
        let mut cluster = Self::empty(kind, dialect).await;
        cluster.start().await;
        cluster.stream(objects).await;
        cluster
    }

    /// Loads a dialect's `log` or `snap` fixture. Also returns the expected result of one pass.
    pub async fn fixture(kind: Kind, dialect: Dialect, name: &str) -> (Self, Value) {
        let read = |file: &str| fixture(&format!("dialects/{dialect}/{file}"));
        let mut cluster = Self::empty(kind, dialect).await;
        tar::Archive::new(&read("objects.tar")[..])
            .unpack(cluster.dir())
            .expect("an archive");
        let source = cluster.dir().join("source.db");
        std::fs::write(&source, read(&format!("{name}.db"))).expect("a file");
        cluster.copy_log(&source).await;
        let mut stated: Value =
            serde_json::from_slice(&read(&format!("{name}.json"))).expect("JSON");
        (cluster, stated["after_one_pass"].take())
    }

    /// Fills an empty log with the snapshot and the rows of a SQLite database.
    pub async fn copy_log(&mut self, source: &Path) {
        let mut source = inspect::connect(&format!("sqlite:{}", source.display())).await;
        let log = inspect::replay(&mut source).await;
        if let Some((index, payload)) = &log.snapshot {
            let stored = self.raw.store_snapshot(*index, payload).await;
            assert!(stored.expect("a snapshot"));
        }
        for (index, payload) in &log.rows {
            assert!(self.raw.append(*index, payload).await.expect("a row"));
        }
    }

    /// Registers [`NODE`] and runs its expiry once, as a starting node does.
    pub async fn start(&mut self) {
        self.send(vec![
            register(NODE.node),
            Command::ExpirePreparedObjects { now_ms: 0 },
        ])
        .await;
    }

    /// Opens a new stream at epoch 1 and uploads `count` objects, one offset each.
    pub async fn stream(&mut self, count: u32) -> StreamId {
        let state = self.state().await;
        let (stream, first) = (state.next_stream_id(), state.next_object_id().0);
        let Sender {
            node,
            epoch: node_epoch,
        } = NODE;
        self.send(vec![
            Command::CreateStream { node, node_epoch },
            Command::OpenStream {
                node,
                node_epoch,
                stream,
                epoch: 1,
            },
            Command::PrepareObject {
                node,
                node_epoch,
                count,
                ttl_ms: i64::MAX,
                now_ms: 0,
            },
        ])
        .await;
        let ids: Vec<u64> = (first..).take(count as usize).collect();
        let mut commit = catalog::commit_at(&ids, 0);
        if let Command::CommitStreamSetObject { request, .. } = &mut commit {
            for object in &mut request.stream_objects {
                let bytes = catalog::content(&object_key(object.object.0));
                (object.stream, object.object_size) = (stream, bytes.len() as u64);
                self.upload(object.object.0, &bytes);
            }
        }
        self.send(vec![commit]).await;
        stream
    }

    /// Uploads an object that is never committed, lets its reservation expire, and returns its id.
    pub async fn abandon(&mut self, bytes: &[u8]) -> u64 {
        let id = self.state().await.next_object_id().0;
        let reserve = Command::PrepareObject {
            node: NODE.node,
            node_epoch: NODE.epoch,
            count: 1,
            ttl_ms: 1,
            now_ms: 0,
        };
        self.send(vec![reserve, Command::ExpirePreparedObjects { now_ms: 2 }])
            .await;
        self.upload(id, bytes);
        id
    }

    /// Marks objects of stream 0 for deletion.
    pub async fn destroy(&mut self, ids: &[u64]) {
        self.send(vec![catalog::destroy(ids)]).await;
    }

    /// Appends a row with [`NODE`] as the sender.
    pub async fn send(&mut self, commands: Vec<Command>) {
        self.append(
            commands
                .into_iter()
                .map(|command| Entry::new(command, Some(NODE)))
                .collect(),
        )
        .await;
    }

    /// Stops [`NODE`] cleanly: it fences itself.
    pub async fn stop(&mut self) {
        self.append(vec![Entry {
            sender: Some(NODE),
            action: Action::FenceNode {
                target: NODE,
                heartbeats: 0,
            },
        }])
        .await;
    }

    /// Appends a row.
    pub async fn append(&mut self, entries: Vec<Entry>) {
        let payload = encode_row(self.dialect, &entries).expect("a valid row");
        loop {
            let next = self.last().await + 1;
            if self.raw.append(next, &payload).await.expect("an append") {
                return;
            }
        }
    }

    /// The last index of the log.
    pub async fn last(&mut self) -> i64 {
        self.raw.last().await.expect("the last index")
    }

    /// The state under this dialect's rules.
    pub async fn state(&mut self) -> State {
        self.accepted_after(i64::MAX).await.1
    }

    /// The last index and its state. Panics if a command after `index` was rejected.
    pub async fn accepted_after(&mut self, index: i64) -> (i64, State) {
        let log = inspect::replay(&mut self.raw).await;
        let mut state = State::in_dialect(self.dialect);
        if let Some((_, payload)) = &log.snapshot {
            state = state.restore(payload).expect("a snapshot of this dialect");
        }
        for (at, payload) in &log.rows {
            let outcomes = state.apply_row(payload).expect("a row of this dialect");
            assert!(
                *at <= index || outcomes.iter().all(Result::is_ok),
                "row {at}: {outcomes:?}"
            );
        }
        (log.last(), state)
    }

    /// Stores a snapshot of the whole log, and returns its index.
    pub async fn snapshot(&mut self) -> i64 {
        let (index, state) = self.accepted_after(i64::MAX).await;
        assert!(
            self.raw
                .store_snapshot(index, &state.encode_snapshot())
                .await
                .expect("a snapshot")
        );
        index
    }

    /// One pass of PicoMQ's cleaner: it follows no links, and gives up at the first error.
    pub async fn clean(&mut self) {
        let mut objects: Vec<ObjectId> = Vec::new();
        for (_, id, operation) in self.state().await.marks_after(None) {
            if operation != Operation::KeepData
                && std::fs::remove_file(self.path(id.0))
                    .is_err_and(|error| error.kind() != std::io::ErrorKind::NotFound)
            {
                return;
            }
            objects.push(id);
        }
        if !objects.is_empty() {
            self.send(vec![Command::CleanDestroyedObjects { objects }])
                .await;
        }
    }

    /// Writes an object's bytes.
    pub fn upload(&self, id: u64, bytes: &[u8]) {
        let path = self.path(id);
        std::fs::create_dir_all(path.parent().expect("a key has folders")).expect("a directory");
        std::fs::write(path, bytes).expect("an object");
    }

    /// The file of an object.
    pub fn path(&self, id: u64) -> PathBuf {
        self.dir().join("objects").join(object_key(id))
    }

    /// The objects below this id that exist in the store.
    pub fn stored(&self, below: u64) -> Vec<u64> {
        (0..below).filter(|&id| self.path(id).exists()).collect()
    }

    /// The directory that contains `objects`.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// The database URL, for `--meta-url`.
    pub fn url(&self) -> String {
        self.database.url()
    }

    /// The value of `--storage`.
    pub fn storage(&self) -> String {
        format!("-2@file://{}/objects", self.dir().display())
    }

    /// Runs `aedile` with these space-separated arguments and asserts its exit code.
    /// `DIR` stands for [`Picomq::dir`]. Returns standard output, then standard error.
    #[track_caller]
    pub fn aedile(&self, code: i32, line: &str) -> String {
        let dir = self.dir().display().to_string();
        let args: Vec<String> = line
            .split_whitespace()
            .map(|arg| arg.replace("DIR", &dir))
            .collect();
        let args: Vec<&str> = args.iter().map(String::as_str).collect();
        let output = binary::run_with(
            &args,
            &[
                ("AEDILE_META_URL", &self.url()),
                ("AEDILE_STORAGE", &self.storage()),
            ],
        );
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert_eq!(output.status.code(), Some(code), "aedile {line}\n{text}");
        text
    }

    /// The JSON output of a command that succeeds.
    #[track_caller]
    pub fn json(&self, line: &str) -> Value {
        let text = self.aedile(0, &format!("{line} --json"));
        let first = serde_json::Deserializer::from_str(&text).into_iter().next();
        first.expect("some output").expect("JSON")
    }

    /// Starts an Aedile node with further arguments.
    pub fn node(&self, name: &str, more: &[&str]) -> Node {
        let cluster_flags = ["--meta-url", &self.url(), "--storage", &self.storage()];
        Node::start(name, self.dir(), &[&cluster_flags[..], more].concat())
    }
}

/// The registration of a PicoMQ node at the epoch of [`NODE`].
pub fn register(node: NodeId) -> Command {
    Command::RegisterNode {
        node,
        node_epoch: NODE.epoch,
        http_address: "http://127.0.0.1:1".to_owned(),
        slots: 1,
    }
}

/// Asserts that a command's output contains a text.
#[track_caller]
pub fn assert_contains(output: &str, expected: &str) {
    assert!(
        output.contains(expected),
        "{expected:?} is not in:\n{output}"
    );
}
