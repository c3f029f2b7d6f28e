//! The state export format: a one-line JSON header, followed by a PicoMQ snapshot.

use aedile_log::View;
use aedile_state::{Dialect, State};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// The only supported format version.
const VERSION: u32 = 1;
/// The prefix shared by all format versions.
pub(super) const MAGIC: &[u8] = b"{\"aedile-state\":";
/// Maximum length of the header line.
pub(super) const MAX_HEADER: usize = 4096;

/// A state, and the database's time when it was read.
#[derive(Clone, Debug)]
pub(super) struct Capture {
    pub(super) view: View,
    pub(super) now: i64,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Header {
    aedile_state: u32,
    index: u64,
    now: i64,
    bytes: u64,
    sha256: String,
    written_by: String,
    /// Absent for `base`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    dialect: Option<String>,
}

/// The reason why a state file cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum CaptureError {
    #[error("not a file written by `aedile state export`")]
    Foreign,
    #[error(
        "the file has format version {0}, but this release reads version {VERSION}; export it \
         again with this release, or upgrade"
    )]
    Version(u64),
    #[error(
        "the file is truncated or has extra data: expected {expected} bytes after the header, \
         found {found}"
    )]
    Length { expected: u64, found: u64 },
    #[error("the file is corrupt (sha256 mismatch); export it again")]
    Corrupt,
    #[error("the snapshot cannot be read: {0}")]
    Snapshot(String),
}

/// The length of the snapshot according to the header at the start of `file`, if there is one.
pub(super) fn declared_length(file: &[u8]) -> Option<u64> {
    let line = file.split(|byte| *byte == b'\n').next()?;
    Some(serde_json::from_slice::<Header>(line).ok()?.bytes)
}

impl Capture {
    /// Encodes the capture as a state file.
    pub(super) fn encode(&self) -> serde_json::Result<Vec<u8>> {
        let payload = self.view.state.encode_snapshot();
        let dialect = self.view.state.dialect();
        let header = Header {
            dialect: (dialect != Dialect::Base).then(|| dialect.to_string()),
            aedile_state: VERSION,
            index: self.view.index,
            now: self.now,
            bytes: payload.len() as u64,
            sha256: digest(&payload),
            written_by: format!("aedile {}", env!("CARGO_PKG_VERSION")),
        };
        let mut file = serde_json::to_vec(&header)?;
        file.push(b'\n');
        file.extend(payload);
        Ok(file)
    }

    /// Decodes and verifies a state file.
    pub(super) fn decode(file: &[u8]) -> Result<Self, CaptureError> {
        let head = &file[..file.len().min(MAX_HEADER)];
        if !file.starts_with(MAGIC) {
            return Err(CaptureError::Foreign);
        }
        let end = head
            .iter()
            .position(|byte| *byte == b'\n')
            .ok_or(CaptureError::Foreign)?;
        let line = &file[..end];
        let payload = &file[end + 1..];
        // Check the version first, because it determines the other fields.
        let any: serde_json::Value =
            serde_json::from_slice(line).map_err(|_| CaptureError::Foreign)?;
        match any["aedile-state"].as_u64() {
            Some(version) if version == u64::from(VERSION) => {}
            Some(version) => return Err(CaptureError::Version(version)),
            None => return Err(CaptureError::Foreign),
        }
        let header: Header = serde_json::from_value(any).map_err(|_| CaptureError::Foreign)?;
        let found = payload.len() as u64;
        if found != header.bytes {
            return Err(CaptureError::Length {
                expected: header.bytes,
                found,
            });
        }
        if digest(payload) != header.sha256 {
            return Err(CaptureError::Corrupt);
        }
        let dialect = header
            .dialect
            .map_or(Ok(Dialect::Base), |name| name.parse::<Dialect>())
            .map_err(|error| CaptureError::Snapshot(error.to_string()))?;
        let state = State::decode_snapshot_in(dialect, payload)
            .map_err(|error| CaptureError::Snapshot(error.to_string()))?;
        Ok(Self {
            view: View {
                index: header.index,
                state,
            },
            now: header.now,
        })
    }
}

fn digest(bytes: &[u8]) -> String {
    hex::encode(Sha256::digest(bytes))
}

#[cfg(test)]
mod tests {
    use aedile_state::Command;

    use super::*;

    fn capture() -> Capture {
        let mut state = State::new();
        let put = Command::PutKv {
            key: "/orders".to_owned(),
            value: vec![1, 2],
        };
        state.apply(&put).expect("a key can be put");
        Capture {
            view: View { index: 7, state },
            now: 1_796_000_000_000,
        }
    }

    #[test]
    fn what_was_written_is_read() {
        let capture = capture();
        let file = capture.encode().expect("bytes");
        assert!(file.starts_with(MAGIC));
        let read = Capture::decode(&file).expect("its own form");
        assert_eq!((read.view.index, read.now), (7, 1_796_000_000_000));
        assert_eq!(read.view.state.first_difference(&capture.view.state), None);
    }

    #[test]
    fn state_file_corruption_is_detected() {
        let file = capture().encode().expect("bytes");
        for at in 0..file.len() {
            let mut bytes = file.clone();
            bytes[at] ^= 1;
            let harmless = at < file.len() - 2
                && Capture::decode(&bytes).is_ok_and(|read| {
                    // The checksum does not cover the header's writer, time and index.
                    read.view
                        .state
                        .first_difference(&capture().view.state)
                        .is_none()
                });
            assert!(harmless || Capture::decode(&bytes).is_err(), "byte {at}");
        }
        for length in 0..file.len() {
            Capture::decode(&file[..length]).expect_err("it is cut off");
        }
        let mut newer = file.clone();
        newer[MAGIC.len()] = b'2';
        assert_eq!(
            Capture::decode(&newer).err(),
            Some(CaptureError::Version(2))
        );
        assert_eq!(
            Capture::decode(b"SQLite").err(),
            Some(CaptureError::Foreign)
        );
    }
}
