//! The list of the record's files, in the replicated state.
//!
//! Each file has a key with its number. A writer creates the next key only if it is absent, so two
//! leaders never overwrite each other's changes. A *base* file replaces all those before it. A
//! *cumulative* file has every change since the base, so readers skip the files between the two.

use aedile_guard::READ_CONCURRENCY;
use aedile_state::{Command, State};
use aedile_storage::source::Source;
use aedile_storage::{ARCHIVE_PREFIX, StorageError, Store, source};
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::Delays;
use super::file::{self, Contents};

/// The prefix of the keys, where no plugin writes.
const PREFIX: &str = "aedile/composites/";
/// The files' folder in the archive.
pub(crate) const FOLDER: &str = "composites/";
/// The most files from one base to the next.
const MAX_FILES: usize = 100;
/// The most files that a reader needs.
const MAX_READS: usize = 10;
/// How much larger than their base the later files may grow.
const SLACK_BYTES: u64 = 1 << 20;

/// Which entries a file has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// All of them.
    Base,
    /// Those that have changed since the base.
    Cumulative,
    /// Those that have changed since the previous file.
    Incremental,
}

/// A file of the record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct File {
    number: u64,
    /// Keeps two leaders from writing the same key in the store.
    nonce: u64,
    size: u64,
    sha256: String,
    is_base: bool,
    #[serde(default)]
    is_cumulative: bool,
    /// The settings of the leader that wrote it, for reports.
    delays: Delays,
    /// The database time at which entries were last lost to damage.
    rebuilt_at: Option<i64>,
}

impl File {
    /// Its name in the archive.
    pub(crate) fn name(&self) -> String {
        format!("{FOLDER}{:020}-{:016x}", self.number, self.nonce)
    }

    /// The command that adds it to the manifest, unless another file has taken its number.
    pub(crate) fn commit(&self) -> Command {
        Command::PutKvIfAbsent {
            key: format!("{PREFIX}{:020}", self.number),
            value: serde_json::to_vec(self).unwrap_or_default(),
        }
    }

    /// Reads it. The inner error says how it is damaged. A refused request is no sign of that.
    async fn read(&self, store: &Store) -> Result<Result<Bytes, String>, StorageError> {
        let source = self.source();
        let bytes = source::read(store, &source, 0..self.size).await?;
        let intact = bytes.filter(|bytes| hex::encode(Sha256::digest(bytes)) == self.sha256);
        Ok(intact.ok_or_else(|| format!("{} is missing or damaged", source.key)))
    }

    fn source(&self) -> Source {
        Source {
            key: format!("{ARCHIVE_PREFIX}{}", self.name()),
            version: None,
            size: self.size,
        }
    }
}

/// The number in the name of a file in the archive.
pub(crate) fn number_of(name: &str) -> Option<u64> {
    name.strip_prefix(FOLDER)?.split_once('-')?.0.parse().ok()
}

/// The files from the last base on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Manifest(Vec<File>);

/// The numbered keys with their values.
fn keys(state: &State) -> impl Iterator<Item = (u64, &str, &[u8])> {
    let all = state.kv_scan(PREFIX, None);
    all.filter_map(|(key, value)| Some((key.strip_prefix(PREFIX)?.parse().ok()?, key, value)))
}

impl Manifest {
    /// An unreadable key stands for a damaged file.
    pub(crate) fn of(state: &State) -> Self {
        let mut manifest = Self::default();
        for (number, _, value) in keys(state) {
            let file = serde_json::from_slice(value).unwrap_or_default();
            manifest.push(File { number, ..file });
        }
        manifest
    }

    pub(crate) fn push(&mut self, file: File) {
        if file.is_base {
            self.0.clear();
        }
        self.0.push(file);
    }

    pub(crate) fn contains(&self, file: &File) -> bool {
        self.0.contains(file)
    }

    /// The number of the first file. It is 0 for an empty manifest.
    pub(crate) fn first_number(&self) -> u64 {
        self.0.first().map_or(0, |file| file.number)
    }

    /// The settings of the leader that wrote last.
    pub(crate) fn delays(&self) -> Option<Delays> {
        self.0.last().map(|file| file.delays)
    }

    pub(crate) fn rebuilt_at(&self) -> Option<i64> {
        self.0.last()?.rebuilt_at
    }

    /// The files that a reader needs, oldest first.
    fn needed(&self) -> Vec<&File> {
        let mut needed = Vec::new();
        for file in &self.0 {
            if file.is_cumulative {
                needed.truncate(1);
            }
            needed.push(file);
        }
        needed
    }

    /// What the next file should be, if these are intact.
    pub(crate) fn next_kind(&self) -> Kind {
        let Some((base, later)) = self.0.split_first() else {
            return Kind::Base;
        };
        let later_bytes: u64 = later.iter().map(|file| file.size).sum();
        if self.0.len() >= MAX_FILES || later_bytes > base.size + SLACK_BYTES {
            Kind::Base
        } else if self.needed().len() >= MAX_READS {
            Kind::Cumulative
        } else {
            Kind::Incremental
        }
    }

