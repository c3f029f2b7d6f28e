//! Evidence that a cluster is still running: a renewed lease, new rows, or new objects.

use std::collections::BTreeSet;
use std::time::Duration;

use aedile_clock::SharedClock;
use aedile_log::{LogError, Reader, View};
use aedile_runtime::LeaseStatus;
use aedile_storage::Store;

use super::survey::Survey;
use super::wal;
use crate::Error;
use crate::recovery::Progress;

const POLL: Duration = Duration::from_millis(250);
/// Longer than any lease lasts.
const LONGEST_LEASE: Duration = Duration::from_secs(310);
/// How long a write-ahead log must have been unchanged.
const QUIET: Duration = Duration::from_secs(5);

fn refusal(evidence: &str) -> Error {
    Error::Precondition(format!(
        "the cluster is still running: {evidence}. Stop every PicoMQ and Aedile node first"
    ))
}

/// The database's state once its leases have expired; `None` if it has no log.
pub(super) async fn stopped_view(
    reader: &Reader,
    clock: &SharedClock,
    progress: &Progress,
) -> Result<Option<View>, Error> {
    let hole = |after: u64| {
        Error::Unsafe(format!(
            "the log has a hole after row {after}, because a PicoMQ node went on writing after the \
             database had lost rows; restore into an empty database"
        ))
    };
    progress.set("reading the database");
    let view = match reader.view().await {
        Err(LogError::MissingTable { .. }) => return Ok(None),
        Err(LogError::Gap { expected, .. }) => return Err(hole(expected - 1)),
        view => view?,
    };
    progress.set("waiting for the leases to expire");
    await_leases(reader, clock).await?;
    if reader.tip().await? == view.index {
        Ok(Some(view))
    } else if reader.view().await?.index == view.index {
        Err(hole(view.index))
    } else {
        Err(refusal("the log is growing"))
    }
}

/// Waits until the leases of stopped nodes have expired.
async fn await_leases(reader: &Reader, clock: &SharedClock) -> Result<(), Error> {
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
            return Ok(());
        }
        let overdue = clock.boot().since(began) > LONGEST_LEASE;
        if let Some((holder, _)) = held.find(|(_, row)| overdue || !first.contains(row)) {
            return Err(refusal(&format!("{} holds a lease", holder.escape_debug())));
        }
        clock.sleep(POLL).await;
    }
}

/// Checks that no node has written to its write-ahead log since the survey, or just before it.
/// `offset_ms` is how far the store's clock is ahead.
pub(super) async fn check_wal(
    store: &Store,
    survey: &Survey,
    offset_ms: i64,
    clock: &SharedClock,
) -> Result<(), Error> {
    let Some(newest) = survey.wal.iter().map(|object| object.written).max() else {
        return Ok(());
    };
    let age = u64::try_from(clock.unix().0 + offset_ms - newest).unwrap_or(0);
    clock
        .sleep(QUIET.saturating_sub(Duration::from_millis(age)))
        .await;
    let known: BTreeSet<&str> = survey
        .wal
        .iter()
        .map(|object| object.source.key.as_str())
        .collect();
    // The first segment of a key identifies its node.
    let prefixes: BTreeSet<&str> = known
        .iter()
        .filter_map(|key| key.split_inclusive('/').next())
        .collect();
    for prefix in prefixes {
        let listing = wal::list(store, prefix.to_owned()).await?;
        let mut keys = listing.iter().map(|object| object.source.key.as_str());
        if let Some(new) = keys.find(|key| !known.contains(key)) {
            return Err(refusal(&format!(
                "a node has just written {}",
                new.escape_debug()
            )));
        }
    }
    Ok(())
}
