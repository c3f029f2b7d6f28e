//! Measures noncurrent versions and incomplete uploads.

use std::collections::HashSet;
use std::time::Duration;

use aedile_clock::UnixMillis;
use aedile_guard::READ_CONCURRENCY;
use aedile_storage::{Leftover, LeftoverKind, StorageError, Store};
use futures_util::future::join_all;

use super::classify::Classifier;
use super::tally::Tally;
use super::{Category, PAGE, Scan, Usage};
use crate::guard::composites::Delays;
use crate::guard::leftover::{Rules, is_wal_version};

/// Adds the categories that the store can list to `usage`.
pub(super) async fn measure(scan: &Scan, view: &Classifier, usage: &mut Usage) {
    let store = &view.store;
    if store.uri().directory().is_some() {
        return;
    }
    let rules = Rules {
        state: &view.state,
        linked: &view.state,
        links: &view.links,
        holds: &view.holds,
        database_time: UnixMillis(view.now),
        delays: Delays::default(),
        grace: Duration::ZERO,
        wal_grace: Some(Duration::ZERO),
    };
    let versioned = store.may_have_versions().await;
    if versioned == Some(true) {
        let note = "the bucket keeps versions: a deleted object is billed as a noncurrent version \
                    until that is purged too";
        usage.notes.push(note.to_owned());
    }
    for (kind, category, what) in [
        (
            LeftoverKind::Version,
            Category::NoncurrentVersions,
            "noncurrent versions",
        ),
        (
            LeftoverKind::Upload,
            Category::IncompleteUploads,
            "incomplete uploads",
        ),
    ] {
        let mut tally = Tally::default();
        let count = |entry: &Leftover, size| {
            tally.add(size, rules.is_unreferenced(entry));
            if is_wal_version(entry) {
                usage.wal_version_bytes = usage.wal_version_bytes.saturating_add(size);
            }
            scan.advance([size]);
        };
        let listed = match (kind, versioned) {
            (LeftoverKind::Version, Some(false)) => Ok(()),
            _ => list(store, kind, count).await,
        };
        match &listed {
            Ok(()) => {}
            Err(error @ (StorageError::Unsupported { .. } | StorageError::Unversioned { .. }))
                if tally.objects == 0 =>
            {
                usage
                    .notes
                    .push(format!("{what} are not included: {error}"));
                continue;
            }
            // PicoMQ's own role may not ask about versions, and its bucket has none.
            Err(error @ StorageError::Denied { .. })
                if kind == LeftoverKind::Version && versioned.is_none() =>
            {
                usage
                    .notes
                    .push(format!("{what} are not included: {error}"));
                continue;
            }
            Err(error) => usage
                .problems
                .push(format!("{what} could not be measured: {error}")),
        }
        usage
            .categories
            .insert(category, tally.report(listed.is_ok()));
    }
}

/// Passes each entry that uses space to `count`, with its size. An upload of unknown size is
/// passed with 0, and makes the result an error.
async fn list(
    store: &Store,
    kind: LeftoverKind,
    mut count: impl FnMut(&Leftover, u64),
) -> Result<(), StorageError> {
    let mut after = None;
    let mut visited = HashSet::new();
    let mut sized = Ok(());
    let mut asks_sizes = kind == LeftoverKind::Upload;
    loop {
        let mut page = store.leftovers(kind, after.as_ref(), PAGE).await?;
        page.entries
            .retain(|entry| !entry.current && !entry.delete_marker);
        if let Some(next) = &page.next
            && !visited.insert((next.key.clone(), next.id.clone()))
        {
            return Err(StorageError::Failed {
                place: store.place(),
                reason: "the listing returns to an earlier page".to_owned(),
            });
        }
        for batch in page.entries.chunks(READ_CONCURRENCY) {
            if !asks_sizes {
                batch.iter().for_each(|entry| count(entry, entry.size));
                continue;
            }
            let sizes = batch.iter().map(|entry| store.upload_size(entry));
            let sizes = join_all(sizes).await;
            asks_sizes = sizes.iter().any(Result::is_ok);
            for (entry, size) in batch.iter().zip(sizes) {
                match size {
                    Ok(Some(size)) => count(entry, size),
                    Ok(None) => {}
                    Err(error) => {
                        count(entry, 0);
                        sized = Err(error);
                    }
                }
            }
        }
        after = page.next;
        if after.is_none() {
            return sized;
        }
    }
}
