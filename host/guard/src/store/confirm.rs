//! An operator's confirmation of a store after a restore or a migration.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use aedile_backup::admission::confirm::{chooses_nothing, make_original, review};
use aedile_backup::archive::chain::Chain;
use aedile_backup::archive::head::Head;
use aedile_backup::archive::{ArchiveError, fork_record};
use aedile_backup::catalog::{Tailed, stored_size};
use aedile_control::RuntimeError;
use aedile_control::keys::confirmed_write::record_decision;
use aedile_control::model::lineage::{Abandoned, Lineage, REHEARSAL, STALE_RESTORE, is_pending};
use aedile_control::model::store_record::{Confirmation, Record};
use aedile_log::Log;
use aedile_state::{Command, ObjectId, State};
use aedile_storage::{Listing, StorageError, Store, TRIAL_IDS};
use serde::Serialize;

use super::evidence::storage_error;
use super::verdict::{Evidence, Finding, sizes_contradict};

/// Keys listed per request.
const PAGE: usize = 1000;
/// Maximum ranges of lost objects in the record.
const RANGES: usize = 1000;
/// How long the log may take to catch up.
const CATCH_UP: Duration = Duration::from_secs(30);

/// A request to confirm a store.
#[derive(Clone, Debug, Default)]
pub struct ConfirmStore {
    /// Who confirms it.
    pub who: String,
    /// The reason for the confirmation.
    pub why: String,
    /// Keep the recorded locations, because this is another address of the same
    /// store. By default they are replaced.
    pub alias: bool,
}

/// What a confirmation accepted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct StoreConfirmation {
    /// The addresses that are now recorded for the store.
    pub locations: Vec<String>,
    /// Live objects that are in the store.
    pub present: u64,
    /// Live objects that are missing from the store.
    pub missing: u64,
    /// Stored objects whose ids the database has not issued.
    pub unissued: u64,
    /// The newest chain of the archived history that was given up, if the database did not continue it.
    pub superseded: Option<String>,
    /// How many more backups a standalone database has counted than the store has. It also counts
    /// one that a crash has interrupted.
    pub missing_backups: u64,
    /// The modules of a standalone cluster's plugins that the store lacks.
    pub missing_modules: u64,
}

/// Record that `store` belongs to the database behind `log`. Lists the whole
/// store, and accepts the missing objects and unissued ids that it has now. Any
/// that appear later count against the store again. An archived history that the
/// database does not continue is given up.
///
/// # Errors
/// [`RuntimeError::Storage`] if the store cannot be listed, or if its objects have
/// other sizes than the catalog's, which neither a restore nor a migration causes.
/// [`RuntimeError::NotConfirmed`] if a standalone store is another cluster's, or if nodes are running
/// with another copy of it or of the database; finding that out can take a minute.
/// Otherwise the log did not take the record.
pub async fn confirm_store(
    log: &Log,
    store: &Store,
    request: ConfirmStore,
) -> Result<StoreConfirmation, RuntimeError> {
    let location = store.identity().await;
    let location = location.map_err(|error| storage_error(&error))?;
    let before = log.catch_up(CATCH_UP).await.map_err(RuntimeError::Log)?;
    if Lineage::of(&before.state).rehearsal {
        return Err(RuntimeError::Storage(REHEARSAL.to_owned()));
    }
    let mut inventory = Inventory::take(store, &before.state).await?;
    if sizes_contradict(&inventory.compared) {
        let evidence = Evidence {
            compared: inventory.compared,
            ..Evidence::default()
        };
        return Err(RuntimeError::Storage(
            Finding::WrongSizes.describe(&evidence),
        ));
    }
    let facts = review(&Tailed(log.clone(), CATCH_UP), store).await?;
    let after = log.catch_up(CATCH_UP).await.map_err(RuntimeError::Log)?;
    let unissued = inventory.unissued.split_off(&after.state.next_object_id());
    let live: Vec<(u64, bool)> = (before.state.live_after(None))
        .filter(|&id| after.state.is_live(id))
        .map(|id| (id.0, inventory.present.contains(&id)))
        .collect();
    let mut record = Record::read(&after.state).unwrap_or_default();
    if !record.locations.contains(&location) {
        if !request.alias {
            record.locations.clear();
        }
        record.locations.push(location);
    }
    let highest = unissued.keys().next_back();
    let now = log.database_now().await.map_err(RuntimeError::Log)?.0;
    record.confirmation = Some(Confirmation {
        who: request.who,
        why: request.why,
        at_ms: now,
        unissued_below: highest.map_or(0, |id| id.0.saturating_add(1)),
        unissued_until_ms: unissued.values().copied().max().unwrap_or(0),
        lost: lost_ranges(&live),
    });
    let last_unissued = unissued.values().copied().max();
    // An old dump can lack runs that no backup has either.
    let may_be_copy = (facts.as_ref()).is_some_and(|facts| !chooses_nothing(facts, request.alias));
    let (mut decisions, superseded) = supersede_archive(
        log,
        store,
        &after.state,
        inventory.last_write,
        last_unissued,
        may_be_copy,
        now,
    )
    .await?;
    decisions.push(record.replace());
    if let Some(facts) = &facts {
        // In one row, so that no node sees a part of the decision.
        decisions.extend(make_original(store, &after.state, facts, request.alias).await?);
        record_decision(log, decisions).await?;
    } else {
        for decision in decisions {
            record_decision(log, vec![decision]).await?;
        }
    }
    let contents = facts.and_then(|facts| facts.contents).unwrap_or_default();
    if let Some(gap) = contents.gap() {
        tracing::warn!(
            "the store may be an earlier copy: {gap}, so jobs' files may be missing too. If the \
             original still exists, copy it again before any node starts, and confirm again"
        );
    }
    let present = live.iter().filter(|(_, present)| *present).count();
    Ok(StoreConfirmation {
        locations: record.locations,
        present: present as u64,
        missing: (live.len() - present) as u64,
        unissued: unissued.len() as u64,
        superseded,
        missing_backups: contents.missing_backups,
        missing_modules: contents.missing_modules,
    })
}

