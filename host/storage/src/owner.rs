//! Decides who may use what Aedile creates. The metadata and its backups are private, and what root
//! creates goes to the owner of its directory, so that `sudo` cannot lock a service out.

use std::fs::{File, Metadata};
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use rustix::fs::{FileType, Gid, Mode, OFlags, Uid, fchmod, fchown, fstat, mkdirat, openat};
use rustix::io::Errno;

/// Who needs an entry, besides the owner of its directory.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Sharing {
    /// Whoever may use the directory. A file is replaced, but never changed.
    LikeDirectory,
    /// A group that may write to the directory changes the file in place.
    WritingGroup,
    /// Nobody: the mode stays.
    Unchanged,
}

/// The attributes of a file or a directory that decide who may use it.
#[derive(Clone, Copy, Debug)]
struct Entry {
    user: Uid,
    group: Gid,
    mode: Mode,
    kind: FileType,
}

impl Entry {
    fn of(file: impl AsFd) -> io::Result<Self> {
        let stat = fstat(file)?;
        Ok(Self {
            user: Uid::from_raw(stat.st_uid),
            group: Gid::from_raw(stat.st_gid),
            mode: Mode::from_raw_mode(stat.st_mode),
            kind: FileType::from_raw_mode(stat.st_mode),
        })
    }

    /// The group for which this directory has been opened on purpose. The usual mode 755 opens it for none.
    fn sharing_group(self) -> Option<Gid> {
        let has = |bit| self.mode.contains(bit);
        let is_shared = has(Mode::SGID)
            || (has(Mode::WGRP) && !has(Mode::SVTX))
            || (has(Mode::XGRP) && !has(Mode::XOTH));
        is_shared.then_some(self.group)
    }

    /// The mode with which this goes to the owner of `parent`. `None` if it stays as it is.
    fn inherited_mode(self, parent: Self, sharing: Sharing) -> Option<Mode> {
        if !self.user.is_root() {
            return None;
        }
        let has_other_owner = !parent.user.is_root();
        let group_writes = parent.mode.contains(Mode::WGRP);
        // In a directory such as /tmp, users cannot replace each other's files.
        let group_replaces = group_writes && !parent.mode.contains(Mode::SVTX);
        match sharing {
            Sharing::LikeDirectory => {
                let inherited = match self.kind {
                    FileType::Directory => Mode::from_raw_mode(0o2777),
                    _ => Mode::from_raw_mode(0o644),
                };
                (has_other_owner || group_writes).then_some(parent.mode & inherited)
            }
            Sharing::WritingGroup if group_replaces => Some(self.mode | Mode::RGRP | Mode::WGRP),
            Sharing::WritingGroup | Sharing::Unchanged => has_other_owner.then_some(self.mode),
        }
    }
}

pub(crate) fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

/// Gives an entry of root's to the owner and the group of its directory. The caller must not have
/// opened it through a symbolic link, which that owner can point anywhere.
pub(crate) fn inherit(parent: impl AsFd, entry: impl AsFd, sharing: Sharing) -> io::Result<()> {
    if !is_root() {
        return Ok(());
    }
    let parent = Entry::of(parent)?;
    if let Some(mode) = Entry::of(&entry)?.inherited_mode(parent, sharing) {
        // Some mounts have no owners or modes to change.
        let _ = fchown(&entry, Some(parent.user), Some(parent.group));
        let _ = fchmod(&entry, mode);
    }
    Ok(())
}

/// Closes a new file to everyone but its owner, and the group with which `directory` is shared.
pub(crate) fn make_private(directory: impl AsFd, file: impl AsFd) -> io::Result<()> {
    let (group, entry) = (Entry::of(directory)?.sharing_group(), Entry::of(&file)?);
    let has_group =
        group.is_some_and(|group| group == entry.group || fchown(&file, None, Some(group)).is_ok());
    let kept = if has_group {
        Mode::RWXU | Mode::RWXG
    } else {
        Mode::RWXU
    };
    // Some mounts have no modes to change.
    let _ = fchmod(&file, entry.mode & kept);
    Ok(())
}

/// Creates a directory that only its owner can enter, unless the name exists.
///
/// # Errors
/// `parent` is missing, or cannot be written to.
pub fn create_private_directory(parent: &Path, name: &str) -> io::Result<()> {
    let parent = File::open(parent)?;
    match mkdirat(&parent, name, Mode::RWXU) {
        Err(Errno::EXIST) => return Ok(()),
        created => created?,
    }
    let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let created = openat(&parent, name, flags, Mode::empty())?;
    inherit(&parent, created, Sharing::Unchanged)
}

