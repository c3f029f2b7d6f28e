//! Plugin files in a directory.
//!
//! The rest of the store follows symbolic links that stay inside its root. Here such a link
//! could lead to a data object, so each segment is opened separately with `O_NOFOLLOW`.

use std::fs::File;
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, ErrorKind, Read, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::MetadataExt as _;

use bytes::Bytes;
use cap_std::fs::{Dir, MetadataExt as _, OpenOptions};
use rustix::fs::{Mode, OFlags, fsync, openat};
use rustix::io::Errno;

use super::{FileStore, stored};
use crate::owner::{self, Sharing};
use crate::plugin_files::{ARCHIVE_PREFIX, STAGING};
use crate::walk::Walk;
use crate::{CopySource, FileError, FileKey, Stored};

/// The age in seconds at which a staged file is taken to be left over from a crash.
const ABANDONED_AFTER: i64 = 3600;

/// A complete file that is not yet visible. Dropping it discards it.
pub(crate) struct Staged {
    dir: Dir,
    name: String,
}

impl Drop for Staged {
    fn drop(&mut self) {
        // This fails if the file was published.
        let _ = self.dir.remove_file(&self.name);
    }
}

impl FileStore {
    pub(crate) fn file_size(&self, key: &FileKey) -> Result<Option<u64>, FileError> {
        self.beneath(key.as_str(), |root| {
            optional(open_file(root, key).and_then(|file| Ok(file.metadata()?.len())))
        })
    }

    pub(crate) fn read_file(
        &self,
        key: &FileKey,
        offset: u64,
        length: u64,
    ) -> Result<Option<Bytes>, FileError> {
        let read = |mut file: File| {
            let mut bytes = Vec::new();
            file.seek(SeekFrom::Start(offset.min(file.metadata()?.len())))?;
            file.take(length).read_to_end(&mut bytes)?;
            Ok(bytes.into())
        };
        self.beneath(key.as_str(), |root| {
            optional(open_file(root, key).and_then(read))
        })
    }

