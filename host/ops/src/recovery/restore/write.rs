//! What a restore writes. Nothing in the store is replaced or deleted.

use std::time::Duration;

use aedile_backup::archive;
use aedile_backup::archive::{Chain, Header, Lineage};
use aedile_log::replace_log;
use aedile_state::{Mode, ObjectId, ObjectKind, ObjectRef, Range, Ranges, State};
use aedile_storage::{FileKey, Store, source};
use bytes::Bytes;

use super::evidence::Evidence;
use super::rebuild::{Plan, attributes};
use super::report::{Diagnosis, RestoreOutcome};
use super::running::Database;
use super::{recorded, saved_log};
use crate::recovery::Progress;
use crate::recovery::backup::archive_before_restore;
use crate::recovery::patch::{Predecessor, Stores};
use crate::{Cluster, Error};

/// Where the replaced state is saved, below the archive's own prefix.
const REPLACED: &str = "replaced/";

/// Uploads the copies and fillers, and adds them to the catalog.
pub(super) async fn upload(
    stores: Stores<'_>,
    evidence: &Evidence,
    plan: &mut Plan,
    progress: &Progress,
) -> Result<(), Error> {
    let now = stores.data.clock().unix().0;
    let first = plan.report.next_object_id - plan.report.objects_written;
    let mut id = first;
    for (stream, objects) in &plan.uploads {
        for object in objects {
            progress.set(format!(
                "writing object {} of {}",
                id - first + 1,
                plan.report.objects_written
            ));
            let mut stored = evidence
                .pieces
                .get(&stream.id)
                .into_iter()
                .flat_map(|pieces| &pieces.all);
            let stored =
                stored.find(|piece| piece.chosen && piece.offsets.end == object.offsets.start);
            let before = plan
                .repair
                .state()
                .object(stored.map_or(ObjectId(id - 1), |piece| piece.object));
            let predecessor = before.map(|object| Predecessor {
                id: object.id.0,
                committed_ms: object.committed_ms,
            });
            let size = object.upload(stores, id, stream, predecessor).await?;
            let range = Range {
                stream: stream.id,
                start_offset: object.offsets.start,
                end_offset: object.offsets.end,
            };
            let entry = ObjectRef {
                id: ObjectId(id),
                kind: ObjectKind::Stream,
                node: None,
                size,
                attributes: attributes(stores.data.uri().bucket()),
                committed_ms: now,
                data_ms: now,
                ranges: Ranges::Many([range].into()),
            };
            plan.repair.add_object(&entry, &[size]);
            id += 1;
        }
    }
    Ok(())
}

/// Copies the write-ahead log that is set aside, because PicoMQ deletes it at its next start.
pub(super) async fn save_wal(
    stores: Stores<'_>,
    evidence: &Evidence,
    progress: &Progress,
) -> Result<(), Error> {
    for (at, (source, written)) in evidence.set_aside.wal.iter().enumerate() {
        progress.set(format!(
            "saving the write-ahead log: {at} of {}",
            evidence.set_aside.wal.len()
        ));
        if let Some(bytes) = source::read(stores.of(&source.key), source, 0..source.size).await? {
            save(stores.data, &saved_log::name(&source.key, *written), bytes).await?;
        }
    }
    Ok(())
}

/// Brings the archive up to date before the restore goes back, so that `--chain` can undo it without a loss.
pub(super) async fn back_up_database(
    store: &Store,
    evidence: &mut Evidence,
    database: &Database<'_>,
    plan: &mut Plan,
) -> Result<(), Error> {
    let Evidence {
        origin, inventory, ..
    } = evidence;
    let Some(newest) = inventory.chains.last() else {
        return Ok(());
    };
    // An operator who names the database's own chain gives up the rows after it, which may be a fork's.
    let goes_back = if origin.is_database {
        origin.at.or(origin.until).is_some()
    } else {
        let is_restored = origin
            .successor
            .as_ref()
            .is_some_and(|later| later.is_restored);
        is_restored || origin.chain.is_some_and(|number| number < newest.number)
    };
    if !goes_back || plan.report.diagnosis != Diagnosis::Current {
        return Ok(());
    }
    let Some(chains) = archive_before_restore(store, database.reader, &database.view).await? else {
        return Ok(());
    };
    let mut lineage = Lineage::of(plan.repair.state());
    lineage.supersedes = chains.last().map(Chain::end);
    if let Some(record) = lineage.restores.last_mut() {
        let number = chains.last().map(|chain| chain.number);
        if origin.is_database {
            record.chain = number;
        } else {
            record.undone_chain = number;
        }
    }
    plan.repair.set_key(Lineage::KEY, Some(&lineage.encode()));
    inventory.chains = chains;
    Ok(())
}

