//! The copies of log objects that a restore has set aside. They stand in for noncurrent versions.

use aedile_storage::ARCHIVE_PREFIX;
use aedile_storage::Stored;

use super::versions::Version;

/// Below the archive's own prefix.
const FOLDER: &str = "replaced/write-ahead-log/";

/// The name for a copy of the object with this key and time.
pub(super) fn name(key: &str, written: i64) -> String {
    format!("{FOLDER}{written}/{}", key.replace('/', "-"))
}

/// The key and the time of the object that a file is a copy of.
fn original(copy: &str) -> Option<(String, i64)> {
    let name = copy.strip_prefix(ARCHIVE_PREFIX)?.strip_prefix(FOLDER)?;
    let (written, key) = name.split_once('/')?;
    let (hash, rest) = key.split_once('-')?;
    let (rest, span) = rest.rsplit_once("-wal-")?;
    let (rest, epoch) = rest.rsplit_once('-')?;
    let (cluster, node) = rest.rsplit_once('-')?;
    let key = format!("{hash}/{cluster}/{node}/{epoch}/wal/{span}");
    Some((key, written.parse().ok()?))
}

/// `None` for any other file.
pub(super) fn version(stored: &Stored) -> Option<Version> {
    let (key, written) = original(&stored.key)?;
    Some(Version {
        source: stored.into(),
        copy_of: Some(key),
        written,
        replaced: stored.modified.0,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_leads_back_to_the_object() {
        for key in ["AB/_kafka_my-cluster/1/20/wal/0-64", "AB/c/1/20/wal/64"] {
            let copy = format!("{ARCHIVE_PREFIX}{}", name(key, 30));
            assert_eq!(original(&copy), Some((key.to_owned(), 30)));
        }
    }
}
