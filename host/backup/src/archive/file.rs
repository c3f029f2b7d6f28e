//! The format of an archive file, version 1.
//!
//! | Bytes | Contents |
//! |---|---|
//! | 8 | `AEDILE01`, which ends with the version |
//! | 4 | The length of the header, big-endian |
//! | | The [`Header`] as JSON |
//! | | One Zstandard frame of payloads, each after its length as 8 big-endian bytes |
//! | 32 | The SHA-256 of everything before it |
//!
//! A segment's payloads are log rows. A snapshot has one payload for each of its dialects.

use std::io::{self, Read as _, Write as _};

use aedile_control::model::lineage::Position;
use aedile_state::{Dialect, State};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

const MAGIC: &[u8; 6] = b"AEDILE";
const VERSION: &[u8; 2] = b"01";
/// The header lies within this many bytes.
pub(crate) const HEADER_BYTES: u64 = 4096;

/// The key under which a restore counts the histories of a cluster.
pub const GENERATION_KEY: &str = "aedile/backup/generation";

/// How often the cluster has been restored.
pub fn generation(state: &State) -> u64 {
    let text = state
        .kv_get(GENERATION_KEY)
        .and_then(|value| str::from_utf8(value).ok());
    text.and_then(|text| text.parse().ok()).unwrap_or(0)
}

/// What a file contains.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    /// The dialect, or both if the log did not yet tell `proposer` from `retention`.
    pub dialects: Vec<String>,
    /// See [`generation`].
    pub generation: u64,
    /// The index of a segment's first row; 0 for a snapshot.
    pub first: u64,
    /// The index of the last row, or of the snapshot.
    pub last: u64,
    /// The database's time, in Unix milliseconds.
    pub time: i64,
    /// The SHA-256 of row `last`, if the writer had it. It shows whether a log continues the file.
    pub last_row: Option<String>,
    /// The next ids and the numbers of streams and keys after that row, against which a replay is checked.
    pub counters: [u64; 4],
    /// In a snapshot, the end of the chain before it, if the writer found that this state continues
    /// or supersedes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub follows: Option<Position>,
}

impl Header {
    /// The header of a file that ends with `state`.
    pub fn new(state: &State, first: u64, last: u64, time: i64) -> Self {
        Self {
            dialects: dialects(state)
                .map(|dialect| dialect.name().to_owned())
                .collect(),
            generation: generation(state),
            first,
            last,
            time,
            last_row: None,
            counters: counters(state),
            follows: None,
        }
    }
}

/// The dialects whose rules the state follows.
fn dialects(state: &State) -> impl Iterator<Item = Dialect> {
    let follows = |dialect: &Dialect| *dialect == state.dialect() || state.is_ambiguous();
    state.candidates().iter().filter(follows)
}

/// The next stream and object ids, and the numbers of streams and keys. No dialect's rules differ
/// on them.
pub(super) fn counters(state: &State) -> [u64; 4] {
    let counts = state.counts();
    [
        state.next_stream_id().0,
        state.next_object_id().0,
        counts.streams as u64,
        counts.keys as u64,
    ]
}

pub(crate) fn row_digest(payload: &[u8]) -> String {
    hex::encode(Sha256::digest(payload))
}

/// Encodes a snapshot of `state`.
///
/// # Errors
/// Compression fails.
pub fn encode_snapshot(header: &Header, state: &State) -> io::Result<Vec<u8>> {
    let payloads = dialects(state).map(|dialect| state.under(dialect).encode_snapshot());
    encode(header, payloads)
}

