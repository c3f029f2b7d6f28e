//! Tells the leaked parts of recorded composites from other orphans.

use std::collections::HashMap;
use std::time::{Duration, UNIX_EPOCH};

use aedile_state::{ObjectId, State};
use aedile_storage::Store;

use crate::backend::services::DEFAULT_TRASH;
use crate::capability::parts::record::{self, Entries};

/// The last destroyed composite that linked a part.
#[derive(Clone, Copy, Debug)]
pub(super) struct Origin {
    pub(super) composite: ObjectId,
    /// When the part leaves a trash of the default length, if its stream is deleted.
    pub(super) trash_ends: Option<i64>,
}

/// The record of composites. Without a usable one, leaked parts are reported as plain orphans.
pub(super) async fn read_record(store: &Store, state: &State) -> Entries {
    let read = record::read(store, &record::manifest(state)).await;
    let read = read.map_err(|error| error.to_string()).flatten();
    read.unwrap_or_else(|reason| {
        tracing::warn!("the record of composites is unusable: {reason}");
        Entries::new()
    })
}

/// The parts of the destroyed composites. One that no leader has seen destroyed counts from `now`.
pub(super) fn origins(record: &Entries, state: &State, now: i64) -> HashMap<ObjectId, Origin> {
    let mut origins = HashMap::new();
    for (&composite, entry) in record.iter().filter(|(id, _)| !state.is_live(**id)) {
        let is_deleted = entry.stream.is_some_and(|id| state.stream(id).is_none());
        let destroyed = entry.destroyed.unwrap_or(now);
        let ends = destroyed.saturating_add(DEFAULT_TRASH.as_millis() as i64);
        let origin = Origin {
            composite,
            trash_ends: (is_deleted && now < ends).then_some(ends),
        };
        origins.extend(entry.parts.iter().map(|&part| (part, origin)));
    }
    origins
}

/// Says how long the trash keeps something.
pub(super) fn kept_until(ends: i64) -> String {
    let time = UNIX_EPOCH + Duration::from_millis(u64::try_from(ends).unwrap_or(0));
    let time = humantime::format_rfc3339_seconds(time);
    format!("until {time}, unless --min-age is set")
}

/// The listed objects that are in the trash.
#[derive(Debug, Default)]
pub(super) struct Trash {
    objects: u64,
    bytes: u64,
    last_end: i64,
}

impl Trash {
    pub(super) fn add(&mut self, size: u64, ends: i64) {
        self.objects += 1;
        self.bytes = self.bytes.saturating_add(size);
        self.last_end = self.last_end.max(ends);
    }

    pub(super) fn note(&self) -> Option<String> {
        (self.objects > 0).then(|| {
            format!(
                "the trash has {} of the orphaned objects ({} bytes), which are parts of deleted \
                 streams; it keeps the newest {}",
                self.objects,
                self.bytes,
                kept_until(self.last_end)
            )
        })
    }
}
