//! Temporary directories whose speed does not depend on a disk.

use std::sync::Once;

use rustix::fs::statvfs;
use tempfile::TempDir;

/// A file system in memory, and the free bytes that a test run can need there.
const MEMORY: &str = "/dev/shm";
const MEMORY_NEEDED: u64 = 2 << 30;

/// Creates a directory in memory. Warns and uses the default location if there is too little.
///
/// # Errors
/// The directory cannot be created.
pub fn memory_dir() -> std::io::Result<TempDir> {
    static WARNING: Once = Once::new();
    let fits = statvfs(MEMORY).is_ok_and(|fs| {
        #[cfg(target_os = "linux")]
        if fs.f_flag.contains(rustix::fs::StatVfsMountFlags::NOEXEC) {
            return false;
        }
        fs.f_bavail * fs.f_frsize >= MEMORY_NEEDED
    });
    if fits {
        return TempDir::with_prefix_in("aedile-", MEMORY);
    }
    WARNING.call_once(|| {
        eprintln!("warning: {MEMORY} is missing, too small or noexec; set TMPDIR to a RAM disk");
    });
    TempDir::with_prefix("aedile-")
}
