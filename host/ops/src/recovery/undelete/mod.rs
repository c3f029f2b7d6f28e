//! Restores a deleted stream on a running cluster, by copying its records into a new stream.
//!
//! `history` finds the deletion, `holds` protects its records, `sources` finds them, and `copy` makes
//! the new streams. `claims` lets concurrent commands agree on one copy and one name. The name is
//! written last, and only if it is free.

mod claims;
mod copy;
mod holds;
mod report;
mod sources;

use aedile_backup::archive::is_pending;
use aedile_clock::SharedClock;
use aedile_control::RuntimeOptions;
use aedile_guard::{verify_history, verify_objects};
use aedile_log::{Log, StoredLog};
use aedile_state::{Command, Registry, State, StreamId, Value};
use aedile_storage::Store;

use self::copy::{Copy, completed, patch};
use self::holds::SourceHolds;
pub use self::report::{
    DeletedPartition, DeletedStream, DeletedStreams, Undelete, UndeleteOutcome, UndeleteReport,
};
use self::sources::Sources;
use super::blocks::Block;
use super::history::{self, Deletion};
use super::online::{CATCH_UP, check_name, propose};
use super::patch::too_long;
use super::restore::check_store_is_unused;
use super::{Progress, names};
use crate::connection::{with_log, with_reader};
use crate::{Cluster, Error};

const BEFORE_START: &str = "no PicoMQ node has started on this database since it was restored. An \
    undelete writes to the store, so do not continue if this is a rehearsal";

impl Cluster {
    /// Lists the latest `limit` deletions, and how much of each can be recovered. Writes nothing.
    ///
    /// # Errors
    /// The database or the store fails.
    pub async fn deleted_streams(
        &self,
        limit: usize,
        progress: &Progress,
    ) -> Result<DeletedStreams, Error> {
        let store = self.store()?;
        let (state, log) = with_reader(self.reader(), async |reader| {
            let state = reader.view().await?.state;
            Ok::<_, Error>((state, StoredLog::of_reader(reader).await?))
        })
        .await?;
        store.check().await?;
        let (deletions, mut warnings) =
            history::all(&store, &log, state.dialect(), progress).await?;
        let mut sources = Sources::new(&store, &state, progress, &mut warnings).await;
        let registry = Registry::of(&state);
        let mut streams = Vec::new();
        for deletion in deletions.iter().take(limit) {
            progress.set(format!(
                "looking for the records of {}",
                deletion.name.escape_debug()
            ));
            streams.push(describe(
                deletion,
                &sources.find(deletion).await?,
                &state,
                &registry,
            ));
        }
        Ok(DeletedStreams {
            more: (deletions.len() - streams.len()) as u64,
            streams,
            warnings,
        })
    }

    /// Restores a deleted stream or topic with all its partitions, at the original offsets. It is
    /// safe to interrupt and to repeat.
    ///
    /// # Errors
    /// The deletion is unknown, the name is in use, records are missing, the dialect is unverified,
    /// or the database or the store fails.
    pub async fn undelete(
        &self,
        request: &Undelete,
        progress: &Progress,
    ) -> Result<UndeleteReport, Error> {
        let store = self.store()?;
        with_log(self, async |log| {
            undelete(log, &store, &self.clock, request, progress).await
        })
        .await
    }
}

