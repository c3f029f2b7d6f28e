//! The streams that an earlier restore has brought back, and that this one deletes again.

use std::collections::BTreeMap;

use aedile_backup::archive::{Chain, generation};
use aedile_log::StoredLog;
use aedile_state::{Registry, State, Stream, is_deleted};
use aedile_storage::Store;

use crate::Error;
use crate::recovery::{Progress, history};

/// A stream that exists now, but is deleted in the base.
#[derive(Debug)]
pub(super) struct Revived {
    /// Its present row.
    pub(super) row: Stream,
    pub(super) name: Option<String>,
    /// The first readable offset that the deletion is not known to have covered.
    pub(super) first_new: u64,
}

/// Finds those of `current`. `chains` lead to `base`.
pub(super) async fn find(
    store: &Store,
    chains: &[Chain],
    base: &State,
    current: &State,
) -> Result<Vec<Revived>, Error> {
    if generation(current) <= generation(base) {
        return Ok(Vec::new());
    }
    let rows = current.streams_after(None);
    let rows: Vec<_> = rows.filter(|row| is_deleted(base, row.id)).collect();
    if rows.is_empty() {
        return Ok(Vec::new());
    }
    let log = StoredLog {
        index: u64::MAX,
        snapshot: Some(base.encode_snapshot()),
        rows: Vec::new(),
    };
    let chains = chains
        .iter()
        .filter(|chain| chain.generation <= generation(base));
    let chains: Vec<_> = chains.cloned().collect();
    let (deletions, _) =
        history::read(store, &chains, &log, base.dialect(), &Progress::default()).await?;
    let partitions = deletions.iter().flat_map(|deletion| &deletion.partitions);
    let deleted = partitions.map(|partition| partition.stream);
    let ends = BTreeMap::from_iter(deleted.map(|row| (row.id, row.end_offset)));
    let names = Registry::of(current);
    let revived = rows.into_iter().map(|row| Revived {
        row,
        name: names.name(row.id).map(str::to_owned),
        first_new: row
            .start_offset
            .max(ends.get(&row.id).copied().unwrap_or(0)),
    });
    Ok(revived.collect())
}