/// Saves the database's state, and replaces it with the restored one.
pub(super) async fn replace_database(
    cluster: &Cluster,
    store: &Store,
    evidence: &Evidence,
    database: Option<&Database<'_>>,
    plan: &mut Plan,
) -> Result<(), Error> {
    let inventory = &evidence.inventory;
    let last = database.map_or(0, |database| database.last);
    let chains = inventory
        .chains
        .iter()
        .chain(inventory.unarchived_restores());
    let index = chains
        .map(|chain| chain.end().row)
        .fold(last, u64::max)
        .saturating_add(1);
    let number = inventory.next_chain();
    if !plan.report.rehearsal {
        if let Some(database) = database.filter(|_| last > 0) {
            plan.report.saved = Some(save_database(store, number, database).await?);
        }
        if plan.is_recorded {
            save_state(
                store,
                recorded::FOLDER,
                number,
                (plan.repair.state(), index),
            )
            .await?;
        }
    }
    let snapshot = (index, plan.repair.state().encode_snapshot());
    if let Some(path) = cluster.url.path() {
        let is_standalone = !Mode::of(plan.repair.state()).has_streams();
        aedile_storage::prepare_database(path, is_standalone);
    }
    if !replace_log(&cluster.url, last, snapshot, &cluster.clock).await? {
        return Err(Error::Precondition(
            "the database was not replaced, because its log has grown: another restore has just \
             finished, or a PicoMQ or Aedile node is still running"
                .to_owned(),
        ));
    }
    plan.report.outcome = RestoreOutcome::Restored;
    Ok(())
}

/// Saves a database as a chain that no restore chooses until it is moved up one folder. The rows
/// after a hole become its segments. Returns the key of the snapshot.
async fn save_database(
    store: &Store,
    number: u64,
    database: &Database<'_>,
) -> Result<String, Error> {
    let Database {
        reader, view, last, ..
    } = database;
    let (chain, key) = save_state(store, REPLACED, number, (&view.state, view.index)).await?;
    let clock = store.clock();
    let rows = reader.rows(view.index + 1, *last).await?;
    for rows in rows.chunk_by(|(one, _), (next, _)| one + 1 == *next) {
        let header = Header::new(
            &view.state,
            rows[0].0,
            rows[rows.len() - 1].0,
            clock.unix().0,
        );
        let file = archive::encode(&header, rows.iter().map(|(_, row)| row));
        let file = file.map_err(|error| Error::Backend(error.into()))?;
        let name = chain.name_for(&header, aedile_control::nonce(clock));
        save(store, &format!("{REPLACED}{name}"), file.into()).await?;
    }
    Ok(key)
}

/// Saves a state, with the index of its last row, as a chain in a folder of the archive.
async fn save_state(
    store: &Store,
    folder: &str,
    number: u64,
    (state, index): (&State, u64),
) -> Result<(Chain, String), Error> {
    let clock = store.clock();
    let header = Header::new(state, 0, index, clock.unix().0);
    let file =
        archive::encode_snapshot(&header, state).map_err(|error| Error::Backend(error.into()))?;
    let nonce = aedile_control::nonce(clock);
    let chain = Chain::new(number, header.generation, nonce);
    let name = format!("{folder}{}", chain.name_for(&header, nonce));
    Ok((chain, save(store, &name, file.into()).await?))
}

async fn save(store: &Store, name: &str, bytes: Bytes) -> Result<String, Error> {
    let failed = |error| source::storage_error(store, error);
    let key = FileKey::archive(name).map_err(failed)?;
    store
        .put_file(&key, bytes, &|| Some(Duration::MAX))
        .await
        .map_err(failed)?;
    Ok(key.as_str().to_owned())
}
