//! Reads the nodes' write-ahead logs: what a starting node would recover, and what they once had.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use aedile_backup::archive::RecordPosition;
use aedile_state::{NodeId, State};
use aedile_storage::source::read;
use aedile_storage::wal::{self, HEADER_BYTES, split_header};
use aedile_storage::{KeyKind, StorageError, Store, key_kind};
use futures_util::{StreamExt as _, stream};

use super::boundary::{Boundary, Owner, Write};
use super::defect::Defect;
use super::versions::Version;
use crate::Error;
use crate::recovery::blocks::Block;
use crate::recovery::patch::Stores;

pub(super) const NOT_FOUND: &str = "no write-ahead log was found. If PicoMQ has --wal, pass the \
    same value, or its newest records can be lost";

/// Objects have up to 8 MiB by default.
const CONCURRENCY: usize = 8;
const PAGE: usize = 10_000;
/// An upload is not expected to stay unfinished for longer than this while later ones succeed.
const LONGEST_UPLOAD_MS: i64 = 60_000;

/// One run of a PicoMQ node. By default its epoch is its start time in Unix milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Process {
    pub(super) node: NodeId,
    pub(super) epoch: i64,
}

impl Process {
    /// Whether it started after this state.
    pub(super) fn is_newer_than(self, state: &State) -> bool {
        state
            .node(self.node)
            .is_none_or(|node| node.epoch < self.epoch)
    }
}

/// An object, as its key `<hash>/<cluster>/<node>/<epoch>/wal/<start>[-<end>]` describes it.
#[derive(Clone, Debug)]
pub(super) struct Object {
    pub(super) process: Process,
    /// Its positions in the node's log.
    pub(super) span: Range<u64>,
    pub(super) version: Version,
}

/// A record batch that may have been acknowledged.
#[derive(Clone, Debug)]
pub(super) struct Record {
    pub(super) process: Process,
    /// When it was written, by the store's clock.
    pub(super) written: i64,
    /// The stream's epoch.
    pub(super) epoch: i64,
    pub(super) block: Block,
    pub(super) recoverability: Recoverability,
}

impl Record {
    pub(super) fn write(&self) -> Write {
        Write::Log {
            process: self.process,
            written: self.written,
            record: Some(self.position()),
        }
    }

    pub(super) fn position(&self) -> RecordPosition {
        RecordPosition {
            stream: self.block.entry.stream,
            epoch: self.epoch,
            offset: self.block.entry.offsets.start,
        }
    }
}

type Visit<'a> = dyn FnMut(Record) + Send + 'a;

/// What becomes of a record without a restore's help.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Recoverability {
    /// Its own process has uploaded it.
    Uploaded,
    /// Its node finds it at the next start.
    Recoverable,
    /// No node reads it again. A later process has either uploaded or discarded it.
    Unreachable,
}

/// What the logs hold.
#[derive(Debug, Default)]
pub(super) struct Wal {
    /// By node, epoch and position.
    pub(super) objects: Vec<Object>,
    /// In the same order, once they have been read.
    pub(super) records: Vec<Record>,
    pub(super) defects: Vec<Defect>,
    /// The processes that have a key with two different versions, as a takeover leaves.
    pub(super) rewritten: BTreeSet<Process>,
    /// Where each node's last excluded object ends.
    excluded_ends: BTreeMap<NodeId, u64>,
}

impl Object {
    /// The object and its cluster.
    fn parse(version: &Version) -> Option<(Self, &str)> {
        let source = &version.source;
        let [_, cluster, node, epoch, _, span] = version.key().split('/').collect::<Vec<_>>()[..]
        else {
            return None;
        };
        let span = match span.split_once('-') {
            Some((start, end)) => start.parse().ok()?..end.parse().ok()?,
            None => {
                let start: u64 = span.parse().ok()?;
                start..start.checked_add(source.size.checked_sub(HEADER_BYTES - 8)?)?
            }
        };
        let process = Process {
            node: NodeId(node.parse().ok()?),
            epoch: epoch.parse().ok()?,
        };
        Some((
            Self {
                process,
                span,
                version: version.clone(),
            },
            cluster,
        ))
    }

    /// The position up to which the log had been trimmed when it was written.
    async fn trimmed(&self, stores: Stores<'_>) -> Result<i64, Error> {
        let source = &self.version.source;
        let head = read(
            stores.of(&source.key),
            source,
            0..source.size.min(HEADER_BYTES),
        )
        .await?;
        Ok(head
            .and_then(|bytes| self.trim_position(&bytes))
            .unwrap_or(-1))
    }

