//! Minisign signatures: Ed25519 over the module's BLAKE2b hash, plus a signed comment.
//!
//! The signed bytes include the manifest and so the plugin's name, which prevents a signed
//! module from posing as another plugin. A signature does not select which version runs;
//! the revision does.

mod keys;
mod trust;

use std::path::Path;

pub use keys::{KeyId, TrustedKeys};
pub use trust::{Trust, Verdict};

use crate::SupplyError;

/// Maximum size of a signature. Minisign writes about 300 bytes plus the trusted comment.
const MAX_SIGNATURE_BYTES: usize = 4096;

/// A signature that was parsed and not yet verified.
struct Signature {
    key: KeyId,
    inner: minisign_verify::Signature,
}

impl Signature {
    fn parse(text: &str, place: &str) -> Result<Self, SupplyError> {
        let bad = |reason: &str| SupplyError::BadSignature {
            place: place.to_owned(),
            reason: reason.to_owned(),
        };
        if text.len() > MAX_SIGNATURE_BYTES {
            return Err(bad("it is longer than 4096 bytes"));
        }
        let lines: Vec<&str> = text.lines().collect();
        if lines.len() < 4 {
            return Err(bad("it has fewer than four lines"));
        }
        if lines[4..].iter().any(|line| !line.trim().is_empty()) {
            return Err(bad("unexpected text follows its fourth line"));
        }
        let inner = minisign_verify::Signature::decode(text).map_err(|error| match error {
            minisign_verify::Error::UnsupportedAlgorithm => {
                bad("its algorithm is not Ed25519 as minisign writes it")
            }
            _ => bad("one of its lines is malformed"),
        })?;
        let key = KeyId::of(lines[1]).ok_or_else(|| bad("its second line is malformed"))?;
        Ok(Self { key, inner })
    }

    /// The signed comment, on one line and without control characters.
    fn comment(&self) -> String {
        let mut shown = String::new();
        for c in self.inner.trusted_comment().chars() {
            match c {
                '\t' => shown.push(' '),
                c if c.is_control() => shown.extend(c.escape_default()),
                c => shown.push(c),
            }
        }
        shown
    }
}

/// Reads a `.minisig` file and checks its format. Use [`Trust::check`] to verify it.
///
/// # Errors
/// Fails if the file is unreadable or is not a minisign signature.
pub fn read_signature(path: &Path) -> Result<String, SupplyError> {
    let text =
        read_text(path, MAX_SIGNATURE_BYTES as u64)?.ok_or_else(|| SupplyError::BadSignature {
            place: path.display().to_string(),
            reason: "it is longer than 4096 bytes or not UTF-8".to_owned(),
        })?;
    Signature::parse(&text, &path.display().to_string())?;
    Ok(text)
}

/// Checks that `text` is a well-formed signature, without verifying it.
///
/// # Errors
/// Returns [`SupplyError::BadSignature`], with `place` as the signature's source.
pub fn check_signature_text(text: &str, place: &str) -> Result<(), SupplyError> {
    Signature::parse(text, place).map(drop)
}

/// Reads a text file. Returns `None` if it exceeds `max_bytes` bytes or is not UTF-8.
fn read_text(path: &Path, max_bytes: u64) -> Result<Option<String>, SupplyError> {
    match crate::file::read(path, max_bytes) {
        Ok(bytes) => Ok(String::from_utf8(bytes).ok()),
        Err(error) if error.kind() == std::io::ErrorKind::FileTooLarge => Ok(None),
        Err(source) => Err(SupplyError::File {
            path: path.to_owned(),
            action: "read",
            source,
        }),
    }
}

#[cfg(test)]
mod tests;
