//! A workload like a PicoMQ node's: it uploads, commits, abandons and destroys objects.

use std::collections::VecDeque;
use std::time::Duration;

use crate::s3::S3Server;
use aedile_log::{Answer, Log, LogOptions};
use aedile_state::{Command, Value};
use aedile_storage::object_key;
use tokio_util::sync::CancellationToken;

use crate::catalog::{self, NODE, NODE_EPOCH, STREAM};
use crate::wait::clock;

/// Time between two uploads.
const REST: Duration = Duration::from_millis(100);
/// The number of objects per upload.
const TOGETHER: u32 = 4;
/// One in this many uploads is abandoned.
const ABANDONED: u64 = 8;
/// The number of live objects above which the oldest are destroyed.
const KEPT: usize = 60;
/// How long an upload is reserved.
const TTL_MS: i64 = 5_000;

/// The workload generator.
#[derive(Debug)]
pub struct Load {
    log: Log,
    /// Objects known to be live, oldest first.
    live: VecDeque<u64>,
    /// The number of uploads.
    pub uploads: u64,
    /// The number of commands that were rejected or whose response was lost.
    pub unanswered: u64,
}

impl Load {
    /// Opens the log, with `live` as the initial live objects.
    pub async fn new(url: &str, live: &[u64]) -> Self {
        let options = LogOptions {
            node: "load".to_owned(),
            ..LogOptions::default()
        };
        let url = url.parse().expect("a URL");
        let log = Log::open(&url, options, clock()).await;
        Self {
            log: log.expect("the log opens"),
            live: live.iter().copied().collect(),
            uploads: 0,
            unanswered: 0,
        }
    }

    /// Generates load until `stop` is cancelled.
    pub async fn work(&mut self, server: &S3Server, stop: &CancellationToken) {
        while !stop.is_cancelled() {
            if self.upload(server).await.is_none() {
                self.unanswered += 1;
            }
            if self.live.len() > KEPT {
                let oldest: Vec<u64> = self.live.drain(..TOGETHER as usize).collect();
                if self.ask(catalog::destroy(&oldest)).await.is_none() {
                    self.unanswered += 1;
                }
            }
            clock().sleep(REST).await;
        }
    }

    async fn upload(&mut self, server: &S3Server) -> Option<()> {
        let now = self.log.database_now().await.ok()?;
        let reserved = self.ask(Command::PrepareObject {
            node: NODE,
            node_epoch: NODE_EPOCH,
            count: TOGETHER,
            ttl_ms: TTL_MS,
            now_ms: now.0,
        });
        let Value::Id(first) = reserved.await? else {
            return None;
        };
        let ids: Vec<u64> = (first..first + u64::from(TOGETHER)).collect();
        for key in ids.iter().map(|&id| object_key(id)) {
            server
                .put(&key, &catalog::content(&key))
                .expect("an object can be written");
        }
        self.uploads += 1;
        if self.uploads.is_multiple_of(ABANDONED) {
            return Some(());
        }
        let offset = self.log.view().state.stream(STREAM)?.end_offset;
        self.ask(catalog::commit_at(&ids, offset)).await?;
        self.live.extend(ids);
        Some(())
    }

    async fn ask(&self, command: Command) -> Option<Value> {
        match self.log.propose(vec![command]).await.ok()?.pop()? {
            Answer::Applied(applied) => Some(applied.value),
            _ => None,
        }
    }

    /// Closes the log.
    pub async fn close(self) {
        self.log.close().await;
    }
}
