//! Whether a restored database may write to the store before PicoMQ has started on it.

use aedile_backup::archive::{Lineage, REHEARSAL};
use aedile_state::State;
use aedile_storage::Store;

use super::inventory::Inventory;
use super::wal::Wal;
use crate::recovery::Progress;
use crate::{Error, format};

/// Fails if a pending database is a declared rehearsal, or if another cluster has written to the
/// store since it was restored. Lists the whole store.
pub(in crate::recovery) async fn check_store_is_unused(
    store: &Store,
    state: &State,
    progress: &Progress,
) -> Result<(), Error> {
    let lineage = Lineage::of(state);
    if lineage.rehearsal {
        return Err(Error::Unsafe(REHEARSAL.to_owned()));
    }
    let inventory = Inventory::list(store, progress).await?;
    let starts = Wal::new(&inventory.wal)?.processes().into_iter();
    let mut writes: Vec<_> = starts
        .filter(|(process, _)| process.is_newer_than(state))
        .map(|(_, written)| written)
        .collect();
    if let Some(restore) = lineage.restores.last() {
        let own_ids = restore.first_object..state.next_object_id().0;
        let uploads = inventory
            .uploads()
            .filter(|(id, _)| !own_ids.contains(&id.0));
        let times = (uploads.map(|(_, written)| written))
            .chain(inventory.wal.iter().map(|version| version.written));
        writes.extend(times.filter(|&written| written > restore.last_write));
    }
    match writes.into_iter().max() {
        None => Ok(()),
        Some(time) => Err(Error::Unsafe(format!(
            "another cluster has written to the store since this database was restored, last at {}. \
             Use that cluster's database; if it is lost, run `aedile restore` again",
            format::time(time)
        ))),
    }
}
