//! Reads the nodes' write-ahead logs as a starting PicoMQ node would.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use aedile_state::{NodeId, StreamId};
use aedile_storage::internal::{Source, read};
use aedile_storage::{Store, Stored};
use futures_util::{StreamExt as _, stream};

use crate::Error;

const HEADER_MAGIC: u32 = 0xEDCB_A987;
/// An older header, which lacks the trim offset.
const OLD_HEADER_MAGIC: u32 = 0x1234_5678;
const HEADER_BYTES: u64 = 48;
const RECORD_MAGIC: u32 = 0x8765_4321;
const RECORD_HEADER_BYTES: usize = 24;
/// Objects have up to 8 MiB by default.
const CONCURRENCY: usize = 8;

/// Consecutive records of one stream in one node's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Run {
    pub(super) node: NodeId,
    /// The highest stream epoch among them.
    pub(super) epoch: i64,
    pub(super) offsets: Range<u64>,
}

/// What the logs hold.
#[derive(Debug, Default)]
pub(super) struct Wal {
    /// Each node's latest epoch.
    pub(super) nodes: BTreeMap<NodeId, i64>,
    pub(super) streams: BTreeMap<StreamId, Vec<Run>>,
    pub(super) warnings: Vec<String>,
}

/// An object, as its key `<hash>/<cluster>/<node>/<epoch>/wal/<start>[-<end>]` describes it.
struct Object<'a> {
    cluster: &'a str,
    node: NodeId,
    epoch: i64,
    /// Its positions in the node's log.
    span: Range<u64>,
    source: Source,
}

impl<'a> Object<'a> {
    fn parse(stored: &'a Stored) -> Option<Self> {
        let [_, cluster, node, epoch, _, span] = stored.key.split('/').collect::<Vec<_>>()[..]
        else {
            return None;
        };
        let span = match span.split_once('-') {
            Some((start, end)) => start.parse().ok()?..end.parse().ok()?,
            None => {
                let start: u64 = span.parse().ok()?;
                start..start.checked_add(stored.size.checked_sub(HEADER_BYTES - 8)?)?
            }
        };
        let (node, epoch) = (NodeId(node.parse().ok()?), epoch.parse().ok()?);
        Some(Self {
            cluster,
            node,
            epoch,
            span,
            source: stored.into(),
        })
    }
}

impl Wal {
    pub(super) async fn read(store: &Store, listing: &[Stored]) -> Result<Self, Error> {
        let mut objects: Vec<Object<'_>> = listing.iter().filter_map(Object::parse).collect();
        let clusters = Vec::from_iter(BTreeSet::from_iter(objects.iter().map(|it| it.cluster)));
        if clusters.len() > 1 {
            return Err(Error::Unsafe(format!(
                "the store has write-ahead logs of several clusters ({}); move those of the others away",
                clusters.join(", ").escape_debug()
            )));
        }
        objects.sort_by_key(|object| (object.node, object.epoch, object.span.start));
        let mut wal = Self::default();
        for log in objects.chunk_by(|one, next| one.node == next.node) {
            wal.read_node(store, log).await?;
        }
        Ok(wal)
    }

    async fn read_node(&mut self, store: &Store, log: &[Object<'_>]) -> Result<(), Error> {
        let mut objects: Vec<&Object<'_>> = Vec::new();
        for object in log {
            // A fenced process wrote those, and never acknowledged them.
            while objects
                .pop_if(|last| last.epoch != object.epoch && last.span.end > object.span.start)
                .is_some()
            {}
            objects.push(object);
        }
        let Some(newest) = objects.last() else {
            return Ok(());
        };
        self.nodes.insert(newest.node, newest.epoch);
        let head = read(
            store,
            &newest.source,
            0..newest.source.size.min(HEADER_BYTES),
        )
        .await?;
        let trimmed = head
            .as_deref()
            .and_then(split_header)
            .map_or(-1, |(trimmed, _)| trimmed);

        objects.retain(|object| object.span.end.cast_signed() > trimmed);
        // Records after a missing object were never acknowledged, and PicoMQ drops them.
        let consecutive = objects
            .chunk_by(|one, next| one.span.end == next.span.start)
            .next()
            .unwrap_or_default();
        if let Some(after) = objects.get(consecutive.len()) {
            self.warn(after, "it does not follow the object before it");
        }
        let reads = stream::iter(0..consecutive.len()).map(|at| {
            let source = &consecutive[at].source;
            read(store, source, 0..source.size)
        });
        let mut reads = reads.buffered(CONCURRENCY);
        for object in consecutive {
            let bytes = reads
                .next()
                .await
                .transpose()?
                .flatten()
                .unwrap_or_default();
            if self.add(object.node, &bytes, trimmed).is_none() {
                self.warn(object, "it is damaged");
                break;
            }
        }
        Ok(())
    }

    fn warn(&mut self, object: &Object<'_>, reason: &str) {
        let (node, key) = (object.node, object.source.key.escape_debug());
        self.warnings.push(format!(
            "node {node} cannot recover its write-ahead log from {key} on: {reason}"
        ));
    }

    /// Adds an object's records after the position `trimmed`. `None` at the first damage.
    fn add(&mut self, node: NodeId, object: &[u8], trimmed: i64) -> Option<()> {
        let (_, mut rest) = split_header(object)?;
        while !rest.is_empty() {
            let (header, after) = rest.split_at_checked(RECORD_HEADER_BYTES)?;
            let (batch, after) = after.split_at_checked(number(header, 4..8)? as usize)?;
            rest = after;
            (number(header, 20..24)? == checksum(&header[..20])).then_some(())?;
            let position = number(header, 8..16)?
                .cast_signed()
                .saturating_sub(RECORD_HEADER_BYTES as i64);
            if number(header, 0..4)? != u64::from(RECORD_MAGIC) || position <= trimmed {
                continue;
            }
            (number(header, 16..20)? == checksum(batch)).then_some(())?;
            let (stream, epoch, start) = (
                number(batch, 1..9)?,
                number(batch, 9..17)?.cast_signed(),
                number(batch, 17..25)?,
            );
            // A negative stream id marks a trim, and a negative count a link record.
            if stream.cast_signed() < 0 {
                continue;
            }
            let end = start.checked_add((number(batch, 25..29)? as i32).unsigned_abs().into())?;
            let runs = self.streams.entry(StreamId(stream)).or_default();
            match runs
                .last_mut()
                .filter(|run| run.node == node && run.offsets.end == start)
            {
                Some(run) => (run.offsets.end, run.epoch) = (end, run.epoch.max(epoch)),
                None => runs.push(Run {
                    node,
                    epoch,
                    offsets: start..end,
                }),
            }
        }
        Some(())
    }
}

/// The position up to which the log was trimmed, and the records.
fn split_header(object: &[u8]) -> Option<(i64, &[u8])> {
    match u32::from_be_bytes(*object.first_chunk()?) {
        HEADER_MAGIC => Some((number(object, 40..48)?.cast_signed(), &object[48..])),
        OLD_HEADER_MAGIC => Some((-1, object.get(40..)?)),
        _ => None,
    }
}

fn number(bytes: &[u8], at: Range<usize>) -> Option<u64> {
    Some(
        bytes
            .get(at)?
            .iter()
            .fold(0, |all, byte| all << 8 | u64::from(*byte)),
    )
}

fn checksum(bytes: &[u8]) -> u64 {
    (crc32fast::hash(bytes) & 0x7FFF_FFFF).into()
}
