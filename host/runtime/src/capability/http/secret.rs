//! Reads secret headers and masks them in responses.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use reqwest::header::{HeaderMap, HeaderName, HeaderValue};

use super::request::is_reserved;

const MAX_SECRET_BYTES: usize = 16 << 10;

/// Shorter words of a value, such as `Bearer`, are masked only as part of the whole.
const MIN_WORD_BYTES: usize = 8;

/// A header and the location of its value.
#[derive(Debug)]
pub(super) struct SecretHeader {
    pub(super) name: HeaderName,
    source: Source,
}

#[derive(Debug)]
enum Source {
    File(PathBuf),
    Variable(String),
}

impl SecretHeader {
    pub(super) fn parse(text: &str) -> Result<Self, &'static str> {
        const SYNTAX: &str = "expected HEADER=file:PATH or HEADER=env:VARIABLE after the origin; \
            separate entries with commas";
        let (name, source) = text.split_once('=').ok_or(SYNTAX)?;
        let name = HeaderName::try_from(name).map_err(|_| SYNTAX)?;
        if is_reserved(&name) {
            return Err("routing and framing headers, such as Host, cannot be set");
        }
        let source = match source.split_once(':').filter(|(_, rest)| !rest.is_empty()) {
            Some(("file", path)) => Source::File(path.into()),
            Some(("env", variable)) => Source::Variable(variable.to_owned()),
            _ => return Err(SYNTAX),
        };
        Ok(Self { name, source })
    }

    /// Errors do not name the source: `env:$TOKEN`, expanded by a shell, is the secret itself.
    fn read(&self) -> Result<HeaderValue, String> {
        let bytes = match &self.source {
            Source::File(path) => {
                read_file(path).map_err(|error| format!("its file cannot be read: {error}"))?
            }
            Source::Variable(name) => std::env::var_os(name)
                .ok_or("its environment variable is not set")?
                .into_encoded_bytes(),
        };
        let mut value = HeaderValue::from_bytes(bytes.trim_ascii())
            .ok()
            .filter(|value| !value.is_empty() && bytes.is_ascii())
            .filter(|_| bytes.len() <= MAX_SECRET_BYTES)
            .ok_or_else(|| {
                format!("its value must be one line of 1 to {MAX_SECRET_BYTES} ASCII characters")
            })?;
        value.set_sensitive(true);
        Ok(value)
    }
}

fn read_file(path: &Path) -> io::Result<Vec<u8>> {
    // Opening a pipe could block forever.
    if !path.metadata()?.is_file() {
        return Err(io::Error::other("not a regular file"));
    }
    let mut bytes = Vec::new();
    File::open(path)?
        .take(MAX_SECRET_BYTES as u64 + 1)
        .read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// The secret headers of one request.
pub(super) struct Secrets(pub(super) HeaderMap);

impl Secrets {
    /// Reads the current values. Blocks.
    pub(super) fn read(headers: &[SecretHeader]) -> Result<Self, String> {
        let read = |header: &SecretHeader| match header.read() {
            Ok(value) => Ok((header.name.clone(), value)),
            Err(reason) => Err(format!(
                "cannot add the secret header `{}`: {reason}",
                header.name
            )),
        };
        headers.iter().map(read).collect::<Result<_, _>>().map(Self)
    }

    /// Overwrites every secret in `text` with asterisks, keeping its length.
    pub(super) fn mask(&self, text: &[u8]) -> Vec<u8> {
        // Search the original, so that masking one secret cannot hide an overlapping one.
        let mut masked = text.to_vec();
        for secret in self.0.values().flat_map(|value| parts(value.as_bytes())) {
            for start in 0..text.len() {
                if let Some(length) = match_length(&text[start..], secret) {
                    masked[start..start + length].fill(b'*');
                }
            }
        }
        masked
    }

    pub(super) fn mask_text(&self, text: impl AsRef<[u8]>) -> String {
        String::from_utf8_lossy(&self.mask(text.as_ref())).into_owned()
    }
}

/// The value, and the pieces of it that a server may quote separately.
fn parts(value: &[u8]) -> Vec<&[u8]> {
    let credential = value.rsplit(|&byte| byte == b' ').next();
    let words = value
        .split(|byte| b" =:;,\"".contains(byte))
        .filter(|word| word.len() >= MIN_WORD_BYTES);
    let mut parts: Vec<_> = [value].into_iter().chain(credential).chain(words).collect();
    parts.dedup();
    parts
}

/// The length of `secret` at the start of `text`, in any letter case and with URL, JSON or
/// numeric HTML escapes.
fn match_length(text: &[u8], secret: &[u8]) -> Option<usize> {
    if text.get(..secret.len())?.eq_ignore_ascii_case(secret) {
        return Some(secret.len());
    }
    secret.iter().try_fold(0, |at, wanted| {
        let literal = (*text.get(at)?, 1);
        let mut readings = unescape(&text[at..]).into_iter().chain([literal]);
        let (_, length) = readings.find(|(byte, _)| byte.eq_ignore_ascii_case(wanted))?;
        Some(at + length)
    })
}

/// The byte that an escape at the start of `text` stands for, and the escape's length.
fn unescape(text: &[u8]) -> Option<(u8, usize)> {
    let (digits, radix, length) = match *text {
        [b'%', a, b, ..] => ([a, b], 16, 3),
        [b'\\', b'u', b'0', b'0', a, b, ..] | [b'&', b'#', b'x', a, b, b';', ..] => ([a, b], 16, 6),
        [b'&', b'#', a, b, b';', ..] => ([a, b], 10, 5),
        [b'\\', byte, ..] => return Some((byte, 2)),
        [b'+', ..] => return Some((b' ', 1)),
        _ => return None,
    };
    let byte = u8::from_str_radix(str::from_utf8(&digits).ok()?, radix).ok()?;
    Some((byte, length))
}
