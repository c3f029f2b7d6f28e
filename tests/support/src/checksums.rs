//! Hashes an object directory so that tests can detect any change.

use std::collections::BTreeMap;
use std::path::Path;

use sha2::{Digest, Sha256};

/// Maps each key to the hash of its contents.
pub type Checksums = BTreeMap<String, [u8; 32]>;

/// Hashes every file in an object directory, except the backups that any leader writes.
pub fn read(root: &Path) -> Checksums {
    let mut files = all(root);
    files.retain(|key, _| !key.starts_with("aedile/backup/"));
    files
}

/// Hashes every file in a directory.
pub fn all(root: &Path) -> Checksums {
    let mut ledger = Checksums::new();
    let mut folders = vec![root.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(&folder).expect("the object directory can be read") {
            let path = entry.expect("a directory entry can be read").path();
            if path.is_dir() {
                folders.push(path);
                continue;
            }
            let key = path
                .strip_prefix(root)
                .expect("an entry lies below its root")
                .to_string_lossy()
                .into_owned();
            let bytes = std::fs::read(&path).expect("an object can be read");
            ledger.insert(key, Sha256::digest(&bytes).into());
        }
    }
    ledger
}
