//! Content-addressed storage of plugin modules under `aedile/modules/`.
//!
//! Modules are immutable and are verified against their digest on every read. This crate
//! never deletes them.

use std::fmt;
use std::hash::{BuildHasher as _, RandomState};
use std::str::FromStr;

use bytes::Bytes;
use object_store::GetRange;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::store::{Backend, on_file};
use crate::{StorageError, Store};

/// The key prefix of plugin modules.
pub const MODULE_PREFIX: &str = "aedile/modules/";

/// Maximum module size, in bytes.
pub const MODULE_BYTES: u64 = 128 << 20;

/// SHA-256 of a module's bytes, as they were uploaded.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct ModuleDigest([u8; 32]);

impl ModuleDigest {
    /// The digest of these bytes.
    pub fn of(bytes: &[u8]) -> Self {
        Self(Sha256::digest(bytes).into())
    }

    /// The module's object key.
    pub fn key(&self) -> String {
        format!("{MODULE_PREFIX}{self}")
    }
}

impl fmt::Display for ModuleDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl fmt::Debug for ModuleDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ModuleDigest({self})")
    }
}

impl From<ModuleDigest> for String {
    fn from(digest: ModuleDigest) -> Self {
        digest.to_string()
    }
}

impl TryFrom<String> for ModuleDigest {
    type Error = ModuleError;

    fn try_from(text: String) -> Result<Self, ModuleError> {
        text.parse()
    }
}

impl FromStr for ModuleDigest {
    type Err = ModuleError;

    fn from_str(text: &str) -> Result<Self, ModuleError> {
        let mut digest = [0; 32];
        let lower = !text.bytes().any(|byte| byte.is_ascii_uppercase());
        match hex::decode_to_slice(text, &mut digest) {
            Ok(()) if lower => Ok(Self(digest)),
            _ => Err(ModuleError::BadDigest {
                text: text.to_owned(),
            }),
        }
    }
}

/// A module could not be stored or fetched.
#[derive(Debug, thiserror::Error)]
pub enum ModuleError {
    /// The text is not a valid digest.
    #[error("`{text}` is not a SHA-256 digest; expected 64 digits of lower-case hexadecimal")]
    BadDigest {
        /// The text.
        text: String,
    },
    /// The module exceeds [`MODULE_BYTES`].
    #[error("the module is {size} bytes; the limit is {MODULE_BYTES}")]
    TooLarge {
        /// The module's size in bytes.
        size: u64,
    },
    /// The module is not in the store.
    #[error("the storage has no module {digest} (key {key}); upload it again by deploying it", key = digest.key())]
    Missing {
        /// The requested digest.
        digest: ModuleDigest,
    },
    /// The stored object has the wrong size or digest.
    #[error(
        "stored module {digest} was damaged or replaced: {found}; deploy the same file again to \
         repair it"
    )]
    Damaged {
        /// The requested digest.
        digest: ModuleDigest,
        /// A description of the mismatch.
        found: String,
    },
    /// The store failed.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

impl ModuleError {
    /// Whether a retry may succeed without operator action.
    pub fn transient(&self) -> bool {
        matches!(
            self,
            Self::Storage(
                StorageError::Throttled { .. }
                    | StorageError::Unreachable { .. }
                    | StorageError::Unavailable { .. }
                    | StorageError::Failed { .. }
            )
        )
    }
}

/// The result of [`Store::put_module`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub struct PutModule {
    /// The module's digest.
    pub digest: ModuleDigest,
    /// False if an identical module was already stored.
    pub written: bool,
}

