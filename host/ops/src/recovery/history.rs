//! Finds deleted streams by replaying the archive and the rows in the database.
//!
//! PicoMQ first removes a stream's name, then uploads its last records, and then deletes it.

use std::collections::BTreeMap;

use aedile_backup::archive;
use aedile_backup::archive::{Chain, ReplayStep, generation, replay};
use aedile_log::StoredLog;
use aedile_state::{
    Action, Command, Dialect, Entry, ObjectId, ObjectKind, ObjectRef, State, Stream, StreamId,
    codec, contradiction, is_deleted,
};
use aedile_storage::Store;

use crate::Error;
use crate::recovery::{Progress, names};

/// A stream as it was when it was deleted.
#[derive(Clone, Debug)]
pub(super) struct Partition {
    pub(super) index: u32,
    pub(super) stream: Stream,
    pub(super) objects: BTreeMap<ObjectId, ObjectRef>,
    /// The name or partition record that led to it, with its key.
    pub(super) record: (String, Vec<u8>),
    /// Whether the deletion itself was replayed. Otherwise the stream may have grown before it.
    pub(super) exact: bool,
    time: Option<i64>,
    /// Orders the deletions. Their times cannot, because those are only bounds, and may be unknown.
    sequence: u64,
}

/// A deleted name with its streams.
#[derive(Debug)]
pub(super) struct Deletion {
    pub(super) name: String,
    pub(super) time: Option<i64>,
    /// The id and the record of a topic.
    pub(super) topic: Option<(u128, Vec<u8>)>,
    /// Further keys that led to the name.
    pub(super) aliases: Vec<String>,
    /// In the order of their indexes; never empty.
    pub(super) partitions: Vec<Partition>,
    /// Whether PicoMQ has yet to delete some partition.
    pub(super) in_progress: bool,
}

impl Deletion {
    /// Whether earlier parts of the archive can add nothing to it.
    fn is_settled(&self) -> bool {
        let count =
            (self.topic.as_ref()).map_or(Some(1), |(_, record)| names::partition_count(record));
        self.time.is_some() && count.is_some_and(|count| count as usize == self.partitions.len())
    }
}

#[derive(Debug, Default)]
struct History {
    state: State,
    index: u64,
    /// The latest time that is known to precede the next row.
    time: Option<i64>,
    deleted: BTreeMap<StreamId, Partition>,
    /// The sequence number of the last deletion.
    sequence: u64,
    /// Removed records, by what they led to.
    records: BTreeMap<StreamId, (String, Vec<u8>)>,
    topics: BTreeMap<u128, Vec<u8>>,
    aliases: BTreeMap<(String, &'static str), String>,
}

/// The deletions, newest first, and warnings about the parts of the archive that were skipped.
pub(super) type Deletions = (Vec<Deletion>, Vec<String>);

/// Finds every deletion.
pub(super) async fn all(
    store: &Store,
    log: &StoredLog,
    dialect: Dialect,
    progress: &Progress,
) -> Result<Deletions, Error> {
    read(store, &archive::list(store).await?, log, dialect, progress).await
}

/// Finds the deletions back to the latest that is `wanted`. It starts with the database's rows
/// alone, and then doubles the number of chains before them.
pub(super) async fn back_to(
    store: &Store,
    log: &StoredLog,
    dialect: Dialect,
    wanted: impl Fn(&Deletion) -> bool,
    progress: &Progress,
) -> Result<Deletions, Error> {
    let is_found = |(deletions, _): &Deletions| {
        let latest = deletions.iter().find(|deletion| wanted(deletion));
        latest.is_some_and(Deletion::is_settled)
    };
    let mut found = read(store, &[], log, dialect, progress).await?;
    if is_found(&found) {
        return Ok(found);
    }
    let chains = archive::list(store).await?;
    let mut count = 0;
    while !is_found(&found) && count < chains.len() {
        count = (2 * count).clamp(1, chains.len());
        let newest = &chains[chains.len() - count..];
        found = read(store, newest, log, dialect, progress).await?;
    }
    Ok(found)
}

/// Replays consecutive chains, and then the database's rows.
pub(super) async fn read(
    store: &Store,
    chains: &[Chain],
    log: &StoredLog,
    dialect: Dialect,
    progress: &Progress,
) -> Result<Deletions, Error> {
    let mut history = History::default();
    let mut warnings = Vec::new();
    for chain in chains {
        progress.set(format!("replaying {}", chain.name));
        let problem = match replay(store, chain, Some(dialect), &mut |step| {
            history.follow(step)
        })
        .await?
        {
            Ok(replay) => replay.damage,
            Err(reason) => Some(reason),
        };
        warnings.extend(problem.map(|reason| {
            format!(
                "the chain {} is incomplete: {reason}",
                chain.name.escape_debug()
            )
        }));
    }
    let start = match &log.snapshot {
        Some(payload) => State::decode_snapshot_in(dialect, payload)
            .map_err(|error| Error::Backend(error.into()))?,
        None => State::in_dialect(dialect),
    };
    history.follow(ReplayStep::Snapshot(&start, log.index, None));
    history.follow(ReplayStep::Rows(&log.rows, None));
    Ok((history.finish(dialect), warnings))
}

impl History {
    fn follow(&mut self, step: ReplayStep<'_>) {
        match step {
            ReplayStep::Snapshot(state, index, time) => {
                if time.is_some() || index < self.index {
                    self.time = time;
                }
                self.jump(state, index);
            }
            ReplayStep::Rows(rows, time) => {
                for row in rows {
                    for entry in codec::decode_row(self.state.dialect(), row).unwrap_or_default() {
                        self.apply(&entry, time);
                    }
                    self.index += 1;
                }
                self.time = time.or(self.time);
            }
        }
    }

