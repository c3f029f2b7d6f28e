//! Checks the room and the permissions of a SQLite database and of a store in a directory.
//!
//! These findings are warnings: on a full disk, a node may be needed to free space.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use aedile_storage::{ARCHIVE_PREFIX, FILES_PREFIX, MODULE_PREFIX, OWN_PREFIX};
use nix::errno::Errno;
use nix::sys::statvfs::{FsFlags, statvfs};
use nix::unistd::{AccessFlags, access};

use super::{Findings, NodeSettings, exposure};
use crate::format;

const TOPIC: &str = "disk";
const OWN_FOLDERS: [&str; 4] = [OWN_PREFIX, ARCHIVE_PREFIX, FILES_PREFIX, MODULE_PREFIX];

/// How much of a resource should stay free: a twentieth, within these bounds.
struct Reserve {
    least: u64,
    most: u64,
}

const BYTES: Reserve = Reserve {
    least: 1 << 20,
    most: 1 << 30,
};
const INODES: Reserve = Reserve {
    least: 16,
    most: 10_000,
};

impl Reserve {
    /// A file system that does not count a resource reports a total of zero.
    fn is_short(&self, free: u64, total: u64) -> bool {
        total > 0 && free < (total / 20).clamp(self.least, self.most)
    }
}

/// Paths that cannot be examined are left to the checks of the database and the store.
pub(super) fn check(node: &NodeSettings, findings: &mut Findings) {
    if let Some(file) = node.url.as_ref().and_then(|url| url.path()) {
        // SQLite keeps its side files beside a link's target.
        let file = file.canonicalize().unwrap_or_else(|_| file.to_owned());
        let directory = file.with_file_name(".");
        room("database", &directory, "no node can lead", findings);
        let files = ["", "-wal", "-shm"].map(|suffix| {
            let mut name = file.clone().into_os_string();
            name.push(suffix);
            PathBuf::from(name)
        });
        open_to_all(files.into_iter().chain([directory]), findings);
    }
    if let Some(root) = node.storage.as_ref().and_then(|uri| uri.directory()) {
        room("store", root, "backups and deploys fail", findings);
        let folders = OWN_FOLDERS.map(|folder| root.join(folder));
        locked_folders(root, &folders, findings);
        open_to_all([root.to_owned()].into_iter().chain(folders), findings);
    }
}

#[allow(
    clippy::useless_conversion,
    reason = "the counts have 32 bits on some systems"
)]
fn room(subject: &str, directory: &Path, consequence: &str, findings: &mut Findings) {
    let (Ok(disk), Ok(directory)) = (statvfs(directory), directory.canonicalize()) else {
        return;
    };
    let place = format!("the {subject}'s disk, at {},", directory.display());
    if disk.flags().contains(FsFlags::ST_RDONLY) {
        let text = format!("{place} is read-only, so {consequence}");
        let fix = "mount it for writing; the kernel's log shows whether it has had errors";
        return findings.warn(TOPIC, text, fix);
    }
    let [free, total] = [disk.blocks_available(), disk.blocks()]
        .map(|blocks| u64::from(blocks).saturating_mul(disk.fragment_size().into()));
    let inodes = u64::from(disk.files_available());
    let left = if BYTES.is_short(free, total) {
        format!("{} of {}", format::bytes(free), format::bytes(total))
    } else if INODES.is_short(inodes, disk.files().into()) {
        format::count(inodes, "inode")
    } else {
        return;
    };
    let text = format!("{place} has {left} free; while it is full, {consequence}");
    let fix = "enlarge it or free space, but delete no file of the database or the store by hand";
    findings.warn(TOPIC, text, fix);
}

/// Warns of a folder that another user has made in a store that this user can write to.
fn locked_folders(root: &Path, folders: &[PathBuf], findings: &mut Findings) {
    let needed = AccessFlags::R_OK | AccessFlags::W_OK | AccessFlags::X_OK;
    let is_locked = |folder: &&PathBuf| access(*folder, needed) == Err(Errno::EACCES);
    if access(root, needed).is_ok()
        && let Some(folder) = folders.iter().find(is_locked)
    {
        let text = format!("this user cannot write to {}", folder.display());
        let fix = "give it to the user that runs Aedile, with `chown -R`";
        findings.warn(exposure::TOPIC, text, fix);
    }
}

fn open_to_all(paths: impl Iterator<Item = PathBuf>, findings: &mut Findings) {
    let open: Vec<String> = paths
        .filter_map(|path| path.canonicalize().ok())
        .filter(|path| anyone_can_write(path))
        .map(|path| path.display().to_string())
        .collect();
    if !open.is_empty() {
        let text = format!(
            "every user of this machine can write to {}",
            open.join(", ")
        );
        let fix = "give the cluster's users access as the owner or the group, then run `chmod o-w`";
        findings.warn(exposure::TOPIC, text, fix);
    }
}

fn anyone_can_write(path: &Path) -> bool {
    const OTHERS_ENTER: u32 = 0o001;
    const OTHERS_WRITE: u32 = 0o002;
    /// Users cannot replace each other's files in such a directory.
    const STICKY: u32 = 0o1000;
    let has = |path: &Path, bit| path.metadata().is_ok_and(|file| file.mode() & bit != 0);
    let mut parents = path.ancestors().skip(1);
    has(path, OTHERS_WRITE) && !has(path, STICKY) && parents.all(|parent| has(parent, OTHERS_ENTER))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reserve_suits_small_and_large_disks() {
        const MIB: u64 = 1 << 20;
        const GIB: u64 = 1 << 30;
        for (free, total, is_short) in [
            (0, 16 * MIB, true),
            (8 * MIB, 16 * MIB, false),
            (400 * MIB, 10 * GIB, true),
            (2 * GIB, 1000 * GIB, false),
            (0, 0, false),
        ] {
            assert_eq!(BYTES.is_short(free, total), is_short, "{free} of {total}");
        }
        assert!(INODES.is_short(3, 50));
        assert!(!INODES.is_short(20_000, 10_000_000));
    }
}