    /// Describes a file that follows these. `rebuilt_at` is the time, if they are damaged.
    pub(crate) fn next_file(
        &self,
        kind: Kind,
        bytes: &[u8],
        nonce: u64,
        delays: Delays,
        rebuilt_at: Option<i64>,
    ) -> File {
        File {
            number: self
                .0
                .last()
                .map_or(0, |file| file.number.saturating_add(1)),
            nonce,
            size: bytes.len() as u64,
            sha256: hex::encode(Sha256::digest(bytes)),
            is_base: kind == Kind::Base,
            is_cumulative: kind == Kind::Cumulative,
            delays,
            rebuilt_at: rebuilt_at.or(self.rebuilt_at()),
        }
    }

    /// The commands that delete the keys of replaced files.
    pub(crate) fn delete_replaced(&self, state: &State) -> Vec<Command> {
        let replaced = keys(state).filter(|(number, ..)| *number < self.first_number());
        replaced
            .map(|(_, key, _)| Command::DeleteKv { key: key.into() })
            .collect()
    }

    /// Reads the files. The inner error says why none of them can be used.
    pub(crate) async fn read(
        &self,
        store: &Store,
    ) -> Result<Result<Contents, String>, StorageError> {
        let is_next = |pair: &[File]| pair[0].number.checked_add(1) == Some(pair[1].number);
        let starts_with_base = self.0.first().is_none_or(|file| file.is_base);
        if !starts_with_base || !self.0.windows(2).all(is_next) {
            return Ok(Err(format!("a key below `{PREFIX}` is missing or invalid")));
        }
        let needed = self.needed();
        let mut reads = stream::iter(0..needed.len())
            .map(|at| needed[at].read(store))
            .buffered(READ_CONCURRENCY)
            .enumerate();
        let mut contents = Contents::default();
        while let Some((at, read)) = reads.next().await {
            let invalid = || "a file has an unknown format".to_owned();
            let apply = |bytes: Bytes| file::apply(&bytes, &mut contents).ok_or_else(invalid);
            if let Err(reason) = read?.and_then(apply) {
                return Ok(Err(reason));
            }
            if needed[at].is_base {
                contents.changed.clear();
            }
        }
        Ok(Ok(contents))
    }

    /// Reads the file whose `turn` it is. Returns why it cannot be used, if it cannot.
    pub(crate) async fn damage(&self, store: &Store, turn: usize) -> Option<String> {
        let needed = self.needed();
        let file = needed[turn.checked_rem(needed.len())?];
        file.read(store).await.ok()?.err()
    }
}

#[cfg(test)]
mod tests {
    use aedile_tests_support::catalog::world::World;

    use super::*;

    fn commit(world: &mut World, file: &File) -> bool {
        world.apply(file.commit());
        Manifest::of(&world.state).contains(file)
    }

    #[test]
    fn a_writer_with_an_outdated_manifest_changes_nothing() {
        let mut world = World::new();
        let delays = Delays::default();
        let base = Manifest::default().next_file(Kind::Base, b"", 0, delays, None);
        assert!(commit(&mut world, &base));
        let outdated = Manifest::of(&world.state);
        assert!(commit(
            &mut world,
            &outdated.next_file(Kind::Incremental, b"", 1, delays, None)
        ));
        assert!(!commit(
            &mut world,
            &outdated.next_file(Kind::Base, b"", 2, delays, None)
        ));

        let base = Manifest::of(&world.state).next_file(Kind::Base, b"", 3, delays, None);
        assert!(commit(&mut world, &base));
        let current = Manifest::of(&world.state);
        for command in current.delete_replaced(&world.state) {
            world.apply(command);
        }
        assert!(!commit(
            &mut world,
            &outdated.next_file(Kind::Base, b"", 4, delays, None)
        ));
        assert_eq!(Manifest::of(&world.state), current);
    }

    #[test]
    fn a_full_manifest_is_small_and_needs_few_reads() {
        let mut world = World::new();
        let delays = Delays::default();
        commit(
            &mut world,
            &Manifest::default().next_file(Kind::Base, b"", 0, delays, Some(1)),
        );
        loop {
            let manifest = Manifest::of(&world.state);
            assert!(manifest.needed().len() <= MAX_READS);
            let kind = manifest.next_kind();
            if kind == Kind::Base {
                break;
            }
            let file = manifest.next_file(kind, b"", u64::MAX, delays, None);
            assert!(commit(&mut world, &file));
        }
        let sizes = keys(&world.state).map(|(_, key, value)| key.len() + value.len());
        assert_eq!(keys(&world.state).count(), MAX_FILES);
        assert!(sizes.sum::<usize>() < 64 << 10);
        assert_eq!(Manifest::of(&world.state).rebuilt_at(), Some(1));
    }
}