    /// Continues from a snapshot, which may be before or after the current position.
    fn jump(&mut self, state: &State, index: u64) {
        let before = self.state.clone();
        let (earlier, later) = if index < self.index {
            (state, &before)
        } else {
            (&before, state)
        };
        if self.index > 0
            && generation(earlier) == generation(later)
            && contradiction(earlier, later).is_some()
        {
            // In another history, the same ids belong to other streams.
            *self = Self::default();
        } else if index > self.index {
            for (key, value) in before
                .kv_scan("", None)
                .filter(|(key, value)| state.kv_get(key) != Some(value))
            {
                self.remember(key, value);
            }
            for stream in before
                .streams_after(None)
                .filter(|stream| state.stream(stream.id).is_none())
            {
                self.record_deletion(&before, stream, false, self.time);
            }
        }
        self.collect_shared_objects();
        self.state = state.clone();
        self.index = index;
    }

    fn apply(&mut self, entry: &Entry, archived_at: Option<i64>) {
        let before = self.state.clone();
        if self.state.apply_entry(entry).is_err() {
            return;
        }
        match &entry.action {
            Action::Common(Command::DeleteKv { key }) | Action::DeleteKvIfMatches { key, .. } => {
                if let Some(value) = before.kv_get(key) {
                    self.remember(key, value);
                }
            }
            Action::Common(Command::DeleteStream { stream, .. }) => {
                if let Some(stream) = before.stream(*stream) {
                    self.record_deletion(&before, stream, true, self.time.or(archived_at));
                }
            }
            Action::Common(Command::CommitStreamSetObject {
                request, now_ms, ..
            }) => {
                // A deleted stream's records leave the catalog with the shared objects.
                request
                    .compacted
                    .iter()
                    .filter_map(|&id| before.object(id))
                    .for_each(|object| self.share(&object));
                self.time = self.time.max(Some(*now_ms).filter(|now| *now > 0));
            }
            Action::Common(Command::ExpirePreparedObjects { now_ms }) => {
                self.time = self.time.max(Some(*now_ms).filter(|now| *now > 0))
            }
            _ => {}
        }
    }

    fn remember(&mut self, key: &str, value: &[u8]) {
        if key.starts_with('/') && !key.starts_with("/_")
            || key.starts_with(names::PARTITION_PREFIX)
        {
            self.records.extend(
                names::stream_of(value).map(|stream| (stream, (key.to_owned(), value.to_vec()))),
            );
        } else if key.starts_with("topic/") {
            self.topics
                .extend(names::topic_of(value).map(|(id, _)| (id, value.to_vec())));
        } else if let Some(prefix) = ["idx/extid/", "idx/topic/"]
            .into_iter()
            .find(|prefix| key.starts_with(prefix))
        {
            self.aliases.insert(
                (String::from_utf8_lossy(value).into_owned(), prefix),
                key.to_owned(),
            );
        }
    }