impl Store {
    /// Stores a module unless an intact copy exists. A damaged copy is overwritten.
    ///
    /// # Errors
    /// Fails if the module is too large or a storage request fails.
    pub async fn put_module(&self, bytes: Bytes) -> Result<PutModule, ModuleError> {
        let digest = ModuleDigest::of(&bytes);
        match self.module(&digest, bytes.len() as u64).await {
            Ok(_) if self.is_left_to_root(digest.key()).await? => {}
            Ok(_) => {
                return Ok(PutModule {
                    digest,
                    written: false,
                });
            }
            Err(ModuleError::Missing { .. }) => {}
            Err(ModuleError::Damaged { found, .. }) => {
                tracing::warn!(%digest, %found, "overwriting damaged module");
            }
            Err(error) => return Err(error),
        }
        let key = digest.key();
        match self.backend() {
            Backend::File(store) => {
                // A random suffix keeps concurrent uploads from sharing a temporary file.
                let temp_key = format!("{key}.{:016x}", RandomState::new().hash_one(&key));
                on_file(store, move |store| store.put_key(&key, &temp_key, &bytes)).await?;
            }
            Backend::S3(store) => store.put_key(&key, bytes).await?,
        }
        Ok(PutModule {
            digest,
            written: true,
        })
    }

    async fn is_left_to_root(&self, key: String) -> Result<bool, StorageError> {
        match self.backend() {
            Backend::File(store) => {
                on_file(store, move |store| Ok(store.is_left_to_root(&key))).await
            }
            Backend::S3(_) => Ok(false),
        }
    }

    /// Whether a module with this digest exists. Does not verify its contents.
    ///
    /// # Errors
    /// Fails if a storage request fails.
    pub async fn has_module(&self, digest: &ModuleDigest) -> Result<bool, ModuleError> {
        let key = digest.key();
        let found = match self.backend() {
            Backend::File(store) => on_file(store, move |store| store.head_key(&key)).await?,
            Backend::S3(store) => store.head_key(&key).await?,
        };
        Ok(found.is_some())
    }

    /// Fetches a module and verifies its size and digest.
    ///
    /// # Errors
    /// Fails if the module is too large, missing or damaged, or a storage request fails.
    pub async fn module(&self, digest: &ModuleDigest, size: u64) -> Result<Bytes, ModuleError> {
        if size > MODULE_BYTES {
            return Err(ModuleError::TooLarge { size });
        }
        let key = digest.key();
        // S3 does not accept an empty range.
        let most = size + 1;
        let found = match self.backend() {
            Backend::File(store) => {
                on_file(store, move |store| store.read_key(&key, Some(0), most)).await?
            }
            Backend::S3(store) => {
                let range = GetRange::Bounded(0..most);
                store.read_key(&key, range, most).await?
            }
        };
        let digest = *digest;
        let Some((bytes, there)) = found else {
            return Err(ModuleError::Missing { digest });
        };
        if there != size {
            return Err(ModuleError::Damaged {
                digest,
                found: format!("it has {there} bytes instead of {size}"),
            });
        }
        let now = ModuleDigest::of(&bytes);
        if now != digest {
            return Err(ModuleError::Damaged {
                digest,
                found: format!("its digest is {now}"),
            });
        }
        Ok(bytes)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::{KeyKind, key_kind};

    #[test]
    fn a_digest_is_written_one_way() {
        let digest = ModuleDigest::of(b"");
        let text = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";
        assert_eq!(digest.to_string(), text);
        assert_eq!(text.parse::<ModuleDigest>().expect("a digest"), digest);
        assert_eq!(String::from(digest), text);
        for wrong in ["", "e3", &text.to_uppercase(), &format!("{text}0"), "../x"] {
            let error = wrong.parse::<ModuleDigest>().expect_err(wrong).to_string();
            assert!(error.contains("64 digits"), "{error}");
        }
    }

    #[test]
    fn transient_module_errors_are_identified() {
        let place = String::new();
        let reason = String::new();
        let denied = StorageError::Denied {
            place: place.clone(),
            reason: reason.clone(),
        };
        let unreachable = StorageError::Unreachable { place, reason };
        assert!(ModuleError::from(unreachable).transient());
        assert!(!ModuleError::from(denied).transient());
        assert!(!ModuleError::TooLarge { size: 1 }.transient());
    }

    proptest! {
        #[test]
        fn no_modules_key_is_a_data_objects(bytes: Vec<u8>) {
            let key = ModuleDigest::of(&bytes).key();
            prop_assert_eq!(key_kind(&key), KeyKind::Module);
            // The same holds for the temporary upload file.
            prop_assert_eq!(key_kind(&format!("{key}.00ff")), KeyKind::Module);
        }
    }
}
