//! Compiled code in a private directory. An entry is the code, then a SHA-256 of its name and code.

use std::fs::{self, DirBuilder, File, Metadata};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Once, OnceLock};

use rustix::fs::{Timespec, Timestamps, UTIME_NOW};
use sha2::{Digest as _, Sha256};

/// Beyond this total size, the least recently used entries are deleted.
const CAPACITY_BYTES: u64 = 512 << 20;
/// Every file of the cache has this in its name, and no other file is deleted.
const EXTENSION: &str = ".aedile-code";
const CHECKSUM_BYTES: usize = 32;

#[derive(Clone, Debug)]
pub(super) struct DiskCache {
    dir: PathBuf,
    usable: Arc<OnceLock<bool>>,
}

/// The place of one module's code.
pub(super) struct Entry<'a> {
    dir: &'a Path,
    name: String,
}

fn is_private(metadata: &Metadata) -> bool {
    metadata.uid() == rustix::process::geteuid().as_raw() && metadata.mode() & 0o022 == 0
}

impl DiskCache {
    pub(super) fn new(dir: PathBuf) -> Self {
        Self {
            dir,
            usable: Arc::default(),
        }
    }

    /// `None` if the directory cannot be used.
    pub(super) fn entry(&self, wasm: &wasmtime::Engine, digest: &str) -> Option<Entry<'_>> {
        // The component of a core module depends on this crate's version too.
        let mut settings = DefaultHasher::new();
        (
            env!("CARGO_PKG_VERSION"),
            wasm.precompile_compatibility_hash(),
        )
            .hash(&mut settings);
        let name = format!("{digest}-{:016x}{EXTENSION}", settings.finish());
        self.usable.get_or_init(|| self.open()).then_some(Entry {
            dir: &self.dir,
            name,
        })
    }

    fn open(&self) -> bool {
        match create(&self.dir).and_then(|()| self.dir.metadata()) {
            Ok(metadata) if is_private(&metadata) => return true,
            Ok(_) => warn_unusable(&self.dir, "another user can write to it"),
            Err(error) => warn_unusable(&self.dir, &error.to_string()),
        }
        false
    }
}

/// Warns once per process, which may have several engines.
fn warn_unusable(dir: &Path, reason: &str) {
    static WARNING: Once = Once::new();
    WARNING.call_once(|| {
        tracing::warn!(
            "the cache of compiled plugins in {} cannot be used: {reason}; plugins are compiled \
             at every start, so set --cache-dir to a private, writable directory or to off",
            dir.display()
        );
    });
}

/// Root creates no cache in another user's directory. Keeping it would lock that user out, and handing
/// it over would let that user choose the code that root runs.
fn create(dir: &Path) -> io::Result<()> {
    let dir = std::path::absolute(dir)?;
    let nearest = dir.ancestors().find_map(|path| path.metadata().ok());
    if rustix::process::geteuid().is_root() && nearest.is_some_and(|existing| existing.uid() != 0) {
        return Err(io::Error::other("another user can write to it"));
    }
    DirBuilder::new().recursive(true).mode(0o700).create(dir)
}

impl Entry<'_> {
    fn checksum(&self, code: &[u8]) -> [u8; CHECKSUM_BYTES] {
        Sha256::new_with_prefix(&self.name)
            .chain_update(code)
            .finalize()
            .into()
    }

    /// `None` if the entry is missing or damaged, or another user could have written it.
    pub(super) fn read(&self) -> Option<Vec<u8>> {
        let mut file = File::open(self.dir.join(&self.name)).ok()?;
        file.metadata()
            .ok()
            .filter(|metadata| is_private(metadata) && metadata.len() <= CAPACITY_BYTES)?;
        let mut code = Vec::new();
        file.read_to_end(&mut code).ok()?;
        let checksum = code.split_off(code.len().checked_sub(CHECKSUM_BYTES)?);
        let now = Timespec {
            tv_sec: 0,
            tv_nsec: UTIME_NOW,
        };
        let _ = rustix::fs::futimens(
            &file,
            &Timestamps {
                last_access: now,
                last_modification: now,
            },
        );
        (checksum == self.checksum(&code)).then_some(code)
    }

    /// A failure only costs a later compilation.
    pub(super) fn write(&self, code: &[u8]) {
        let write = || {
            create(self.dir)?;
            evict(self.dir, CAPACITY_BYTES.saturating_sub(code.len() as u64))?;
            let mut file = tempfile::NamedTempFile::with_prefix_in(EXTENSION, self.dir)?;
            file.write_all(code)?;
            file.write_all(&self.checksum(code))?;
            file.persist(self.dir.join(&self.name))
                .map_err(io::Error::from)
        };
        if let Err(error) = write() {
            warn_unusable(self.dir, &error.to_string());
        }
    }
}