    fn record_deletion(&mut self, before: &State, stream: Stream, exact: bool, time: Option<i64>) {
        let objects = before
            .stream_objects_after(stream.id, None)
            .map(|object| (object.id, object));
        self.sequence += 1;
        let mut partition = Partition {
            index: 0,
            stream,
            objects: objects.collect(),
            record: Default::default(),
            exact,
            time,
            sequence: self.sequence,
        };
        // The database may repeat rows of the archive, which also knows their time.
        if let Some(known) = self
            .deleted
            .get(&stream.id)
            .filter(|known| known.exact && known.stream == stream)
        {
            partition.time = partition.time.max(known.time);
        }
        self.deleted.insert(stream.id, partition);
    }

    fn share(&mut self, object: &ObjectRef) {
        for range in object.ranges.iter() {
            if let Some(partition) = self.deleted.get_mut(&range.stream) {
                partition.objects.insert(object.id, object.clone());
            }
        }
    }

    fn collect_shared_objects(&mut self) {
        if !self.deleted.is_empty() {
            let state = self.state.clone();
            state
                .objects_after(None)
                .filter(|object| object.kind == ObjectKind::StreamSet)
                .for_each(|object| self.share(&object));
        }
    }

    fn finish(mut self, dialect: Dialect) -> Vec<Deletion> {
        self.collect_shared_objects();
        let (mut plain, mut topics) = (
            Vec::new(),
            BTreeMap::<u128, BTreeMap<u32, Partition>>::new(),
        );
        for (id, mut partition) in std::mem::take(&mut self.deleted)
            .into_iter()
            .filter(|(id, _)| is_deleted(&self.state, *id))
        {
            let Some(record) = self.records.get(&id) else {
                continue;
            };
            partition.record = record.clone();
            match names::partition_of(&record.0) {
                // A topic that was restored and deleted again has newer streams, which come later.
                Some((topic, index)) => drop(
                    topics
                        .entry(topic)
                        .or_default()
                        .insert(index, Partition { index, ..partition }),
                ),
                None => plain.push(partition),
            }
        }
        let plain = plain.into_iter().map(|partition| {
            let name = partition.record.0.clone();
            let aliases = self
                .aliases
                .range((name.clone(), "")..)
                .take_while(|((of, _), _)| *of == name && dialect.has_protocols());
            Deletion {
                aliases: aliases.map(|(_, key)| key.clone()).collect(),
                name,
                time: partition.time,
                topic: None,
                partitions: vec![partition],
                in_progress: false,
            }
        });
        let unnamed = self.records.iter().filter(|(id, (key, _))| {
            !is_deleted(&self.state, **id) && self.state.kv_get(key).is_none()
        });
        let unfinished: Vec<u128> = unnamed
            .filter_map(|(_, (key, _))| Some(names::partition_of(key)?.0))
            .collect();
        let topics = topics.into_iter().filter_map(|(id, partitions)| {
            let record = self.topics.get(&id)?;
            Some(Deletion {
                name: names::topic_of(record)?.1.to_owned(),
                time: partitions.values().map(|partition| partition.time).max()?,
                topic: Some((id, record.clone())),
                aliases: Vec::new(),
                partitions: partitions.into_values().collect(),
                in_progress: unfinished.contains(&id),
            })
        });
        let mut all: Vec<Deletion> = plain.chain(topics).collect();
        all.sort_by_key(|deletion| {
            let partitions = deletion.partitions.iter();
            std::cmp::Reverse(partitions.map(|partition| partition.sequence).max())
        });
        all
    }
}

#[cfg(test)]
mod tests {
    use aedile_state::{NodeId, Repair, StreamState};

    use super::*;

    #[test]
    fn latest_deletion_comes_first_whatever_its_time_and_id() {
        let mut repair = Repair::new(&State::new());
        repair.skip_ids(3, 0, 0);
        let mut history = History {
            state: repair.state().clone(),
            ..History::default()
        };
        for (id, time) in [(1, Some(7)), (2, Some(9)), (0, None)] {
            let stream = Stream {
                id: StreamId(id),
                epoch: 0,
                start_offset: 0,
                end_offset: 1,
                state: StreamState::Closed,
                node: NodeId(1),
            };
            let record = ("/orders".to_owned(), Vec::new());
            history.records.insert(stream.id, record);
            history.record_deletion(repair.state(), stream, true, time);
        }
        let deletions = history.finish(Dialect::Base);
        let ids = deletions
            .iter()
            .map(|deletion| deletion.partitions[0].stream.id.0);
        assert_eq!(Vec::from_iter(ids), [0, 2, 1]);
    }
}
