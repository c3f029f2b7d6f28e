//! Recognises trash that the record of composites lacks, as it does after a reinstall.

use std::collections::HashSet;
use std::time::Duration;

use aedile_control::model::trash::Delays;
use aedile_guard::READ_CONCURRENCY;
use aedile_state::{ObjectId, State, StreamId, is_deleted};
use aedile_storage::{Contents, Store};

/// How long orphans wait under a node's settings.
#[derive(Clone, Copy, Debug)]
pub struct OrphanDelays {
    /// Applies to every orphan.
    pub any: Duration,
    /// Applies to those with records of a deleted stream, if they wait longer.
    pub deleted_stream: Option<Duration>,
}

impl OrphanDelays {
    /// The delays for these values of `--orphan-grace` and `--min-age`.
    pub fn new(grace: Duration, min_age: Option<Duration>) -> Self {
        let Delays { window, trash } = Delays::new(min_age.unwrap_or_default(), min_age);
        let any = grace.max(window);
        let deleted_stream = (!grace.is_zero() && trash > any).then_some(trash);
        Self {
            any,
            deleted_stream,
        }
    }
}

/// The orphans that may be parts of a deleted stream, according to their own indexes. A `grace`
/// of zero is for tests, and waives this protection along with that of late commits.
pub(super) async fn possible_trash(
    store: &Store,
    state: &State,
    orphans: &[ObjectId],
    grace: Duration,
) -> HashSet<ObjectId> {
    if grace.is_zero() {
        return HashSet::new();
    }
    let ids: Vec<u64> = orphans.iter().map(|id| id.0).collect();
    let found = store.contents_many(&ids, READ_CONCURRENCY).await;
    found
        .into_iter()
        .filter(|(_, contents)| match contents {
            Ok(Contents::Streams(streams)) => {
                streams.iter().any(|&id| is_deleted(state, StreamId(id)))
            }
            Ok(Contents::Absent | Contents::Unreadable(_)) => false,
            Err(_) => true,
        })
        .map(|(id, _)| ObjectId(id))
        .collect()
}
