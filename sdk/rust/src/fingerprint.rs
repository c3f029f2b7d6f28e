//! Identifies what a stored value belongs to.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};

/// A hash of a value, such as the configuration that a cursor is for.
///
/// Another build of the plugin may compute another number, so a mismatch must be harmless.
pub fn fingerprint(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(value)
}
