//! Evidence that a cluster is running: a renewed lease, new rows, or new objects.

use std::collections::BTreeSet;
use std::time::Duration;

use aedile_clock::SharedClock;
use aedile_control::LeaseStatus;
use aedile_log::{LogError, Reader, View};

use super::inventory::Inventory;
use super::wal;
use crate::Error;
use crate::recovery::Progress;
use crate::recovery::patch::Stores;

const POLL: Duration = Duration::from_millis(250);
/// Longer than any lease lasts.
const LONGEST_LEASE: Duration = Duration::from_secs(310);
/// How long a write-ahead log must have been unchanged.
const QUIET: Duration = Duration::from_secs(5);

/// The database that is to be replaced.
pub(super) struct Database<'a> {
    pub(super) reader: &'a Reader,
    pub(super) view: View,
    /// The index of its last row.
    pub(super) last: u64,
    /// The evidence that nodes are using it.
    pub(super) running: Option<String>,
}

impl<'a> Database<'a> {
    /// Reads it, and waits until the leases of stopped nodes have expired. `None` if it has no log.
    pub(super) async fn read(
        reader: &'a Reader,
        clock: &SharedClock,
        progress: &Progress,
    ) -> Result<Option<Self>, Error> {
        progress.set("reading the database");
        let before = match reader.tables().await? {
            tables if tables.iter().all(|table| table.present || !table.of_log) => {
                reader.tip().await?
            }
            _ => return Ok(None),
        };
        let view = match reader.view_before_hole().await {
            Err(LogError::MissingTable { .. }) => return Ok(None),
            view => view?,
        };
        progress.set("waiting for the leases to expire");
        let holder = await_leases(reader, clock).await?;
        let last = reader.tip().await?;
        let running = holder.or_else(|| (last != before).then(|| "the log is growing".to_owned()));
        Ok(Some(Self {
            reader,
            view,
            last,
            running,
        }))
    }

    /// Whether rows follow a missing one. A node that outlives its database's rows appends those.
    pub(super) fn has_hole(&self) -> bool {
        self.running.is_none() && self.last > self.view.index
    }
}

/// Waits until the leases have expired. Names the holder of one that is being renewed.
async fn await_leases(reader: &Reader, clock: &SharedClock) -> Result<Option<String>, Error> {
    let first = reader.lease_rows().await?;
    let began = clock.boot();
    loop {
        let now = reader.database_now().await?.0;
        let rows = reader.lease_rows().await?;
        let mut held = rows
            .into_iter()
            .filter_map(|row| Some((LeaseStatus::new(row.clone(), now).holder?, row)))
            .peekable();
        if held.peek().is_none() {
            return Ok(None);
        }
        let overdue = clock.boot().since(began) > LONGEST_LEASE;
        if let Some((holder, _)) = held.find(|(_, row)| overdue || !first.contains(row)) {
            return Ok(Some(format!("{} holds a lease", holder.escape_debug())));
        }
        clock.sleep(POLL).await;
    }
}

/// Finds a write to a write-ahead log since the inventory, or just before it. `offset_ms` is how
/// far the store's clock is ahead.
pub(super) async fn in_wal(
    stores: Stores<'_>,
    inventory: &Inventory,
    offset_ms: i64,
    clock: &SharedClock,
) -> Result<Option<String>, Error> {
    let Some(newest) = inventory.wal.iter().map(|object| object.written).max() else {
        return Ok(None);
    };
    let age = u64::try_from(clock.unix().0 + offset_ms - newest).unwrap_or(0);
    clock
        .sleep(QUIET.saturating_sub(Duration::from_millis(age)))
        .await;
    let known: BTreeSet<&str> = (inventory.wal.iter())
        .map(|object| object.source.key.as_str())
        .collect();
    // The first segment of a key identifies its node.
    let mut nodes = Vec::from_iter(&known);
    nodes.dedup_by_key(|key| key.split('/').next());
    for key in nodes {
        let prefix = key.split_inclusive('/').next().unwrap_or_default();
        let listing = wal::list(stores.of(key), prefix.to_owned()).await?;
        let mut keys = listing.iter().map(|object| object.source.key.as_str());
        if let Some(new) = keys.find(|key| !known.contains(key)) {
            return Ok(Some(format!(
                "a node has just written {}",
                new.escape_debug()
            )));
        }
    }
    Ok(None)
}
