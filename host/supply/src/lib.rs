//! Distribution and verification of Aedile plugin modules.
//!
//! The crate has three independent parts:
//!
//! - [`Trust`] verifies minisign signatures against a set of [`TrustedKeys`].
//! - `Registry` (feature `oci`) pushes modules to OCI registries and pulls them.
//! - [`Bundle`] packs a plugin into one file for air-gapped sites.
//!
//! It does not cache modules or resolve version ranges, and has no access to the log,
//! the lease or running plugins.
//!
//! # Guarantees
//!
//! Each is followed by the tests that check it.
//!
//! 1. A module is identified by its SHA-256, whatever its source:
//!    `pull_returns_the_pushed_module`, `a_changed_byte_is_found`.
//! 2. If any key is trusted, an invalid signature is an error, even when signatures are
//!    optional: `a_wrong_signature_is_never_taken_for_none`.
//! 3. A pull resolves its tag once and returns a reference pinned by digest:
//!    `istio_37463_a_tag_that_moves_changes_nothing_that_was_pulled`.
//! 4. A bundle is fully verified before any of its content is returned:
//!    `every_flipped_byte_of_a_bundle_is_found`.
//!
//! # Example
//!
//! ```
//! use aedile_supply::{Trust, TrustedKeys, Verdict};
//!
//! let keys = TrustedKeys::parse("RWS1YkvaE/22NAlzIvAcSaft/hfcFbItDhkE+vnOvgi71l5inNfLFPSB")?;
//! let trust = Trust::new(keys, false)?;
//! assert_eq!(trust.check(b"\0asm", None)?, Verdict::Unsigned);
//!
//! let strict = Trust::new(trust.keys().clone(), true)?;
//! assert!(strict.check(b"\0asm", None).is_err());
//! # Ok::<(), aedile_supply::SupplyError>(())
//! ```

mod bundle;
mod digest;
mod error;
pub mod file;
#[cfg(feature = "oci")]
mod oci;
mod sign;

pub use bundle::Bundle;
pub use digest::sha256_hex;
pub use error::{SupplyError, SupplyErrorKind};
#[cfg(feature = "oci")]
pub use oci::{
    Credentials, OciReference, Package, Pulled, Registry, RegistryOptions, SIGNATURE_ANNOTATION,
};
pub use sign::{KeyId, Trust, TrustedKeys, Verdict, check_signature_text, read_signature};
