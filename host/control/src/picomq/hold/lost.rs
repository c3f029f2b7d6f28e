//! Detects held data that disappears, as it does when PicoMQ's own cleaner runs.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use aedile_clock::{BootInstant, SharedClock};
use aedile_log::Log;
use aedile_state::{ObjectId, State};
use aedile_storage::{LeftoverKind, StorageError, Store};

use super::{Target, holds};

/// Who holds a stream while it is undeleted. Its deletion is known, so those holds raise no alarm.
pub const UNDELETE_HOLDER: &str = "undelete";

/// How often the holds are compared with the view.
const POLL: Duration = Duration::from_secs(1);
/// How often a held object that has left the catalog is looked up again.
const RECHECK: Duration = Duration::from_secs(300);
/// The most HEAD requests in one round.
const REQUESTS: usize = 32;

/// The holds whose data is gone.
#[derive(Debug, Default)]
pub struct LostHolds(Mutex<Vec<Target>>);

/// What is known about one held target.
#[derive(Debug, Default)]
struct Tracked {
    /// A stream's oldest readable object and its end offset. It would be deleted first.
    oldest: Option<(ObjectId, u64)>,
    /// When the store was last asked, and whether the object was marked then.
    checked: Option<(BootInstant, bool)>,
    /// Whether the object has been seen in the catalog or the store.
    seen: bool,
    lost: bool,
}

impl Tracked {
    /// The object to look up, if the target's data has left the catalog.
    fn at_risk(&mut self, state: &State, target: Target) -> Option<ObjectId> {
        let object = match target {
            Target::Object(id) => id,
            Target::Stream(id) => match (state.stream(id), self.oldest) {
                (None, Some((oldest, _))) => oldest,
                (Some(stream), Some((oldest, end))) if end <= stream.start_offset => oldest,
                // Compaction replaces objects without losing data.
                (Some(stream), _) => {
                    self.oldest = state
                        .stream_objects_after(id, None)
                        .filter_map(|object| Some((object.id, object.ranges.first()?.end_offset)))
                        .find(|&(_, end)| end > stream.start_offset);
                    return None;
                }
                // Deleted before this node saw it: an empty queue has none of its objects.
                (None, None) => {
                    self.lost |= state.counts().marks == 0;
                    return None;
                }
            },
        };
        let in_use = state.is_live(object) || state.is_reserved(object);
        let is_stream = matches!(target, Target::Stream(_));
        self.seen |= in_use || is_stream || state.mark(object).is_some();
        if in_use { None } else { Some(object) }
    }

    /// Looks the object up. A hold on one that was never seen may be meant for its versions.
    async fn look_up(&mut self, store: &Store, object: ObjectId) -> Result<(), StorageError> {
        let stored = store.head(object.0).await?.is_some();
        self.seen |= stored;
        self.lost = !stored && (self.seen || !has_version(store, object).await);
        Ok(())
    }
}

/// Whether the store lists a noncurrent version with data.
async fn has_version(store: &Store, object: ObjectId) -> bool {
    let listed = store.leftovers_of(LeftoverKind::Version, object.0).await;
    listed.is_ok_and(|page| page.entries.iter().any(|entry| entry.size > 0))
}

impl LostHolds {
    /// The holds whose data is known to be missing.
    pub fn list(&self) -> Vec<Target> {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Keeps the list current for as long as it is awaited.
    pub async fn follow(&self, log: &Log, store: &Store, clock: &SharedClock) -> Infallible {
        let mut tracked: BTreeMap<Target, Tracked> = BTreeMap::new();
        loop {
            let state = log.view().state.clone();
            let watched = holds(&state)
                .into_iter()
                .filter(|hold| hold.who != UNDELETE_HOLDER);
            let mut targets: Vec<_> = watched.map(|hold| hold.target).collect();
            targets.dedup();
            tracked.retain(|target, _| targets.binary_search(target).is_ok());
            let mut requests = 0;
            for target in targets {
                let entry = tracked.entry(target).or_default();
                let Some(object) = entry.at_risk(&state, target) else {
                    continue;
                };
                let now = clock.boot();
                let marked = state.mark(object).is_some();
                let due = entry
                    .checked
                    .is_none_or(|(at, was)| was != marked || now.since(at) >= RECHECK);
                if due && requests < REQUESTS {
                    requests += 1;
                    entry.checked = Some((now, marked));
                    if let Err(error) = entry.look_up(store, object).await {
                        tracing::debug!(%error, %object, "failed to look up a held object");
                    }
                }
            }
            self.publish(
                tracked
                    .iter()
                    .filter(|(_, entry)| entry.lost)
                    .map(|(&target, _)| target)
                    .collect(),
            );
            clock.sleep(POLL).await;
        }
    }

    fn publish(&self, lost: Vec<Target>) {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        for held in lost
            .iter()
            .filter(|target| known.binary_search(target).is_err())
        {
            tracing::error!(%held, "held data has disappeared from the store");
        }
        *known = lost;
    }
}
