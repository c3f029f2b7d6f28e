//! The crate's error type.

use std::io;
use std::path::PathBuf;

use thiserror::Error;

use crate::sign::KeyId;

/// An error fetching, publishing or verifying a module.
///
/// Use [`SupplyError::kind`] to decide how to handle it.
#[derive(Debug, Error)]
pub enum SupplyError {
    /// A trusted key is invalid.
    #[error(
        "trusted key {place}: {reason}; specify a minisign public key (RW…) or the path of a key file"
    )]
    BadKey {
        /// The item, or its file and line.
        place: String,
        /// The cause.
        reason: String,
    },
    /// A signature is required, but no key is trusted.
    #[error("a signature is required but no key is trusted; set trusted-keys as well")]
    NoKeys,
    /// A signature is not in minisign's format.
    #[error(
        "{place} is not a minisign signature: {reason}; create one with `minisign -S -m MODULE`"
    )]
    BadSignature {
        /// The source of the signature.
        place: String,
        /// The cause.
        reason: String,
    },
    /// A signature is required and there is none.
    #[error(
        "the module is not signed, and require-signature is set; sign it with one of the trusted keys ({trusted})"
    )]
    Unsigned {
        /// Ids of the trusted keys.
        trusted: String,
    },
    /// The signature is by a key that is not trusted.
    #[error(
        "the module is signed with the key {key}, which is not trusted; the trusted keys are {trusted}"
    )]
    UnknownKey {
        /// The key of the signature.
        key: KeyId,
        /// Ids of the trusted keys.
        trusted: String,
    },
    /// The signature does not match the module.
    #[error(
        "the signature with the key {key} does not match the module: one of them was modified; sign this exact module again"
    )]
    WrongSignature {
        /// The key of the signature.
        key: KeyId,
    },
    /// The signature uses minisign's legacy format.
    #[error(
        "the signature with the key {key} uses minisign's legacy format, which signs the bytes instead of their hash; sign again without -l"
    )]
    LegacySignature {
        /// The key of the signature.
        key: KeyId,
    },
    /// An OCI reference is invalid.
    #[error("`{text}` is not a valid OCI reference: {reason}; write oci://REGISTRY/REPOSITORY:TAG")]
    BadReference {
        /// The reference, with possible credentials redacted.
        text: String,
        /// The cause.
        reason: String,
    },
    /// Credentials cannot be used.
    #[error("cannot load credentials for the registry {registry}: {reason}")]
    BadCredentials {
        /// The registry.
        registry: String,
        /// The cause.
        reason: String,
    },
    /// The registry is unreachable or temporarily failing, or the TLS handshake failed.
    #[error("request to the registry {registry} failed: {reason}")]
    Unavailable {
        /// The registry.
        registry: String,
        /// The cause, followed by its remedy.
        reason: String,
    },
    /// The registry denied access.
    #[error(
        "the registry {registry} denied access to `{repository}`: {reason}; log in with `docker login`, or set registry-user and registry-password"
    )]
    Denied {
        /// The registry.
        registry: String,
        /// The repository in it.
        repository: String,
        /// The registry's message.
        reason: String,
    },
    /// The artifact does not exist in the registry.
    #[error("{reference} does not exist: {reason}; check repository and tag")]
    NotFound {
        /// The requested reference.
        reference: String,
        /// The registry's message.
        reason: String,
    },
    /// The registry sent an unexpected response.
    #[error("the registry {registry} sent an unexpected response: {reason}")]
    BadAnswer {
        /// The registry.
        registry: String,
        /// The cause.
        reason: String,
    },
    /// An artifact does not use the Wasm OCI layout.
    #[error("{reference} is not a Wasm OCI artifact: found {found}; expected {expected}")]
    Layout {
        /// The artifact.
        reference: String,
        /// The media types found.
        found: String,
        /// The media types expected.
        expected: String,
    },
    /// The input to a push is not a Wasm module.
    #[error("not a Wasm module: {reason}")]
    NotWasm {
        /// The cause.
        reason: String,
    },
    /// A module is larger than allowed.
    #[error("{place} has {size} bytes; the limit is {limit}")]
    TooLarge {
        /// The item that is too large.
        place: String,
        /// Its size in bytes, or a lower bound.
        size: u64,
        /// The limit.
        limit: u64,
    },
    /// Content does not match its digest.
    #[error("{place} has the digest {found}, expected {expected}: it was changed or damaged")]
    WrongDigest {
        /// The item that failed verification.
        place: String,
        /// The actual digest.
        found: String,
        /// The expected digest.
        expected: String,
    },
    /// A file is not a bundle, or is corrupt.
    #[error("{} is not a valid bundle: {reason}; export it again", path.display())]
    BadBundle {
        /// The file.
        path: PathBuf,
        /// The cause.
        reason: String,
    },
    /// A bundle has an unsupported format version.
    #[error(
        "{} is a bundle of version {found}; this program reads version {known}: use the aedile that wrote it, or a newer one", path.display()
    )]
    BundleVersion {
        /// The file.
        path: PathBuf,
        /// Its version.
        found: u64,
        /// The supported version.
        known: u64,
    },
    /// A file cannot be read or written.
    #[error("{} cannot be {action}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The failed operation: `read` or `written`.
        action: &'static str,
        /// The cause.
        source: io::Error,
    },
}

/// The category of a [`SupplyError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SupplyErrorKind {
    /// The configuration or command line is invalid.
    Configuration,
    /// The module, signature, artifact or bundle was rejected. Retrying will not help.
    Refused,
    /// The registry could not be used. Running plugins are unaffected. A retry may succeed,
    /// unless the message reports a TLS problem that must be fixed first.
    Unavailable,
    /// Credentials are missing or insufficient.
    Denied,
    /// The requested artifact does not exist.
    Missing,
}

impl SupplyError {
    /// Returns the error's category.
    #[must_use]
    pub fn kind(&self) -> SupplyErrorKind {
        match self {
            Self::BadKey { .. }
            | Self::NoKeys
            | Self::BadReference { .. }
            | Self::BadCredentials { .. }
            | Self::File { .. } => SupplyErrorKind::Configuration,
            Self::Unavailable { .. } => SupplyErrorKind::Unavailable,
            Self::Denied { .. } => SupplyErrorKind::Denied,
            Self::NotFound { .. } => SupplyErrorKind::Missing,
            Self::BadSignature { .. }
            | Self::Unsigned { .. }
            | Self::UnknownKey { .. }
            | Self::WrongSignature { .. }
            | Self::LegacySignature { .. }
            | Self::BadAnswer { .. }
            | Self::Layout { .. }
            | Self::NotWasm { .. }
            | Self::TooLarge { .. }
            | Self::WrongDigest { .. }
            | Self::BadBundle { .. }
            | Self::BundleVersion { .. } => SupplyErrorKind::Refused,
        }
    }
}
