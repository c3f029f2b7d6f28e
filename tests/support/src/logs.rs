//! Clients and commands shared by the metadata log tests.

pub mod busy;
pub mod expiring;
pub mod held;
pub mod weak;

use std::sync::Arc;
use std::time::Duration;

use aedile_clock::{SharedClock, SystemClock};
use aedile_log::{Answer, Log, LogError, LogOptions, MetaUrl};
use aedile_state::{Command, NodeId, Value};

use crate::databases::Kind;

/// The node that the suites' commands come from.
pub const NODE: NodeId = NodeId(1);
/// The epoch of [`NODE`].
pub const NODE_EPOCH: i64 = 1;
/// The timeout for expected events, far above the time that they normally take.
pub const BOUND: Duration = Duration::from_secs(30);

/// The system clock.
pub fn clock() -> SharedClock {
    Arc::new(SystemClock)
}

/// Parses a metadata URL.
///
/// # Panics
/// The URL is invalid.
pub fn meta_url(url: &str) -> MetaUrl {
    url.parse().expect("a metadata URL")
}

/// Opens a client.
///
/// # Errors
/// Returns any error from [`Log::open`].
pub async fn open(url: &str, options: LogOptions) -> Result<Log, LogError> {
    Log::open(&meta_url(url), options, clock()).await
}

/// Options for a client that reads the log only after its own appends, so that it lags behind
/// other clients.
pub fn lagging() -> LogOptions {
    LogOptions {
        poll_min: Duration::from_secs(3600),
        poll_max: Duration::from_secs(3600),
        ..LogOptions::default()
    }
}

/// A command that registers [`NODE`].
pub fn register() -> Command {
    Command::RegisterNode {
        node: NODE,
        node_epoch: NODE_EPOCH,
        http_address: "http://127.0.0.1:1".to_owned(),
        slots: 8,
    }
}

/// A command that creates a stream and returns its id.
pub fn create_stream() -> Command {
    Command::CreateStream {
        node: NODE,
        node_epoch: NODE_EPOCH,
    }
}

/// A command that reserves object ids until Unix time `ttl_ms` and returns the first id.
pub fn prepare(count: u32, ttl_ms: i64) -> Command {
    Command::PrepareObject {
        node: NODE,
        node_epoch: NODE_EPOCH,
        count,
        ttl_ms,
        now_ms: 0,
    }
}

/// A command that stores a key.
pub fn put(key: &str, value: &str) -> Command {
    Command::PutKv {
        key: key.to_owned(),
        value: value.as_bytes().to_vec(),
    }
}

/// Formats bytes as a SQL literal for the given backend.
pub fn literal(kind: Kind, bytes: &[u8]) -> String {
    let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    match kind {
        Kind::Sqlite | Kind::Mariadb => format!("x'{hex}'"),
        Kind::Postgres => format!("'\\x{hex}'::bytea"),
    }
}

/// The id in an answer.
///
/// # Panics
/// The command was not applied or returned no id.
pub fn id(answer: &Answer) -> u64 {
    match answer {
        Answer::Applied(applied) => match applied.value {
            Value::Id(id) => id,
            ref other => panic!("no id: {other:?}"),
        },
        other => panic!("not applied: {other:?}"),
    }
}

/// Proposes one command.
///
/// # Panics
/// The client fails.
pub async fn propose(log: &Log, command: Command) -> Answer {
    let answers = log.propose(vec![command]).await.expect("an answer");
    let [answer] = <[Answer; 1]>::try_from(answers).expect("one answer for one command");
    answer
}

/// Polls `look` until it returns a value.
///
/// # Panics
/// The wait exceeds [`BOUND`].
pub async fn until<T>(what: &str, mut look: impl AsyncFnMut() -> Option<T>) -> T {
    let clock = clock();
    let end = clock.boot() + BOUND;
    loop {
        if let Some(value) = look().await {
            return value;
        }
        assert!(clock.boot() < end, "waited in vain: {what}");
        clock.sleep(Duration::from_millis(5)).await;
    }
}
