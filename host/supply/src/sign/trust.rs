//! The signature policy.

use std::fmt;

use serde::Serialize;

use super::{KeyId, Signature, TrustedKeys};
use crate::SupplyError;

/// A signature policy: the trusted keys, and whether a signature is required.
///
/// | trusted keys | signature | required | outcome |
/// |---|---|---|---|
/// | none | any | – | [`Verdict::Unchecked`] |
/// | some | valid, by a trusted key | – | [`Verdict::Signed`] |
/// | some | any other | – | an error |
/// | some | none | no | [`Verdict::Unsigned`] |
/// | some | none | yes | an error |
#[derive(Clone, Debug, Default)]
pub struct Trust {
    keys: TrustedKeys,
    required: bool,
}

/// The result of a successful [`Trust::check`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "verdict", rename_all = "kebab-case")]
pub enum Verdict {
    /// A trusted key signed these bytes.
    Signed {
        /// The key.
        key: KeyId,
        /// The signature's trusted comment.
        comment: String,
    },
    /// The module is unsigned, and no signature is required.
    Unsigned,
    /// No key is trusted, so nothing was checked.
    Unchecked,
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Signed { key, comment } if comment.is_empty() => {
                write!(f, "signed with the trusted key {key}")
            }
            Self::Signed { key, comment } => {
                write!(f, "signed with the trusted key {key}: {comment}")
            }
            Self::Unsigned => f.write_str("not signed"),
            Self::Unchecked => f.write_str("not checked: no key is trusted"),
        }
    }
}

impl Trust {
    /// Creates a policy that trusts `keys` and, if `required`, rejects unsigned modules.
    ///
    /// # Errors
    /// Fails if `required` is set without any key, since no module could be accepted.
    pub fn new(keys: TrustedKeys, required: bool) -> Result<Self, SupplyError> {
        if required && keys.is_empty() {
            return Err(SupplyError::NoKeys);
        }
        Ok(Self { keys, required })
    }

    /// The trusted keys.
    #[must_use]
    pub fn keys(&self) -> &TrustedKeys {
        &self.keys
    }

    /// Whether a signature is required.
    #[must_use]
    pub fn required(&self) -> bool {
        self.required
    }

    /// Checks a module and its optional signature against the policy.
    ///
    /// # Errors
    /// See the table on [`Trust`]. An invalid signature is an error even if signatures are
    /// optional.
    pub fn check(&self, module: &[u8], signature: Option<&str>) -> Result<Verdict, SupplyError> {
        if self.keys.is_empty() {
            return Ok(Verdict::Unchecked);
        }
        let Some(text) = signature else {
            return if self.required {
                Err(SupplyError::Unsigned {
                    trusted: self.keys.listed(),
                })
            } else {
                Ok(Verdict::Unsigned)
            };
        };
        let signature = Signature::parse(text, "the module's signature")?;
        let key = signature.key;
        let mut known = false;
        for candidate in self.keys.with_id(key) {
            known = true;
            match candidate.verify(module, &signature.inner, false) {
                Ok(()) => {
                    return Ok(Verdict::Signed {
                        key,
                        comment: signature.comment(),
                    });
                }
                Err(minisign_verify::Error::UnexpectedAlgorithm) => {
                    return Err(SupplyError::LegacySignature { key });
                }
                Err(_) => {}
            }
        }
        if known {
            Err(SupplyError::WrongSignature { key })
        } else {
            Err(SupplyError::UnknownKey {
                key,
                trusted: self.keys.listed(),
            })
        }
    }
}
