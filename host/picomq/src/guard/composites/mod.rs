//! The durable record of composites: the parts and the stream of each, and when it was destroyed.
//!
//! The bulk is in files in the store. The replicated state has a manifest with their checksums, so
//! a file is believed only by the history that wrote it. In memory, the links are in the
//! [`LinkIndex`], and the rest is in its [`Record`].
//!
//! If a destroyed composite's stream no longer exists, its parts are in the trash. A new leader,
//! `usage`, `explain` and `undelete` take the links from this record, and read only the composites
//! that it lacks. An entry is removed once its parts are gone and its composite is neither marked
//! nor held.
//!
//! # Format
//!
//! - The store has numbered files of changes below `aedile/backup/composites/`. Every ninth has all
//!   changes since the base file, so a reader needs at most 10. After 100, a new base file replaces
//!   them, and those before the previous base are deleted.
//! - The state has one key for each file below `aedile/composites/`, with its size, its SHA-256
//!   checksum and the leader's `--min-age`. A leader creates the next key only if it is absent, so
//!   two leaders cannot overwrite each other.
//!
//! # Damage
//!
//! The leader reads one file back every minute, and rewrites the record from memory if that file is
//! damaged. A new leader that finds damage warns, and rebuilds the record from the live composites.
//! For the length of the trash, `orphans` and `versions` then treat every object as if it were a
//! deleted stream's part. A leader that cannot write warns, and works from memory. A refused read
//! is not damage: `parts`, `orphans` and `versions` fail until the record can be read.

pub(crate) mod file;
pub(crate) mod manifest;
pub(super) mod marked;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aedile_control::model::elapsed;
use aedile_control::model::trash::Recorded;
pub(crate) use aedile_control::model::trash::{CompositeEntry, Delays};
use aedile_state::{ObjectId, State, StreamId};
use aedile_storage::{StorageError, Store};

use self::file::Contents;
use self::manifest::{Kind, Manifest};
use crate::LinkIndex;

/// The record as a term or a command knows it.
#[derive(Debug, Default)]
pub(crate) struct Record {
    entries: BTreeMap<ObjectId, CompositeEntry>,
    /// The composites whose entries differ from the stored ones.
    unsaved: BTreeSet<ObjectId>,
    /// The composites in the stored files after the base.
    since_base: BTreeSet<ObjectId>,
    /// The manifest that was last read or written.
    manifest: Manifest,
    /// Whether its files cannot be used.
    is_damaged: bool,
}

impl Record {
    pub(crate) fn get(&self, composite: ObjectId) -> Option<CompositeEntry> {
        self.entries.get(&composite).copied()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (ObjectId, CompositeEntry)> {
        self.entries.iter().map(|(&id, &entry)| (id, entry))
    }

    /// Changes or removes an entry. The index must have the composite's links.
    pub(crate) fn set(&mut self, composite: ObjectId, entry: Option<CompositeEntry>) {
        let before = match entry {
            Some(entry) => self.entries.insert(composite, entry),
            None => self.entries.remove(&composite),
        };
        if before != entry {
            self.unsaved.insert(composite);
        }
    }

    pub(crate) fn has_unsaved(&self) -> bool {
        !self.unsaved.is_empty()
    }

    /// The changes that have not been stored.
    pub(crate) fn unsaved(&self) -> Vec<(ObjectId, Option<CompositeEntry>)> {
        self.unsaved.iter().map(|&id| (id, self.get(id))).collect()
    }

    /// The composites that the next file must cover.
    pub(crate) fn covered_by(&self, kind: Kind) -> Vec<ObjectId> {
        match kind {
            Kind::Base => self.entries.keys().copied().collect(),
            Kind::Cumulative => self.since_base.union(&self.unsaved).copied().collect(),
            Kind::Incremental => self.unsaved.iter().copied().collect(),
        }
    }

    /// Notes that `changes` have been stored in the last file of this manifest.
    pub(crate) fn saved(
        &mut self,
        kind: Kind,
        changes: &[(ObjectId, Option<CompositeEntry>)],
        manifest: Manifest,
    ) {
        for &(id, entry) in changes {
            if self.get(id) == entry {
                self.unsaved.remove(&id);
            }
            self.since_base.insert(id);
        }
        if kind == Kind::Base {
            self.since_base.clear();
        }
        self.manifest = manifest;
        self.is_damaged = false;
    }

    pub(crate) fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    pub(crate) fn is_damaged(&self) -> bool {
        self.is_damaged
    }

    /// When entries were last lost to damage, if their parts can still be in the trash at `now`.
    pub(super) fn recent_loss(&self, delays: Delays, now: i64) -> Option<i64> {
        let damaged_at = self.is_damaged.then_some(now);
        let lost_at = damaged_at.or(self.manifest.rebuilt_at());
        lost_at.filter(|&time| elapsed(time, now) < delays.trash)
    }
}

impl LinkIndex {
    /// Takes what was read under a manifest. Unsaved changes stay. After damage, so does all the
    /// rest, and the record is rebuilt from it.
    pub(super) fn load_record(&mut self, manifest: Manifest, read: Result<Contents, String>) {
        let record = &mut self.composites;
        record.manifest = manifest;
        record.is_damaged = read.is_err();
        let stored = match read {
            Ok(stored) => stored,
            Err(reason) => {
                tracing::warn!(
                    "the record of composites is unusable: {reason}; if it is damaged, the leader \
                     rebuilds it from the live ones"
                );
                return;
            }
        };
        record.entries.retain(|id, _| record.unsaved.contains(id));
        record.since_base = stored.changed;
        for (id, (entry, parts)) in stored.composites {
            if !self.composites.unsaved.contains(&id) {
                self.add(id, parts);
                self.composites.entries.insert(id, entry);
            }
        }
    }

    /// An index with the recorded links. If the record cannot be read, it is empty.
    pub(crate) async fn of_record(store: &Store, state: &State) -> Self {
        let mut links = Self::default();
        let manifest = Manifest::of(state);
        let read = Box::pin(manifest.read(store)).await;
        links.load_record(manifest, read.map_err(|error| error.to_string()).flatten());
        links
    }

    /// The newest recorded composite that links a part. A merge gives the parts to a newer
    /// composite, which is destroyed later.
    pub(crate) fn origin(&self, part: ObjectId) -> Option<(ObjectId, CompositeEntry)> {
        let mut newest_first = self.linking(part).rev();
        newest_first.find_map(|id| Some((id, self.composites.get(id)?)))
    }

    /// What the record says about an object, at database time `now`.
    pub(crate) fn recorded(&self, id: ObjectId, delays: Delays, now: i64) -> Recorded {
        match (self.origin(id), self.composites.recent_loss(delays, now)) {
            (Some((_, entry)), _) => Recorded::PartOf(entry),
            (None, Some(time)) => Recorded::PossiblyLost(time),
            (None, None) => Recorded::Absent,
        }
    }
}

/// The stream, if it is known, and the parts of each recorded composite.
pub type RecordedParts = BTreeMap<ObjectId, (Option<StreamId>, Arc<[ObjectId]>)>;

/// Reads the record. The inner error says why it cannot be used.
///
/// # Errors
/// A request fails.
pub async fn recorded_parts(
    store: &Store,
    state: &State,
) -> Result<Result<RecordedParts, String>, StorageError> {
    let read = Manifest::of(state).read(store).await?;
    let parts = |(id, (entry, parts)): (ObjectId, file::Linked)| (id, (entry.stream, parts));
    Ok(read.map(|all| all.composites.into_iter().map(parts).collect()))
}