    /// The header has no checksum, but a node cannot have trimmed what it had not yet written.
    fn trim_position(&self, bytes: &[u8]) -> Option<i64> {
        let (trimmed, _) = split_header(bytes)?;
        (trimmed <= self.span.end.cast_signed()).then_some(trimmed)
    }

    /// The key of an object that would fill the log between this one and `next`.
    fn key_up_to(&self, next: &Self) -> String {
        let folder = self.version.key().trim_end_matches(|c| c != '/');
        format!("{folder}{}-{}", self.span.end, next.span.start)
    }

    fn ends_after(&self, position: i64) -> bool {
        self.span.end.cast_signed() > position
    }
}

/// A part of one process's log that is to be read.
struct Wanted<'a> {
    object: &'a Object,
    /// The position up to which its process has uploaded the log.
    uploaded: i64,
}

impl Wal {
    /// The logs in a listing, without their records.
    pub(super) fn new(listing: &[Version]) -> Result<Self, Error> {
        let mut parsed: Vec<_> = listing.iter().filter_map(Object::parse).collect();
        let current = parsed
            .iter()
            .filter(|(object, _)| object.version.is_current());
        let clusters = Vec::from_iter(BTreeSet::from_iter(current.map(|(_, cluster)| *cluster)));
        if clusters.len() > 1 {
            return Err(Error::Unsafe(format!(
                "the store has write-ahead logs of several clusters ({}); check --storage and \
                 --wal. Move a log away only if its cluster is permanently retired",
                clusters.join(", ").escape_debug()
            )));
        }
        parsed.retain(|(_, cluster)| clusters.contains(cluster));
        let mut objects: Vec<_> = parsed.into_iter().map(|(object, _)| object).collect();
        // A retried upload leaves two versions of one key.
        objects.sort_by_key(|object| {
            (
                object.process,
                object.span.start,
                !object.version.is_current(),
            )
        });
        let mut rewritten = BTreeSet::new();
        objects.dedup_by(|other, kept| {
            let is_same_key = (other.process, other.span.start) == (kept.process, kept.span.start);
            if is_same_key && other.version.source.size != kept.version.source.size {
                rewritten.insert(kept.process);
            }
            is_same_key
        });
        Ok(Self {
            objects,
            rewritten,
            ..Self::default()
        })
    }

    /// Forgets the objects of the histories that have been given up.
    pub(super) fn remove_excluded(&mut self, boundary: &Boundary) {
        let excluded = self.objects.extract_if(.., |object| {
            let (process, written) = (object.process, object.version.written);
            boundary.classify(Write::Log {
                process,
                written,
                record: None,
            }) == Owner::Excluded
        });
        (self.excluded_ends).extend(excluded.map(|object| (object.process.node, object.span.end)));
    }

    /// The processes, with the time of the oldest object that is left of each.
    pub(super) fn processes(&self) -> BTreeMap<Process, i64> {
        let logs = self
            .objects
            .chunk_by(|one, next| one.process == next.process);
        logs.map(|log| (log[0].process, log[0].version.written))
            .collect()
    }

    /// The damaged objects that a starting node would read.
    pub(super) fn damaged_keys(&self) -> Vec<String> {
        let keys = self.defects.iter().filter_map(|defect| match defect {
            Defect::Damaged(key) => Some(key.clone()),
            _ => None,
        });
        keys.collect()
    }

    /// Whether the start of every process since this state is visible.
    pub(super) fn is_complete_since(&self, state: &State) -> bool {
        let mut previous: Option<&Object> = None;
        self.objects.iter().all(|object| {
            let before = previous
                .replace(object)
                .filter(|earlier| earlier.process.node == object.process.node);
            let excluded_end = self.excluded_ends.get(&object.process.node).copied();
            before.is_some_and(|earlier| earlier.process == object.process)
                || !object.process.is_newer_than(state)
                || object.span.start
                    <= before
                        .map(|earlier| earlier.span.end)
                        .or(excluded_end)
                        .unwrap_or(0)
        })
    }

    /// Reads the records that a starting node would find. With `since`, it also reads those that
    /// were still stored at that time.
    pub(super) async fn read(
        &mut self,
        stores: Stores<'_>,
        since: Option<i64>,
    ) -> Result<(), Error> {
        let mut records = Vec::new();
        self.scan(stores, since, &mut |record| records.push(record))
            .await?;
        self.records = records;
        Ok(())
    }

    /// As [`Self::read`], but passes the records to `visit` instead of keeping them.
    pub(super) async fn scan(
        &mut self,
        stores: Stores<'_>,
        since: Option<i64>,
        visit: &mut Visit<'_>,
    ) -> Result<(), Error> {
        let objects = std::mem::take(&mut self.objects);
        let mut result = Ok(());
        for log in objects.chunk_by(|one, next| one.process.node == next.process.node) {
            result = self.read_node(stores, log, since, visit).await;
            if result.is_err() {
                break;
            }
        }
        self.objects = objects;
        result
    }