/// Creates a file that the owner of its directory can change. `None` if the name exists.
///
/// # Errors
/// The directory is missing, or cannot be written to.
pub fn create_file(path: &Path) -> io::Result<Option<File>> {
    let parent = File::open(path.with_file_name("."))?;
    let name = path.file_name().ok_or(io::ErrorKind::InvalidInput)?;
    let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
    let file = match openat(&parent, name, flags, Mode::from_raw_mode(0o644)) {
        Err(Errno::EXIST) => return Ok(None),
        created => File::from(created?),
    };
    inherit(&parent, &file, Sharing::WritingGroup)?;
    Ok(Some(file))
}

/// Creates a missing SQLite database as an empty file before SQLite does. SQLite then gives its side
/// files the same owner and mode. Beside PicoMQ, which may be another user, it is not private.
pub fn prepare_database(path: &Path, is_standalone: bool) {
    // SQLite meets the same obstacles, and reports them.
    let _ = prepare(path, is_standalone);
}

fn prepare(path: &Path, is_standalone: bool) -> io::Result<()> {
    let file = match create_file(path)? {
        Some(created) => created,
        // Closing a database that is in use would release this process's locks on it.
        None if is_placeholder(&path.symlink_metadata()?) => {
            let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
            File::from(rustix::fs::open(path, flags, Mode::empty())?)
        }
        None => return Ok(()),
    };
    if is_standalone {
        make_private(File::open(path.with_file_name("."))?, file)?;
    }
    Ok(())
}

/// Whether this is an empty file that everyone can read, as `touch` makes it.
fn is_placeholder(file: &Metadata) -> bool {
    file.is_file() && file.len() == 0 && file.mode() & 0o004 != 0
}

#[cfg(test)]
mod tests {
    use std::fs::{self, Permissions};
    use std::os::unix::fs::PermissionsExt as _;

    use super::Sharing::{LikeDirectory, Unchanged, WritingGroup};
    use super::*;

    #[test]
    fn an_entry_of_roots_opens_only_to_the_users_of_its_directory() {
        const ROOT: u32 = 0;
        const SERVICE: u32 = 7;
        let entry = |kind, user, mode| Entry {
            user: Uid::from_raw(user),
            group: Gid::ROOT,
            mode: Mode::from_raw_mode(mode),
            kind,
        };
        let directory = |user, mode| entry(FileType::Directory, user, mode);
        let file = entry(FileType::RegularFile, ROOT, 0o600);
        let folder = directory(ROOT, 0o700);
        let foreign = directory(SERVICE, 0o700);
        for (created, parent, sharing, mode) in [
            (file, directory(SERVICE, 0o750), LikeDirectory, Some(0o640)),
            (folder, directory(ROOT, 0o2770), LikeDirectory, Some(0o2770)),
            (file, directory(ROOT, 0o755), LikeDirectory, None),
            (foreign, directory(ROOT, 0o770), LikeDirectory, None),
            (file, directory(SERVICE, 0o755), WritingGroup, Some(0o600)),
            (file, directory(ROOT, 0o775), WritingGroup, Some(0o660)),
            (file, directory(ROOT, 0o1777), WritingGroup, None),
            (folder, directory(SERVICE, 0o755), Unchanged, Some(0o700)),
            (folder, directory(ROOT, 0o777), Unchanged, None),
        ] {
            assert_eq!(
                created.inherited_mode(parent, sharing),
                mode.map(Mode::from_raw_mode),
                "{sharing:?} in {parent:?}"
            );
        }
    }

    #[test]
    fn an_empty_database_that_everyone_can_read_becomes_private() {
        for (content, before, after) in
            [("", 0o644, 0o600), ("", 0o660, 0o660), ("x", 0o644, 0o644)]
        {
            let directory = tempfile::tempdir().expect("a directory");
            let path = directory.path().join("meta.db");
            fs::write(&path, content).expect("a file");
            fs::set_permissions(&path, Permissions::from_mode(before)).expect("its mode");
            prepare_database(&path, true);
            assert_eq!(path.metadata().expect("its mode").mode() & 0o777, after);
        }
    }

    #[test]
    fn a_private_file_opens_only_to_a_group_that_shares_its_directory() {
        for (of_directory, kept) in [
            (0o755, 0o600),
            (0o700, 0o600),
            (0o1777, 0o600),
            (0o750, 0o660),
            (0o775, 0o660),
            (0o2755, 0o660),
        ] {
            let directory = tempfile::tempdir().expect("a directory");
            let file = File::create(directory.path().join("file")).expect("a file");
            file.set_permissions(Permissions::from_mode(0o666))
                .expect("its mode");
            fs::set_permissions(&directory, Permissions::from_mode(of_directory))
                .expect("its mode");
            make_private(File::open(&directory).expect("a handle"), &file).expect("done");
            let mode = file.metadata().expect("its mode").permissions().mode();
            assert_eq!(mode & 0o777, kept, "in {of_directory:o}");
        }
    }
}
