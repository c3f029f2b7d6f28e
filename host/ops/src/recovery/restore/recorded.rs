//! The restores that the archive does not have yet.
//!
//! A restore that has chosen a history or a time saves its result below [`FOLDER`]. That may be a
//! rehearsal, so it is no part of the archive. But if the database is lost again before the next
//! backup, nothing else tells the new writes from those of a fork.

use aedile_backup::archive::{Chain, Lineage, replay};
use aedile_state::{ObjectId, State};
use aedile_storage::Store;

use super::inventory::Inventory;
use super::rebuild::OBJECT_MARGIN;
use super::wal::Wal;
use crate::Error;

/// Below the archive's own prefix.
pub(super) const FOLDER: &str = "restored/";

/// The saved result of the latest restore that has been put to use, as a chain.
pub(super) async fn in_use(
    store: &Store,
    inventory: &Inventory,
    wal: &Wal,
) -> Result<Option<Chain>, Error> {
    let mut candidates = Vec::from_iter(inventory.unarchived_restores());
    candidates.sort_by_key(|chain| chain.snapshot().map(|file| (file.written, file.time)));
    for chain in candidates.into_iter().rev() {
        let Ok(saved) = replay(store, chain, None, &mut |_| {}).await? else {
            continue;
        };
        let state = &saved.history.state;
        let is_latest = match (Lineage::of(state).supersedes, inventory.chains.last()) {
            (Some(position), Some(newest)) => newest.ends_by(&position),
            (position, newest) => position.is_none() && newest.is_none(),
        };
        if is_latest && is_in_use(state, inventory, wal) {
            return Ok(Some(chain.clone()));
        }
    }
    Ok(None)
}

/// Whether a node has written to the store since a restore, before any has used a skipped id.
fn is_in_use(restored: &State, inventory: &Inventory, wal: &Wal) -> bool {
    let Some(record) = Lineage::of(restored).restores.pop() else {
        return false;
    };
    let skipped = record.first_object.saturating_sub(OBJECT_MARGIN)..record.first_object;
    let first_upload = |is_wanted: &dyn Fn(ObjectId) -> bool| {
        let uploads = inventory.uploads().filter(|(id, _)| is_wanted(*id));
        uploads.map(|(_, written)| written).min()
    };
    let processes = wal.processes().into_iter();
    let starts = processes.filter(|(process, _)| process.is_newer_than(restored));
    let first_use = (starts.map(|(_, written)| written))
        .chain(first_upload(&|id| id >= restored.next_object_id()))
        .min();
    let first_skipped = first_upload(&|id| skipped.contains(&id.0));
    first_use.is_some_and(|time| first_skipped.is_none_or(|other| other > time))
}
