//! Validated keys of plugin files.

use super::FileError;

/// The prefix of everything that Aedile stores.
pub const OWN_PREFIX: &str = "aedile/";

/// The prefix of all plugins' files. No data object has such a key.
pub const FILES_PREFIX: &str = "aedile/data/";

/// The prefix of the metadata archive.
pub const ARCHIVE_PREFIX: &str = "aedile/backup/";
/// The folder below a plugin's prefix where a directory store prepares writes.
pub(crate) const STAGING: &str = ".aedile-staging";

/// Longest key without its prefix, in bytes.
const KEY_BYTES: usize = 512;

/// Longest file name on common filesystems, in bytes.
const SEGMENT_BYTES: usize = 255;

/// A key that is known to be below one plugin's prefix, `aedile/data/<plugin>/`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileKey {
    full: String,
    prefix_len: usize,
}

impl FileKey {
    /// Validates `key`, which is relative to the plugin's prefix. Keys are never normalised.
    ///
    /// # Errors
    /// Fails if the key is too long, or if a store could resolve it outside the prefix.
    pub fn new(plugin: &str, key: &str) -> Result<Self, FileError> {
        Self::below(Self::prefix_of(plugin)?, key)
    }

    /// A key that comes from a listing or from an object id.
    pub(crate) fn unchecked(full: String) -> Self {
        Self {
            full,
            prefix_len: 0,
        }
    }

    /// The key of a file in the metadata archive.
    ///
    /// # Errors
    /// `name` could lead outside the archive.
    pub fn archive(name: &str) -> Result<Self, FileError> {
        Self::below(super::ARCHIVE_PREFIX.to_owned(), name)
    }

    /// Any key below [`OWN_PREFIX`], including that of an unfinished write.
    ///
    /// # Errors
    /// `key` is elsewhere, or could lead there.
    pub fn own(key: &str) -> Result<Self, FileError> {
        let reason = match key.strip_prefix(OWN_PREFIX) {
            Some(rest) => escape(&rest.replace(STAGING, "staging")),
            None => Some("it is not one of Aedile's keys"),
        };
        let full = key.to_owned();
        let prefix_len = OWN_PREFIX.len();
        match reason {
            Some(reason) => Err(FileError::OutsidePrefix { key: full, reason }),
            None => Ok(Self { full, prefix_len }),
        }
    }

    pub(crate) fn below(prefix: String, key: &str) -> Result<Self, FileError> {
        if key.len() > KEY_BYTES || key.split('/').any(|segment| segment.len() > SEGMENT_BYTES) {
            return Err(FileError::InvalidKey {
                key: key.chars().take(64).chain(['…']).collect(),
                reason: "a key may have 512 bytes, and each segment 255",
            });
        }
        if let Some(reason) = escape(key) {
            return Err(FileError::OutsidePrefix {
                key: key.to_owned(),
                reason,
            });
        }
        Ok(Self {
            prefix_len: prefix.len(),
            full: prefix + key,
        })
    }

    /// The prefix of a plugin's files, with its trailing slash.
    ///
    /// # Errors
    /// Fails unless the name consists of lower-case letters, digits and hyphens.
    pub fn prefix_of(plugin: &str) -> Result<String, FileError> {
        let prefix = format!("{FILES_PREFIX}{plugin}/");
        let allowed = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
        // An instance's name has two words.
        let is_word = |word: &str| !word.is_empty() && word.bytes().all(allowed);
        if !plugin.splitn(2, '.').all(is_word) {
            return Err(FileError::OutsidePrefix {
                key: prefix,
                reason: "the plugin name is invalid",
            });
        }
        Ok(prefix)
    }

    /// The whole key in the store.
    pub fn as_str(&self) -> &str {
        &self.full
    }

    pub(crate) fn prefix(&self) -> &str {
        &self.full[..self.prefix_len]
    }
}

/// Why a key might not stay below the prefix, if it might not.
fn escape(key: &str) -> Option<&'static str> {
    // XML cannot represent the last two, so they would break listings of the whole bucket.
    if key.contains(|c: char| c.is_control() || matches!(c, '\\' | '\u{fffe}' | '\u{ffff}')) {
        return Some("remove its backslashes and control characters");
    }
    if key.split('/').any(str::is_empty) {
        return Some("use a relative key without empty segments");
    }
    // A proxy in front of the store may decode the path once too often.
    let decoded = key
        .to_ascii_lowercase()
        .replace("%2e", ".")
        .replace("%2f", "/")
        .replace("%5c", "/");
    decoded.split('/').find_map(|segment| match segment.trim() {
        "." | ".." => Some("remove its `.` and `..` segments"),
        STAGING => Some("the segment `.aedile-staging` is reserved"),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{KeyKind, key_kind, object_key};

    #[test]
    fn no_key_or_plugin_name_leaves_the_prefix() {
        let outside = |plugin, key| {
            matches!(
                FileKey::new(plugin, key),
                Err(FileError::OutsidePrefix { .. })
            )
        };
        for key in [
            "",
            "/a",
            "a/",
            "a//b",
            ".",
            "..",
            "../b/a",
            "a/../..",
            "..\\a",
            "a\0",
            "a\n",
            ".. /a",
            "%2E%2e/a",
            "..%2Fa",
            "\u{ffff}",
            ".aedile-staging/1",
        ] {
            assert!(outside("a", key), "{key:?}");
        }
        for plugin in ["", "..", "a/b", "A"] {
            assert!(outside(plugin, "key"), "{plugin:?}");
        }
        for long in ["x".repeat(256), "x/".repeat(256) + "x"] {
            assert!(matches!(
                FileKey::new("a", &long),
                Err(FileError::InvalidKey { .. })
            ));
        }
    }

    #[test]
    fn an_archived_object_is_not_a_data_object() {
        let key = FileKey::new("a", &object_key(46)).expect("a valid key");
        assert_eq!(key.as_str(), "aedile/data/a/e2000000/DEFAULT/46");
        assert!(!matches!(key_kind(key.as_str()), KeyKind::Data(_)));
    }
}
