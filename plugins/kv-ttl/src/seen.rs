//! Tracking entries, which record when a key's current value was first seen.

use aedile_plugin::{TimestampMs, host::Job};

/// The host's maximum key length in bytes.
const MAX_KEY_LEN: usize = 1024;

/// A tracking entry: a 6-byte timestamp and a 4-byte hash of the value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Seen {
    /// When a tick first saw the value.
    pub(crate) since: TimestampMs,
    /// A hash of the value.
    pub(crate) fingerprint: u32,
}

impl Seen {
    /// The entry for a value first seen at `now`.
    pub(crate) fn new(now: TimestampMs, value: &[u8]) -> Self {
        Self {
            since: now,
            fingerprint: fingerprint(value),
        }
    }

    pub(crate) fn encode(self) -> Vec<u8> {
        let mut bytes = self.since.to_le_bytes()[..6].to_vec();
        bytes.extend(self.fingerprint.to_le_bytes());
        bytes
    }

    /// Returns `None` for a corrupt entry, in which case the key is treated as new.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let (since, fingerprint) = bytes.split_first_chunk::<6>()?;
        let mut wide = [0; 8];
        wide[..6].copy_from_slice(since);
        Some(Self {
            since: TimestampMs::from_le_bytes(wide),
            fingerprint: u32::from_le_bytes(fingerprint.try_into().ok()?),
        })
    }
}

/// FNV-1a, 64 bits folded to 32.
pub(crate) fn fingerprint(value: &[u8]) -> u32 {
    let mut hash = 0xcbf2_9ce4_8422_2325_u64;
    for byte in value {
        hash = (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    }
    (hash ^ (hash >> 32)) as u32
}

/// The keys under which this plugin stores its state.
#[derive(Debug, Clone)]
pub(crate) struct StateKeys {
    /// The prefix of tracking entries, followed by the tracked key.
    pub(crate) seen: String,
    /// The key of the scan cursor, used when a scan spans several ticks.
    pub(crate) cursor: String,
}

impl StateKeys {
    pub(crate) fn new(job: &impl Job) -> Self {
        let own = format!("aedile/kv/{}/", job.plugin());
        Self {
            seen: format!("{own}seen/"),
            cursor: format!("{own}cursor"),
        }
    }

    /// The key of the tracking entry, or `None` if it would exceed the host's limit.
    pub(crate) fn entry(&self, key: &str) -> Option<String> {
        (self.seen.len() + key.len() <= MAX_KEY_LEN).then(|| format!("{}{key}", self.seen))
    }
}