/// The commands by which this database's history replaces the archived one and a pending restore ends,
/// and the chain that is given up. The last two writes are those of any key and of an unissued object.
async fn supersede_archive(
    log: &Log,
    store: &Store,
    state: &State,
    last_write: i64,
    last_unissued: Option<i64>,
    may_be_copy: bool,
    now: i64,
) -> Result<(Vec<Command>, Option<String>), RuntimeError> {
    let head = match Head::read(store, &Tailed(log.clone(), CATCH_UP)).await {
        Ok(head) => head,
        Err(ArchiveError::Storage(StorageError::Denied { .. })) => Head::default(),
        Err(ArchiveError::Log(error)) => return Err(RuntimeError::Log(error)),
        Err(error) => return Err(RuntimeError::Storage(error.to_string())),
    };
    let has_diverged = head.refusal(state).is_some();
    if has_diverged && is_pending(state) {
        return Err(RuntimeError::Storage(STALE_RESTORE.to_owned()));
    }
    let mut lineage = Lineage::of(state);
    lineage.supersedes = head.chains.last().map(Chain::end);
    lineage.restored_epochs = None;
    if has_diverged {
        lineage.abandoned_chain = head.known_end(state);
    }
    if is_pending(state) {
        lineage.restore_confirmed_at = Some(now);
    } else if has_diverged || may_be_copy {
        lineage.abandoned_at = Some(now);
    }
    // Without a chain, `restore --chain` could not undo this.
    if (has_diverged || last_unissued.is_some()) && !head.chains.is_empty() {
        lineage.excluded.abandoned = Some(Abandoned {
            first_object: state.next_object_id().0,
            until: last_write,
        });
    }
    let change = (lineage != Lineage::of(state)).then(|| Command::PutKv {
        key: Lineage::KEY.to_owned(),
        value: lineage.encode(),
    });
    let commands = change.into_iter().chain(fork_record::removal(state));
    let given_up = lineage.abandoned_chain.filter(|_| has_diverged);
    Ok((commands.collect(), given_up.map(|end| end.chain)))
}

/// A full listing, compared with the catalog.
#[derive(Default)]
struct Inventory {
    present: HashSet<ObjectId>,
    compared: BTreeMap<ObjectId, bool>,
    /// With the time at which each was written.
    unissued: BTreeMap<ObjectId, i64>,
    /// When the newest key of any kind was written.
    last_write: i64,
}

impl Inventory {
    async fn take(store: &Store, state: &State) -> Result<Self, RuntimeError> {
        let mut inventory = Self::default();
        let mut listing = Listing::default();
        while !listing.is_complete() {
            let page = listing.next(store, PAGE).await;
            for object in page.map_err(|error| storage_error(&error))?.objects {
                inventory.last_write = inventory.last_write.max(object.modified.0);
                let Some(id) = object.id.map(ObjectId) else {
                    continue;
                };
                if state.is_live(id) {
                    inventory.present.insert(id);
                    let same = stored_size(state, id).map(|size| (id, size == object.size));
                    inventory.compared.extend(same);
                } else if id >= state.next_object_id() && !TRIAL_IDS.contains(&id.0) {
                    inventory.unissued.insert(id, object.modified.0);
                }
            }
        }
        Ok(inventory)
    }
}

/// The runs of absent objects among `live`. Neighbouring runs are joined where
/// there are more than [`RANGES`].
fn lost_ranges(live: &[(u64, bool)]) -> Vec<(u64, u64)> {
    let runs: Vec<(u64, u64)> = live
        .split(|(_, present)| *present)
        .filter_map(|run| Some((run.first()?.0, run.last()?.0)))
        .collect();
    runs.chunks(runs.len().div_ceil(RANGES).max(1))
        .filter_map(|group| Some((group.first()?.0, group.last()?.1)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_objects_fit_a_bounded_record() {
        let few = [(1, false), (5, false), (6, true), (9, false)];
        assert_eq!(lost_ranges(&few), [(1, 5), (9, 9)]);
        let many: Vec<_> = (0..9001).map(|id| (id, id % 2 == 1)).collect();
        let ranges = lost_ranges(&many);
        assert!(ranges.len() <= RANGES);
        let covered = |id| ranges.iter().any(|range| (range.0..=range.1).contains(id));
        assert!(many.iter().all(|(id, present)| *present || covered(id)));
    }
}