    /// Lists the files in `folder`, with keys relative to it.
    pub(crate) fn list_files(
        &self,
        folder: &str,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Vec<Stored>, FileError> {
        self.beneath(folder, |root| {
            let Some(dir) = optional(descend(root, folder, open_dir))? else {
                return Ok(Vec::new());
            };
            let mut walk = Walk::new(prefix, after);
            let mut found = Vec::new();
            while found.len() < limit
                && let Some(key) = walk.next(&dir).map_err(|(_, error)| error)?
            {
                if key.split('/').next() != Some(STAGING)
                    && let Some(metadata) = optional(dir.symlink_metadata(&key))?
                {
                    found.push(Stored {
                        id: None,
                        ..stored(key, &metadata)
                    });
                }
            }
            Ok(found)
        })
    }

    pub(crate) fn open_source(&self, source: &CopySource) -> Result<File, FileError> {
        let key = source.key();
        let file = match source {
            CopySource::File(file) => self.beneath(&key, |root| optional(open_file(root, file)))?,
            CopySource::Object(_) if self.file(&key)?.is_none() => None,
            CopySource::Object(_) => self
                .beneath(&key, |root| optional(root.open(&key)))?
                .map(cap_std::fs::File::into_std),
        };
        file.ok_or(FileError::NotFound(key))
    }

    /// Durably writes the future contents of `key`. A backup is private.
    pub(crate) fn stage(&self, key: &FileKey, contents: impl Read) -> Result<Staged, FileError> {
        self.stage_beside(key, contents, key.as_str().starts_with(ARCHIVE_PREFIX))
    }

    /// Durably writes a file in the staging folder of `key`.
    pub(crate) fn stage_beside(
        &self,
        key: &FileKey,
        mut contents: impl Read,
        is_private: bool,
    ) -> Result<Staged, FileError> {
        self.beneath(key.as_str(), |root| {
            let folder = descend(root, key.prefix(), ensure_dir)?;
            let dir = ensure_dir(&folder, STAGING)?;
            // Staged files take their owner from it, and an earlier version may have left it to root.
            owner::inherit(&folder, &dir, Sharing::LikeDirectory)?;
            let name = format!("{:016x}", RandomState::new().hash_one(key.as_str()));
            let mut file = dir
                .open_with(&name, OpenOptions::new().write(true).create_new(true))?
                .into_std();
            let staged = Staged { dir, name };
            owner::inherit(&staged.dir, &file, Sharing::LikeDirectory)?;
            if is_private {
                owner::make_private(root, &file)?;
            }
            let cutoff = file.metadata()?.mtime() - ABANDONED_AFTER;
            for entry in staged.dir.entries()?.flatten() {
                if entry.metadata().is_ok_and(|other| other.mtime() < cutoff) {
                    // The next write tries again.
                    let _ = entry.remove_file();
                }
            }
            io::copy(&mut contents, &mut file)?;
            file.sync_all()?;
            Ok(staged)
        })
    }

    /// Durably appends to a staged file.
    pub(crate) fn extend(
        &self,
        staged: &Staged,
        key: &FileKey,
        bytes: &[u8],
    ) -> Result<(), FileError> {
        self.beneath(key.as_str(), |_| {
            let mut file = staged
                .dir
                .open_with(&staged.name, OpenOptions::new().append(true))?;
            file.write_all(bytes)?;
            file.sync_data()
        })
    }

    /// Moves a staged file to `key`. A link at `key` is replaced, not followed.
    pub(crate) fn publish(&self, staged: &Staged, key: &FileKey) -> Result<(), FileError> {
        self.beneath(key.as_str(), |root| {
            let (folder, name) = split(key.as_str());
            let dir = descend(root, folder, ensure_dir)?;
            staged.dir.rename(&staged.name, &dir, name)?;
            Ok(fsync(&dir)?)
        })
    }

    /// Removes a file, and the folders below the plugin's prefix that this leaves empty.
    pub(crate) fn delete_file(&self, key: &FileKey) -> Result<(), FileError> {
        self.beneath(key.as_str(), |root| {
            let (mut folder, name) = split(key.as_str());
            optional(descend(root, folder, open_dir).and_then(|dir| dir.remove_file(name)))?;
            while folder.starts_with(key.prefix()) {
                let (parent, name) = split(folder);
                if descend(root, parent, open_dir)
                    .and_then(|dir| dir.remove_dir(name))
                    .is_err()
                {
                    break;
                }
                folder = parent;
            }
            Ok(())
        })
    }

    /// Runs `work` on the store's root and attributes its error to `key`.
    fn beneath<T>(
        &self,
        key: &str,
        work: impl FnOnce(&Dir) -> io::Result<T>,
    ) -> Result<T, FileError> {
        self.check_root()?;
        work(&self.root().dir).map_err(|error| match Errno::from_io_error(&error) {
            Some(Errno::LOOP) => FileError::OutsidePrefix {
                key: key.to_owned(),
                reason: "it leads through a symbolic link",
            },
            Some(Errno::NOTDIR | Errno::ISDIR) => FileError::InvalidKey {
                key: key.to_owned(),
                reason: "a directory store cannot have a file and a folder with the same name",
            },
            _ => self.key_failed(key, &error).into(),
        })
    }
}

pub(super) fn split(path: &str) -> (&str, &str) {
    path.rsplit_once('/').unwrap_or(("", path))
}

/// Maps the errors that mean "no such file" to `None`.
fn optional<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    result.map(Some).or_else(|error| match error.kind() {
        ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::IsADirectory => Ok(None),
        _ => Err(error),
    })
}

/// Opens one segment, failing with `ELOOP` on a link and without blocking on a FIFO.
fn open_segment(dir: &Dir, name: &str) -> io::Result<File> {
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    Ok(openat(dir, name, flags, Mode::empty())?.into())
}

pub(super) fn open_dir(parent: &Dir, name: &str) -> io::Result<Dir> {
    let file = open_segment(parent, name)?;
    if !file.metadata()?.is_dir() {
        return Err(Errno::NOTDIR.into());
    }
    Ok(Dir::from_std_file(file))
}

fn ensure_dir(parent: &Dir, name: &str) -> io::Result<Dir> {
    match parent.create_dir(name) {
        Ok(()) => {
            owner::inherit(parent, open_dir(parent, name)?, Sharing::LikeDirectory)?;
            fsync(parent)?;
        }
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
        Err(error) => return Err(error),
    }
    open_dir(parent, name)
}

fn descend(root: &Dir, path: &str, step: fn(&Dir, &str) -> io::Result<Dir>) -> io::Result<Dir> {
    // The root's own handle may be `O_PATH`, which cannot be synced.
    path.split_terminator('/')
        .try_fold(open_dir(root, ".")?, |dir, name| step(&dir, name))
}

fn open_file(root: &Dir, key: &FileKey) -> io::Result<File> {
    let (folder, name) = split(key.as_str());
    let file = open_segment(&descend(root, folder, open_dir)?, name)?;
    if !file.metadata()?.is_file() {
        return Err(ErrorKind::NotFound.into());
    }
    Ok(file)
}