/// Deletes all but the most recently used entries that fit into `capacity`.
fn evict(dir: &Path, capacity: u64) -> io::Result<()> {
    let ours = fs::read_dir(dir)?
        .flatten()
        .filter(|entry| entry.file_name().to_string_lossy().contains(EXTENSION));
    let mut entries: Vec<_> = ours
        .filter_map(|entry| Some((entry.metadata().ok()?, entry.path())))
        .collect();
    entries
        .sort_by_key(|(metadata, _)| std::cmp::Reverse((metadata.mtime(), metadata.mtime_nsec())));
    let mut total = 0_u64;
    for (metadata, path) in entries {
        total = total.saturating_add(metadata.len());
        if total > capacity {
            // Another process may have been faster.
            let _ = fs::remove_file(path);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;
    use std::time::{Duration, UNIX_EPOCH};

    use super::*;

    fn entry<'a>(dir: &'a Path, name: &str) -> Entry<'a> {
        Entry {
            dir,
            name: format!("{name}{EXTENSION}"),
        }
    }

    #[test]
    fn damaged_moved_or_shared_entry_is_not_read() {
        let dir = tempfile::tempdir().unwrap();
        let one = entry(dir.path(), "a");
        let other = entry(dir.path(), "b");
        let path = dir.path().join(&one.name);
        one.write(b"code");
        assert_eq!(one.read().unwrap(), b"code");
        fs::copy(&path, dir.path().join(&other.name)).unwrap();
        assert_eq!(other.read(), None);
        let whole = fs::read(&path).unwrap();
        for at in 0..whole.len() {
            let mut changed = whole.clone();
            changed[at] ^= 1;
            for damaged in [&changed[..], &whole[..at]] {
                fs::write(&path, damaged).unwrap();
                assert_eq!(one.read(), None);
            }
        }
        one.write(b"code");
        fs::set_permissions(&path, fs::Permissions::from_mode(0o660)).unwrap();
        assert_eq!(one.read(), None);
    }

    #[test]
    fn shared_or_impossible_directory_is_not_used() {
        let dir = tempfile::tempdir().unwrap();
        let opens = |path: &Path| DiskCache::new(path.to_owned()).open();
        assert!(opens(&dir.path().join("a/b")));
        fs::write(dir.path().join("file"), "").unwrap();
        assert!(!opens(&dir.path().join("file/b")));
        fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o1777)).unwrap();
        assert!(!opens(dir.path()));
    }

    #[test]
    fn least_recently_used_entries_are_evicted() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("foreign"), [0; 500]).unwrap();
        let entries = ["a", "b", "c"].map(|name| entry(dir.path(), name));
        for (entry, seconds) in entries.iter().zip(1..) {
            entry.write(&[0; 68]);
            let file = File::open(dir.path().join(&entry.name)).unwrap();
            file.set_modified(UNIX_EPOCH + Duration::from_secs(seconds))
                .unwrap();
        }
        entries[0].read().unwrap();
        evict(dir.path(), 200).unwrap();
        assert_eq!(
            entries.map(|entry| entry.read().is_some()),
            [true, false, true]
        );
        assert!(dir.path().join("foreign").exists());
    }
}