/// [`Cluster::undelete`] through an open log.
///
/// # Errors
/// As [`Cluster::undelete`].
pub async fn undelete(
    log: &Log,
    store: &Store,
    clock: &SharedClock,
    request: &Undelete,
    progress: &Progress,
) -> Result<UndeleteReport, Error> {
    let state = log.catch_up(CATCH_UP).await?.state.clone();
    if !state.is_dialect_confirmed() {
        return Err(Error::Precondition(format!(
            "the dialect is not verified yet. A running Aedile node verifies it at PicoMQ's next snapshot; \
             if you are sure of it, pass --dialect {} --trust-dialect",
            state.dialect()
        )));
    }
    let options = RuntimeOptions::default();
    let verdict = if request.write {
        verify_history(log, store, &options).await?
    } else {
        verify_objects(log, store, &options).await?
    };
    if let Some(reason) = verdict.refusal() {
        return Err(Error::Unsafe(format!(
            "the store fails verification: {reason}"
        )));
    }
    let is_pending = is_pending(&state);
    if is_pending && request.write {
        check_store_is_unused(store, &state, progress).await?;
    }
    let stored = StoredLog::of_log(log).await?;
    let wanted = |deletion: &Deletion| is_wanted(deletion, &request.name);
    let found = history::back_to(store, &stored, state.dialect(), wanted, progress);
    let (deletions, mut warnings) = found.await?;
    warnings.extend(is_pending.then(|| BEFORE_START.to_owned()));
    drop(stored);
    let deletion = deletions.iter().find(|deletion| wanted(deletion));
    let deletion = deletion.ok_or_else(|| unknown_deletion(&request.name, &state))?;
    let name = match &request.new_name {
        // PicoMQ accepts more names than Aedile creates.
        Some(name) if *name != deletion.name => check_name(name).map_err(Error::setting("as"))?,
        _ => deletion.name.clone(),
    };

    // Finding the blocks takes a request for each, and their protection may be about to end.
    let holds = SourceHolds::new(log, deletion);
    let had_holds = !holds.existing().is_empty();
    if request.write && !is_copied(&state, deletion) {
        holds.add(clock, &name).await?;
    }
    let preview = preview(log, store, request, deletion, name, warnings, progress).await;
    let (report, blocks) = match preview {
        Ok(preview) => preview,
        Err(error) => {
            // A refused request changes nothing, but an interrupted one keeps its holds.
            if request.write && (!had_holds || is_copied(&log.view().state, deletion)) {
                holds.release().await?;
            }
            return Err(error);
        }
    };
    if !request.write {
        return Ok(report);
    }
    let result = write(log, store, &state, deletion, (report, blocks), progress).await;
    // A concurrent command may have finished before this one added its holds.
    if result.is_ok() || is_copied(&log.view().state, deletion) {
        let released = holds.release().await;
        return result.and_then(|report| released.map(|()| report));
    }
    result
}

/// Copies the blocks of a preview, and names the copy.
async fn write(
    log: &Log,
    store: &Store,
    state: &State,
    deletion: &Deletion,
    (mut report, blocks): (UndeleteReport, Vec<Vec<Block>>),
    progress: &Progress,
) -> Result<UndeleteReport, Error> {
    let now_ms = log.database_now().await?.0;
    let mut streams = Vec::new();
    for (partition, blocks) in deletion.partitions.iter().zip(&blocks) {
        let record_key = match deletion.topic {
            Some(_) => &partition.record.0,
            None => &report.name,
        };
        let copy = Copy {
            log,
            store,
            partition,
            patch: patch(state, partition, blocks),
            record_key,
            now_ms,
        };
        streams.push(copy.run(progress).await?);
    }
    let is_restored = report.outcome == UndeleteOutcome::Unchanged;
    if !is_restored {
        let chosen = claims::name(log, streams[0], &report.name).await?;
        if !is_same_name(deletion, &chosen, &report.name) {
            return Err(Error::Precondition(format!(
                "another command has restored it as `{0}`, or is about to. If that one has failed, \
                 repeat this one with --as {0}",
                chosen.escape_debug()
            )));
        }
    }
    publish(log, deletion, &report.name, &streams, is_restored).await?;
    report.streams = streams.iter().map(|stream| stream.0).collect();
    if !is_restored {
        report.outcome = UndeleteOutcome::Restored;
    }
    Ok(report)
}

