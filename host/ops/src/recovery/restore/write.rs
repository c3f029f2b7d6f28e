//! What a restore writes to the store. Nothing there is replaced or deleted.

use std::time::Duration;

use aedile_log::View;
use aedile_runtime::internal::{self as archive, Chain, Header};
use aedile_state::{ObjectId, ObjectKind, ObjectRef, Range, Ranges};
use aedile_storage::{Store, internal as storage};
use bytes::Bytes;

use super::evidence::Evidence;
use super::rebuild::{Plan, attributes};
use crate::Error;
use crate::recovery::Progress;
use crate::recovery::patch::{Predecessor, Stores};

/// Uploads the copies and fillers, and adds them to the catalog.
pub(super) async fn upload(
    stores: Stores<'_>,
    evidence: &Evidence,
    plan: &mut Plan,
    progress: &Progress,
) -> Result<(), Error> {
    let now = storage::clock(stores.data).unix().0;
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
                .flat_map(|it| &it.all);
            let stored =
                stored.find(|piece| piece.chosen && piece.offsets.end == object.offsets.start);
            let before = plan
                .repair
                .state()
                .object(stored.map_or(ObjectId(id - 1), |it| it.object));
            let predecessor = before.map(|it| Predecessor {
                id: it.id.0,
                committed_ms: it.committed_ms,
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
    for (at, source) in evidence.quarantined_wal.iter().enumerate() {
        progress.set(format!(
            "saving the write-ahead log: {at} of {}",
            evidence.quarantined_wal.len()
        ));
        if let Some(bytes) = storage::read(stores.wal, source, 0..source.size).await? {
            save(
                stores.data,
                &format!("write-ahead-log/{}", source.key.replace('/', "-")),
                bytes,
            )
            .await?;
        }
    }
    Ok(())
}

/// Saves a state as a chain that no restore chooses until it is moved up one folder.
pub(super) async fn save_state(
    store: &Store,
    chains: &[Chain],
    view: &View,
) -> Result<String, Error> {
    let clock = storage::clock(store);
    let header = Header::new(&view.state, 0, view.index, clock.unix().0);
    let file = archive::encode_snapshot(&header, &view.state)
        .map_err(|error| Error::Backend(error.into()))?;
    let number = chains
        .last()
        .map_or(0, |chain| chain.number)
        .saturating_add(1);
    let nonce = archive::nonce(clock);
    let name = Chain::new(number, header.generation, nonce).name_for(&header, nonce);
    save(store, &name, file.into()).await
}

async fn save(store: &Store, name: &str, bytes: Bytes) -> Result<String, Error> {
    let failed = |error| storage::storage_error(store, error);
    let key = storage::archive_key(&format!("replaced/{name}")).map_err(failed)?;
    store
        .put_file(&key, bytes, &|| Some(Duration::MAX))
        .await
        .map_err(failed)?;
    Ok(key.as_str().to_owned())
}
