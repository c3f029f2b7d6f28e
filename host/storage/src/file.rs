//! The filesystem backend.
//!
//! Every path is resolved beneath the open root, by the kernel if supported and otherwise
//! one component at a time, so neither `..` nor a symlink can escape. All operations block
//! and must run on blocking workers.

mod plugin_files;

use std::io::{self, ErrorKind, Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use aedile_clock::UnixMillis;
use bytes::Bytes;
use cap_std::ambient_authority;
use cap_std::fs::{Dir, Metadata, MetadataExt as _, OpenOptions};
use rustix::fs::{Access, AtFlags, accessat};
use rustix::io::Errno;

use self::plugin_files::{open_dir, split};
use crate::delete::DeleteResult;
use crate::dir_cleanup::DirCleanup;
use crate::keys::may_be_known;
use crate::owner::{self, Sharing};
use crate::walk::Walk;
use crate::{DeleteAccess, DeleteOutcome, ListingPage, Skipped, StorageError, Stored, object_key};

/// A store in a local directory.
#[derive(Debug)]
pub(crate) struct FileStore {
    path: PathBuf,
    root: Mutex<Arc<Root>>,
    /// Where the last listing stopped.
    walk: Mutex<Option<Walk>>,
    dir_cleanup: DirCleanup,
}

/// The open directory.
#[derive(Debug)]
struct Root {
    dir: Dir,
    /// Its device and inode.
    identity: (u64, u64),
}

impl FileStore {
    pub(crate) fn open(path: &Path) -> Result<Self, StorageError> {
        let path = std::path::absolute(path).map_err(|error| failed(path, &error))?;
        let metadata = std::fs::metadata(&path).map_err(|error| failed(&path, &error))?;
        if !metadata.is_dir() {
            return Err(StorageError::NotADirectory { path });
        }
        let dir = Dir::open_ambient_dir(&path, ambient_authority())
            .map_err(|error| failed(&path, &error))?;
        let metadata = dir.dir_metadata().map_err(|error| failed(&path, &error))?;
        let identity = (metadata.dev(), metadata.ino());
        Ok(Self {
            path,
            root: Mutex::new(Arc::new(Root { dir, identity })),
            walk: Mutex::new(None),
            dir_cleanup: DirCleanup::default(),
        })
    }

    fn root(&self) -> Arc<Root> {
        Arc::clone(&self.root.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// The directory that the path leads to now, if it is not the open one.
    pub(crate) fn replacement(&self) -> Result<Option<Self>, StorageError> {
        let current = Self::open(&self.path)?;
        Ok((current.root().identity != self.root().identity).then_some(current))
    }

    /// Uses the other's directory from now on.
    pub(crate) fn adopt(&self, other: &Self) {
        let root = other.root();
        *self.root.lock().unwrap_or_else(PoisonError::into_inner) = root;
        *self.walk.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }

    /// The queue of directories awaiting removal.
    pub(crate) fn dir_cleanup(&self) -> &DirCleanup {
        &self.dir_cleanup
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Checks that the path still refers to the open directory. After a move or unmount,
    /// every object would appear absent.
    fn check_root(&self) -> Result<(), StorageError> {
        let metadata = std::fs::metadata(&self.path).map_err(|error| failed(&self.path, &error))?;
        if (metadata.dev(), metadata.ino()) == self.root().identity {
            return Ok(());
        }
        Err(StorageError::Failed {
            place: self.place(),
            reason: "it was replaced or remounted after it was opened".into(),
        })
    }

    /// Checks that the directory is readable and returns whether it is empty.
    pub(crate) fn check(&self) -> Result<bool, StorageError> {
        self.check_root()?;
        let mut entries = self
            .root()
            .dir
            .entries()
            .map_err(|error| failed(&self.path, &error))?;
        match entries.next() {
            None => Ok(true),
            Some(Ok(_)) => Ok(false),
            Some(Err(error)) => Err(failed(&self.path, &error)),
        }
    }

    /// Whether this process may unlink files from a sample of the object directories.
    pub(crate) fn delete_access(&self) -> Result<DeleteAccess, StorageError> {
        const SAMPLE: usize = 16;
        let entries = self
            .root()
            .dir
            .entries()
            .map_err(|error| failed(&self.path, &error))?;
        let mut directories: Vec<PathBuf> = entries
            .take(SAMPLE)
            .filter_map(|entry| Some(Path::new(&entry.ok()?.file_name()).join("DEFAULT")))
            .filter(|directory| self.root().dir.is_dir(directory))
            .collect();
        if directories.is_empty() {
            directories.push(".".into());
        }
        let mut access = DeleteAccess::Allowed;
        for directory in directories {
            let needed = Access::WRITE_OK | Access::EXEC_OK;
            let Err(error) = accessat(&self.root().dir, &directory, needed, AtFlags::EACCESS)
            else {
                return Ok(DeleteAccess::Allowed);
            };
            let reason = format!("{}: {error}", self.path.join(directory).display());
            access = match error {
                Errno::ACCESS | Errno::PERM | Errno::ROFS => DeleteAccess::Denied(reason),
                _ => DeleteAccess::Unverified(reason),
            };
        }
        Ok(access)
    }

    /// Deletes the objects sequentially while `should_continue` returns true.
    pub(crate) fn delete(
        &self,
        ids: &[u64],
        should_continue: impl Fn() -> bool,
    ) -> Vec<(u64, DeleteResult)> {
        let there = self.check_root().map_err(|error| error.to_string());
        ids.iter()
            .map(|id| {
                let outcome = match &there {
                    Err(reason) => DeleteOutcome::Retry(reason.clone()),
                    Ok(()) if !should_continue() => DeleteOutcome::NotSent,
                    Ok(()) => self.delete_one(*id),
                };
                (*id, DeleteResult::Done(outcome))
            })
            .collect()
    }

    fn delete_one(&self, id: u64) -> DeleteOutcome {
        let key = object_key(id);
        let error = match self.root().dir.remove_file(&key) {
            Ok(()) => {
                self.defer_dir_removal(id);
                return DeleteOutcome::Deleted;
            }
            Err(error) => error,
        };
        let text = || format!("{}/{key}: {error}", self.path.display());
        match error.kind() {
            ErrorKind::NotFound => {
                self.defer_dir_removal(id);
                DeleteOutcome::Absent
            }
            ErrorKind::PermissionDenied
            | ErrorKind::IsADirectory
            | ErrorKind::NotADirectory
            | ErrorKind::ReadOnlyFilesystem
            | ErrorKind::CrossesDevices
            | ErrorKind::InvalidInput => DeleteOutcome::Denied(text()),
            _ => DeleteOutcome::Retry(text()),
        }
    }

    fn defer_dir_removal(&self, id: u64) {
        if !self.dir_cleanup.enqueue(id) {
            self.remove_dirs(id);
        }
    }

    /// Removes a deleted object's two parent directories if they are empty, innermost
    /// first. Failures are not retried, because empty directories are harmless.
    ///
    /// This is safe with concurrent writers. The outer name encodes the object id, so only
    /// a late upload of the same object or an index with the same hash can be written
    /// there. If the writer has created its file, the directories are not empty and the
    /// kernel keeps them. Otherwise the writer recreates them: PicoMQ uses `object_store`'s
    /// `LocalFileSystem`, which retries in a loop. To avoid removing the outer directory
    /// between the writer's two `mkdir` calls, it is removed only right after this call
    /// removed the inner one.
    pub(crate) fn remove_dirs(&self, id: u64) {
        let key = object_key(id);
        let Some((folders, _)) = key.rsplit_once('/') else {
            return;
        };
        let Some((outer, _)) = folders.split_once('/') else {
            return;
        };
        // A symlink here would lead to an unrelated directory.
        let is_dir = |metadata: Metadata| metadata.is_dir();
        if !self.root().dir.symlink_metadata(outer).is_ok_and(is_dir) {
            return;
        }
        if self.root().dir.remove_dir(folders).is_ok() {
            // Failure is expected if the directory is no longer empty.
            let _ = self.root().dir.remove_dir(outer);
        }
    }

    pub(crate) fn head(&self, id: u64) -> Result<Option<Stored>, StorageError> {
        let key = object_key(id);
        Ok(self.file(&key)?.map(|metadata| stored(key, &metadata)))
    }

    /// Reads `length` bytes at `offset`, or the last `length` bytes if `offset` is `None`.
    /// Also returns the object's size. Returns `None` if the object does not exist.
    pub(crate) fn read(
        &self,
        id: u64,
        offset: Option<u64>,
        length: u64,
    ) -> Result<Option<(Bytes, u64)>, StorageError> {
        self.read_key(&object_key(id), offset, length)
    }

    /// [`FileStore::read`] of any key.
    pub(crate) fn read_key(
        &self,
        key: &str,
        offset: Option<u64>,
        length: u64,
    ) -> Result<Option<(Bytes, u64)>, StorageError> {
        // Opening a special file such as a FIFO could block forever.
        if self.file(key)?.is_none() {
            return Ok(None);
        }
        let file = match self.root().dir.open(key) {
            Ok(file) => file.into_std(),
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(self.key_failed(key, &error)),
        };
        let read = || -> io::Result<(Bytes, u64)> {
            let size = file.metadata()?.len();
            let offset = offset.unwrap_or(size.saturating_sub(length)).min(size);
            let most = usize::try_from(length.min(size - offset)).unwrap_or_default();
            let mut bytes = Vec::with_capacity(most);
            (&file).seek(SeekFrom::Start(offset))?;
            (&file).take(length).read_to_end(&mut bytes)?;
            Ok((bytes.into(), size))
        };
        read()
            .map(Some)
            .map_err(|error| self.key_failed(key, &error))
    }

    /// Returns the metadata of the object at `key`.
    pub(crate) fn head_key(&self, key: &str) -> Result<Option<Stored>, StorageError> {
        let found = self.file(key)?;
        Ok(found.map(|metadata| stored(key.to_owned(), &metadata)))
    }

    /// Writes an object atomically, by renaming the sibling file `temp_key`. No other writer
    /// may use that name.
    pub(crate) fn put_key(
        &self,
        key: &str,
        temp_key: &str,
        bytes: &[u8],
    ) -> Result<(), StorageError> {
        self.check_root()?;
        let write = || -> io::Result<()> {
            let (folders, name) = split(temp_key);
            let folder = self.create_folders(folders)?;
            // An interrupted write may have left the name.
            let _ = folder.remove_file(name);
            let mut file =
                folder.open_with(name, OpenOptions::new().write(true).create_new(true))?;
            owner::inherit(&folder, &file, Sharing::LikeDirectory)?;
            file.write_all(bytes)?;
            file.sync_all()?;
            self.root().dir.rename(temp_key, &self.root().dir, key)
        };
        write().map_err(|error| {
            // Remove the partial file.
            let _ = self.root().dir.remove_file(temp_key);
            self.key_failed(key, &error)
        })
    }

    /// Opens a folder after creating what is missing of its path.
    fn create_folders(&self, folders: &str) -> io::Result<Dir> {
        let root = self.root();
        let mut parent = root.dir.try_clone()?;
        let mut path = PathBuf::new();
        for name in folders.split_terminator('/') {
            let sharing = match parent.create_dir(name) {
                Ok(()) => Sharing::LikeDirectory,
                // Releases up to 0.1.3 left these folders to root.
                Err(error) if error.kind() == ErrorKind::AlreadyExists => Sharing::Unchanged,
                Err(error) => return Err(error),
            };
            // A link within the store is followed, but its target keeps its owner.
            if let Ok(folder) = open_dir(&parent, name) {
                owner::inherit(&parent, folder, sharing)?;
            }
            path.push(name);
            parent = root.dir.open_dir(&path)?;
        }
        Ok(parent)
    }

    /// Whether root owns this file in another user's store, and would hand it over by writing it again.
    pub(crate) fn is_left_to_root(&self, key: &str) -> bool {
        let root = self.root();
        let user = |path: &Path| {
            root.dir
                .metadata(Path::new(".").join(path))
                .map(|entry| entry.uid())
        };
        let mut users = Path::new(key).ancestors().flat_map(user);
        owner::is_root() && users.next() == Some(0) && users.any(|user| user != 0)
    }

    pub(crate) fn list(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<ListingPage, StorageError> {
        self.check_root()?;
        let parked = self
            .walk
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take();
        let mut walk = parked
            .filter(|walk| walk.continues(prefix, after))
            .unwrap_or_else(|| Walk::new(prefix, after));
        let mut found = Vec::new();
        while found.len() < limit {
            let next = walk
                .next(&self.root().dir)
                .map_err(|(at, error)| self.key_failed(&at, &error))?;
            let Some(key) = next else { break };
            // The file may have been deleted since its directory was read.
            match self.file(&key) {
                Ok(Some(metadata)) => found.push(stored(key, &metadata)),
                Ok(None) => {}
                // Its directory can be listed but not searched.
                Err(_) if !may_be_known(&key) => walk.skipped.push(Skipped::Unreadable),
                Err(error) => return Err(error),
            }
        }
        let skipped = std::mem::take(&mut walk.skipped);
        if found.len() == limit {
            *self.walk.lock().unwrap_or_else(PoisonError::into_inner) = Some(walk);
        }
        Ok(ListingPage {
            objects: found,
            skipped,
        })
    }

    /// Returns the metadata for `key` if it is a regular file.
    fn file(&self, key: &str) -> Result<Option<Metadata>, StorageError> {
        match self.root().dir.metadata(key) {
            Ok(metadata) if metadata.is_file() => Ok(Some(metadata)),
            Ok(_) => Ok(None),
            Err(error) if error.kind() == ErrorKind::NotFound => {
                self.check_root()?;
                Ok(None)
            }
            Err(error) => Err(self.key_failed(key, &error)),
        }
    }

    fn key_failed(&self, key: &str, error: &io::Error) -> StorageError {
        failed(&self.path.join(key), error)
    }

    fn place(&self) -> String {
        format!("directory {}", self.path.display())
    }
}

fn stored(key: String, metadata: &Metadata) -> Stored {
    let modified = metadata
        .mtime()
        .saturating_mul(1000)
        .saturating_add(metadata.mtime_nsec() / 1_000_000);
    Stored::new(key, metadata.len(), UnixMillis(modified))
}

fn failed(path: &Path, error: &io::Error) -> StorageError {
    let path = path.to_path_buf();
    match error.kind() {
        ErrorKind::NotFound => StorageError::MissingDirectory { path },
        ErrorKind::NotADirectory => StorageError::NotADirectory { path },
        ErrorKind::PermissionDenied => StorageError::Denied {
            place: path.display().to_string(),
            reason: error.to_string(),
        },
        _ => StorageError::Failed {
            place: path.display().to_string(),
            reason: error.to_string(),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Uses synthetic errors, because a test running as root is never denied access.
    #[test]
    fn each_failure_of_a_directory_has_its_own_error() {
        let of = |kind: ErrorKind| failed(Path::new("/p"), &kind.into());
        assert!(matches!(
            of(ErrorKind::NotFound),
            StorageError::MissingDirectory { .. }
        ));
        assert!(matches!(
            of(ErrorKind::NotADirectory),
            StorageError::NotADirectory { .. }
        ));
        let denied = of(ErrorKind::PermissionDenied);
        assert!(matches!(&denied, StorageError::Denied { place, .. } if place == "/p"));
        let other = of(ErrorKind::StorageFull);
        assert!(matches!(&other, StorageError::Failed { place, .. } if place == "/p"));
    }
}