/// Encodes a file with these payloads.
///
/// # Errors
/// Compression fails.
pub fn encode(
    header: &Header,
    payloads: impl Iterator<Item = impl AsRef<[u8]>>,
) -> io::Result<Vec<u8>> {
    let header = serde_json::to_vec(header)?;
    let length = (header.len() as u32).to_be_bytes();
    let mut body = zstd::Encoder::new([&MAGIC[..], VERSION, &length, &header].concat(), 1)?;
    for payload in payloads {
        body.write_all(&(payload.as_ref().len() as u64).to_be_bytes())?;
        body.write_all(payload.as_ref())?;
    }
    let mut file = body.finish()?;
    let checksum = Sha256::digest(&file);
    file.extend(checksum);
    Ok(file)
}

/// Parses the start of a file, without checking its checksum. Also returns the bytes that follow.
pub(crate) fn header(file: &[u8]) -> Result<(Header, &[u8]), String> {
    let truncated = || "it is truncated".to_owned();
    let rest = file
        .strip_prefix(MAGIC)
        .ok_or("it is not an archive file")?;
    let (version, rest) = rest.split_first_chunk().ok_or_else(truncated)?;
    if version != VERSION {
        return Err(format!(
            "it has format version {}; use a newer Aedile",
            version.escape_ascii()
        ));
    }
    let (length, rest) = rest.split_first_chunk().ok_or_else(truncated)?;
    let (header, rest) = rest
        .split_at_checked(u32::from_be_bytes(*length) as usize)
        .ok_or_else(truncated)?;
    let header = serde_json::from_slice(header)
        .map_err(|error| format!("its header is invalid: {error}"))?;
    Ok((header, rest))
}

/// Checks a whole file, and returns its header and its compressed payloads.
pub(crate) fn check(file: &[u8]) -> Result<(Header, &[u8]), String> {
    let (content, checksum) = file.split_last_chunk::<32>().ok_or("it is truncated")?;
    let parsed = header(content)?;
    if Sha256::digest(content)[..] != checksum[..] {
        return Err("its checksum does not match".to_owned());
    }
    Ok(parsed)
}

/// Decodes a file into its header and payloads.
///
/// # Errors
/// A description of the damage.
pub fn decode(file: &[u8]) -> Result<(Header, Vec<Vec<u8>>), String> {
    let (header, body) = check(file)?;
    let count = match header.first {
        0 => header.dialects.len() as u64,
        first => header.last.saturating_sub(first - 1),
    };
    let read = || {
        let mut body = zstd::Decoder::with_buffer(body)?;
        let mut payloads = Vec::new();
        for _ in 0..count {
            let mut length = [0; 8];
            let mut payload = Vec::new();
            body.read_exact(&mut length)?;
            // No database stores a longer payload.
            let length = u32::try_from(u64::from_be_bytes(length)).map_err(io::Error::other)?;
            if (&mut body).take(length.into()).read_to_end(&mut payload)? != length as usize {
                return Err(io::Error::from(io::ErrorKind::UnexpectedEof));
            }
            payloads.push(payload);
        }
        Ok(payloads)
    };
    let payloads = read().map_err(|error| format!("its contents are invalid: {error}"))?;
    Ok((header, payloads))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn segment() -> (Header, Vec<u8>) {
        let header = Header::new(&State::in_dialect(Dialect::Kafka), 5, 7, 1);
        let file = encode(&header, [&b"one"[..], b"", b"three"].into_iter()).unwrap();
        (header, file)
    }

    #[test]
    fn segment_round_trips() {
        let (header, file) = segment();
        let rows = vec![b"one".to_vec(), Vec::new(), b"three".to_vec()];
        assert_eq!(decode(&file), Ok((header, rows)));
    }

    #[test]
    fn every_truncation_and_changed_byte_is_detected() {
        let (_, file) = segment();
        for at in 0..file.len() {
            let mut changed = file.clone();
            changed[at] ^= 1;
            assert!(
                decode(&file[..at]).is_err() && decode(&changed).is_err(),
                "byte {at}"
            );
        }
    }

    #[test]
    fn later_version_is_named() {
        let (_, mut file) = segment();
        file[7] = b'2';
        assert!(decode(&file).unwrap_err().contains("format version 02"));
    }
}