/// Finds each partition's blocks, and checks that the request can be carried out.
async fn preview(
    log: &Log,
    store: &Store,
    request: &Undelete,
    deletion: &Deletion,
    name: String,
    mut warnings: Vec<String>,
    progress: &Progress,
) -> Result<(UndeleteReport, Vec<Vec<Block>>), Error> {
    let now = log.database_now().await?.0;
    let state = log.catch_up(CATCH_UP).await?.state.clone();
    let mut sources = Sources::new(store, &state, progress, &mut warnings).await;
    let blocks = sources.find(deletion).await?;
    let deleted = describe(deletion, &blocks, &state, &Registry::of(&state));
    let mut report = UndeleteReport {
        outcome: UndeleteOutcome::Preview,
        name,
        streams: Vec::new(),
        deleted,
        warnings,
    };
    // Fails on an unknown record before anything is copied.
    let (_, expired) = records(
        deletion,
        &report.name,
        &vec![StreamId(0); blocks.len()],
        now,
    )?;
    report
        .warnings
        .extend(expired.then(|| "its expiry time has passed, and is removed".to_owned()));
    if check(&state, deletion, request, &report)? {
        report.outcome = UndeleteOutcome::Unchanged;
    }
    for (partition, blocks) in deletion.partitions.iter().zip(&blocks) {
        if let Some(gap) = patch(&state, partition, blocks).unfillable {
            let reason = too_long(partition.stream.id.0, gap);
            if request.write && !request.trim_gaps && !is_copied(&state, deletion) {
                return Err(Error::Precondition(reason));
            }
            report.warnings.push(reason);
        }
    }
    if copy::serving(&state).len() > 1 && report.name == deletion.name {
        report.warnings.push(
            "PicoMQ nodes cache the stream of a name. Restart any node that does not serve it \
             afterwards; a new name, given with --as, avoids that"
                .to_owned(),
        );
    }
    Ok((report, blocks))
}

/// Whether the deletion has this name, or a partition `stream:ID`.
fn is_wanted(deletion: &Deletion, wanted: &str) -> bool {
    let id = wanted.strip_prefix("stream:").map(str::parse);
    match id {
        Some(Ok(id)) => {
            (deletion.partitions.iter()).any(|partition| partition.stream.id == StreamId(id))
        }
        _ => is_same_name(deletion, &deletion.name, wanted),
    }
}

fn unknown_deletion(wanted: &str, state: &State) -> Error {
    let exists = if Registry::contains(state, wanted) {
        "a stream of that name exists, and "
    } else if wanted.starts_with("stream:") {
        "the stream had no name, or "
    } else {
        ""
    };
    Error::Precondition(format!(
        "cannot undelete `{}`: {exists}neither the archive nor the log has its deletion; \
         `aedile undelete` lists the known ones",
        wanted.escape_debug()
    ))
}

fn is_same_name(deletion: &Deletion, one: &str, other: &str) -> bool {
    match deletion.topic {
        Some(_) => names::canonical(one) == names::canonical(other),
        None => one.strip_prefix('/').unwrap_or(one) == other.strip_prefix('/').unwrap_or(other),
    }
}

/// Checks that the request can be carried out. Returns whether it already was.
fn check(
    state: &State,
    deletion: &Deletion,
    request: &Undelete,
    report: &UndeleteReport,
) -> Result<bool, Error> {
    let UndeleteReport { name, deleted, .. } = report;
    let reason = match &deleted.restored_as {
        Some(restored) if is_same_name(deletion, restored, name) => return Ok(true),
        Some(restored) => format!(
            "it has already been restored as `{}`",
            restored.escape_debug()
        ),
        None if deletion.in_progress => {
            "PicoMQ is still deleting its partitions; try again shortly".to_owned()
        }
        None if Registry::contains(state, name) => in_use(name),
        None if request.write
            && !request.accept_loss
            && !deleted.complete
            && !is_copied(state, deletion) =>
        {
            format!(
                "the store has {} of its {} records{}. Pass --accept-loss to restore those",
                deleted.recoverable,
                deleted.records,
                if deleted.partitions.iter().all(|partition| partition.exact) {
                    ""
                } else {
                    ", and it may have had later ones"
                },
            )
        }
        None => return copy::sender(state).map(|_| false),
    };
    Err(Error::Precondition(format!(
        "cannot undelete `{}`: {reason}",
        deletion.name.escape_debug()
    )))
}

fn is_copied(state: &State, deletion: &Deletion) -> bool {
    deletion
        .partitions
        .iter()
        .all(|partition| completed(state, partition.stream.id).is_some())
}

fn in_use(name: &str) -> String {
    format!(
        "the name `{}` is in use; choose another with --as",
        name.escape_debug()
    )
}