    async fn read_node(
        &mut self,
        stores: Stores<'_>,
        log: &[Object],
        since: Option<i64>,
        visit: &mut Visit<'_>,
    ) -> Result<(), Error> {
        let objects = unfenced(log, since);
        let Some(newest) = objects.last() else {
            return Ok(());
        };
        let trimmed = newest.trimmed(stores).await?;
        let mut wanted = Vec::new();
        for log in Vec::from_iter(objects.chunk_by(|one, next| one.process == next.process)) {
            let uploaded = log[log.len() - 1].trimmed(stores).await?;
            for object in self.acknowledged(log, uploaded) {
                if since.is_some() || object.ends_after(trimmed) {
                    wanted.push(Wanted { object, uploaded });
                }
            }
        }
        let reads = stream::iter(0..wanted.len()).map(|at| {
            let source = &wanted[at].object.version.source;
            read(stores.of(&source.key), source, 0..source.size)
        });
        let mut reads = reads.buffered(CONCURRENCY);
        // A node's recovery ends at the first missing object. A damaged one must be removed whole.
        let mut is_reachable = true;
        let mut next = None;
        for &Wanted { object, uploaded } in &wanted {
            let bytes = reads
                .next()
                .await
                .transpose()?
                .flatten()
                .unwrap_or_default();
            let mut batches = Vec::new();
            let is_wanted = |position| position > trimmed || since.is_some();
            let keep = |position, epoch, entry| batches.push((position, epoch, entry));
            let is_intact = wal::read_batches(&bytes, object.span.start, is_wanted, keep)
                && object.trim_position(&bytes).is_some();
            if !is_intact {
                let key = object.version.source.key.clone();
                if object.ends_after(trimmed) && object.version.is_current() {
                    self.defects.push(Defect::Damaged(key));
                } else {
                    self.defects.push(Defect::DamagedHistory(key));
                }
            }
            if object.ends_after(trimmed) {
                let follows = next
                    .replace(object.span.end)
                    .is_none_or(|at| at == object.span.start);
                is_reachable &= follows && object.version.is_current() && is_intact;
            }
            for (position, epoch, entry) in batches {
                let recoverability = if position <= uploaded {
                    Recoverability::Uploaded
                } else if position > trimmed && is_reachable {
                    Recoverability::Recoverable
                } else {
                    Recoverability::Unreachable
                };
                visit(Record {
                    process: object.process,
                    written: object.version.written,
                    epoch,
                    block: Block {
                        source: object.version.source.clone(),
                        entry,
                    },
                    recoverability,
                });
            }
        }
        Ok(())
    }

    /// One process's objects up to its first unfinished upload. It acknowledged nothing after that.
    fn acknowledged<'a>(&mut self, log: &[&'a Object], uploaded: i64) -> Vec<&'a Object> {
        for (at, pair) in log.windows(2).enumerate() {
            let (before, after) = (pair[0], pair[1]);
            if before.span.end == after.span.start || !before.ends_after(uploaded) {
                continue;
            }
            let key = before.key_up_to(after);
            let last_write = log[log.len() - 1].version.written;
            if last_write - after.version.written <= LONGEST_UPLOAD_MS {
                self.defects.push(Defect::Unfinished(key));
                return log[..=at].to_vec();
            }
            self.defects.push(Defect::Deleted(key));
        }
        log.to_vec()
    }
}

/// The current objects of the logs below `prefix`.
pub(super) async fn list(store: &Store, prefix: String) -> Result<Vec<Version>, StorageError> {
    let mut listing = Vec::new();
    let mut after = None;
    loop {
        let mut page = store.list(&prefix, after.as_deref(), PAGE).await?;
        let logged = page
            .iter()
            .filter(|stored| key_kind(&stored.key) == KeyKind::Wal);
        listing.extend(logged.map(Version::from));
        if page.len() < PAGE {
            return Ok(listing);
        }
        after = page.pop().map(|stored| stored.key);
    }
}

/// A node's objects that are current or were at `since`, without those that a process wrote after
/// its successor had fenced it.
fn unfenced(log: &[Object], since: Option<i64>) -> Vec<&Object> {
    let mut objects: Vec<&Object> = Vec::new();
    for object in log
        .iter()
        .filter(|version| version.version.replaced >= since.unwrap_or(i64::MAX))
    {
        let is_fenced = |last: &mut &Object| {
            last.process != object.process && last.span.end > object.span.start
        };
        while objects.pop_if(is_fenced).is_some() {}
        objects.push(object);
    }
    objects
}
