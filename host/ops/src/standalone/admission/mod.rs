//! What the admission of a standalone database means for an operator's commands.
//!
//! `report` finds a refusal for a status, and `notices` for a change; neither ever fails a command.
//! This file refuses the commands that would change the store.

pub(crate) mod notices;
pub(crate) mod report;

use aedile_backup::admission::{CheckDepth, Refusal, RefusalKind, check_admission};
use aedile_backup::archive::ArchiveError;
use aedile_log::Reader;
use aedile_state::{Mode, State};
use aedile_storage::Store;

use crate::connection::with_reader;
use crate::{Cluster, Error};

/// Why the database may not use the store. Only a standalone one costs any request.
pub(crate) async fn refusal(
    reader: &Reader,
    state: &State,
    store: &Store,
    depth: CheckDepth,
) -> Result<Option<Refusal>, ArchiveError> {
    if !Mode::of(state).pairs_with_store() {
        return Ok(None);
    }
    let admission = Box::pin(check_admission(reader, store, depth)).await?;
    Ok(admission.refusal().cloned())
}

/// Fails unless files may be deleted from the store.
pub(crate) async fn check_deletion(
    reader: &Reader,
    state: &State,
    store: &Store,
) -> Result<(), Error> {
    match refusal(reader, state, store, CheckDepth::Conclusive).await? {
        Some(refusal) => Err(Error::Unsafe(format!("nothing was removed: {refusal}"))),
        None => Ok(()),
    }
}

/// Fails unless a module may be added to the store. An outdated database may do that.
pub(crate) async fn check_upload(
    cluster: &Cluster,
    state: &State,
    store: &Store,
) -> Result<(), Error> {
    if !Mode::of(state).pairs_with_store() {
        return Ok(());
    }
    let found = with_reader(cluster.following_reader(), async |reader| {
        match refusal(reader, state, store, CheckDepth::Quick).await {
            Ok(Some(unproven))
                if matches!(unproven.kind, RefusalKind::Copy | RefusalKind::StaleStore) =>
            {
                refusal(reader, state, store, CheckDepth::Conclusive).await
            }
            found => found,
        }
    })
    .await?;
    match found {
        Some(refusal) if refusal.kind != RefusalKind::Outdated => {
            Err(Error::Unsafe(format!("no module was stored: {refusal}")))
        }
        _ => Ok(()),
    }
}
