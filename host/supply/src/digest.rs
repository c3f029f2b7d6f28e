//! Module digests.

use sha2::{Digest, Sha256};

/// Returns the SHA-256 of `bytes` in lower-case hex. This digest identifies a module.
#[must_use]
pub fn sha256_hex(bytes: &[u8]) -> String {
    hex::encode(Sha256::digest(bytes))
}

/// Whether a text is a SHA-256 in lower-case hex.
#[cfg(feature = "oci")]
pub(crate) fn is_sha256_hex(text: &str) -> bool {
    text.len() == 64
        && text
            .bytes()
            .all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}