fn describe(
    deletion: &Deletion,
    blocks: &[Vec<Block>],
    state: &State,
    registry: &Registry,
) -> DeletedStream {
    let partitions = deletion
        .partitions
        .iter()
        .zip(blocks)
        .map(|(partition, blocks)| {
            let whole = partition.stream.start_offset..partition.stream.end_offset;
            DeletedPartition {
                partition: partition.index,
                stream: partition.stream.id.0,
                gaps: patch(state, partition, blocks).gaps,
                offsets: whole.into(),
                exact: partition.exact,
            }
        });
    let partitions: Vec<_> = partitions.collect();
    let records = partitions
        .iter()
        .map(|partition| partition.offsets.end - partition.offsets.start)
        .sum();
    let lost: u64 = partitions
        .iter()
        .flat_map(|partition| &partition.gaps)
        .map(|gap| gap.end - gap.start)
        .sum();
    let copy = completed(state, deletion.partitions[0].stream.id);
    DeletedStream {
        name: deletion.name.clone(),
        deleted_at: deletion.time,
        deleted_after: deletion.time,
        records,
        recoverable: records - lost,
        bytes: blocks.iter().flatten().map(Block::size).sum(),
        complete: lost == 0 && partitions.iter().all(|partition| partition.exact),
        restored_as: copy
            .and_then(|copy| registry.name(copy))
            .filter(|name| name.starts_with('/'))
            .map(str::to_owned),
        partitions,
    }
}

/// The records that lead to the new streams, the name last. Also says whether an expiry is removed.
fn records(
    deletion: &Deletion,
    name: &str,
    streams: &[StreamId],
    now: i64,
) -> Result<(names::Records, bool), Error> {
    let build = || {
        let Some((id, record)) = &deletion.topic else {
            let (record, expired) = names::revived_name(&deletion.partitions[0].record.1, now)?;
            return Ok((
                vec![(name.to_owned(), names::with_stream(&record, streams[0])?)],
                expired,
            ));
        };
        let mut records = Vec::new();
        for (partition, &stream) in deletion.partitions.iter().zip(streams) {
            records.push((
                partition.record.0.clone(),
                names::with_stream(&partition.record.1, stream)?,
            ));
        }
        let (record, expired) = names::revived_topic(record, name, now)?;
        records.extend(names::topic_records(*id, name, record));
        Ok((records, expired))
    };
    build().map_err(|reason: String| {
        Error::Precondition(format!(
            "cannot undelete `{}`: {reason}",
            deletion.name.escape_debug()
        ))
    })
}

/// Gives the new streams their name unless they have it, and then restores its aliases.
async fn publish(
    log: &Log,
    deletion: &Deletion,
    name: &str,
    streams: &[StreamId],
    is_named: bool,
) -> Result<(), Error> {
    let (mut records, _) = records(deletion, name, streams, log.database_now().await?.0)?;
    if let Some((key, value)) = records.pop()
        && !is_named
    {
        if deletion.topic.is_none() && log.view().state.dialect().has_protocols() {
            // An earlier attempt may have had another name.
            records.push((names::index_key(streams[0]), name.into()));
        }
        let mut commands: Vec<_> = records
            .into_iter()
            .map(|(key, value)| Command::PutKv { key, value })
            .collect();
        commands.push(Command::PutKvIfAbsent {
            key,
            value: value.clone(),
        });
        let is_written = propose(log, commands).await?.pop() == Some(Value::Bytes(Some(value)));
        if !is_written && !claims::leads_to(&log.view().state, name, streams[0]) {
            return Err(Error::Precondition(format!(
                "the records were copied, but {}",
                in_use(name)
            )));
        }
    }
    // A Kafka topic name belongs to the original name.
    let aliases = deletion
        .aliases
        .iter()
        .filter(|key| name == deletion.name || !key.starts_with("idx/topic/"));
    propose(
        log,
        aliases
            .map(|key| Command::PutKvIfAbsent {
                key: key.clone(),
                value: name.into(),
            })
            .collect(),
    )
    .await
    .map(drop)
}
