//! The stored form of a set of orphans that one sweep saw for the first time.
//!
//! It is a version byte, two times and a fingerprint in little-endian order, and the differences
//! between ascending ids as LEB128, compressed with zstd. Earlier releases wrote JSON, and restart
//! the ages of a record that they cannot read.

use aedile_control::model::entropy::mix;
use serde::Deserialize;

use super::inspection::Candidate;

const VERSION: u8 = 2;
/// Maximum ids per record.
pub(super) const MAX_IDS: usize = 50_000;
/// The length of a 64-bit number in LEB128.
const MAX_ID_BYTES: usize = 10;

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Cohort {
    /// The database time of that sweep.
    pub(super) first_seen: i64,
    /// The logical time of that sweep.
    pub(super) since: i64,
    /// Ascending.
    pub(super) ids: Vec<u64>,
    /// The [`fingerprint`] of the objects if all their indexes showed them to be expendable, or
    /// else 0.
    #[serde(skip)]
    pub(super) expendable: u64,
}

/// Sums up ids and sizes, so that an object that has been replaced is read again.
pub(super) fn fingerprint(objects: impl IntoIterator<Item = Candidate>) -> u64 {
    let terms = objects.into_iter().map(|(id, size)| mix(mix(!id.0) ^ size));
    terms.fold(0, u64::wrapping_add)
}

impl Cohort {
    /// The value of its key, which is deleted with its last id.
    pub(super) fn encode_unless_empty(&self) -> Option<Vec<u8>> {
        if self.ids.is_empty() {
            return None;
        }
        Some(self.encode())
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut gaps = Vec::new();
        let mut previous = 0;
        for &id in &self.ids {
            let mut gap = id - std::mem::replace(&mut previous, id);
            while gap >= 0x80 {
                gaps.push(gap as u8 | 0x80);
                gap >>= 7;
            }
            gaps.push(gap as u8);
        }
        // Without its ids, the record is unreadable and the objects appear younger.
        let packed = zstd::bulk::compress(&gaps, 3).unwrap_or_default();
        [
            &[VERSION][..],
            &self.first_seen.to_le_bytes(),
            &self.since.to_le_bytes(),
            &self.expendable.to_le_bytes(),
            &packed,
        ]
        .concat()
    }

    pub(super) fn decode(value: &[u8]) -> Option<Self> {
        let Some(rest) = value.strip_prefix(&[VERSION]) else {
            let mut cohort: Self = serde_json::from_slice(value).ok()?;
            cohort.ids.sort_unstable();
            return Some(cohort);
        };
        let (first_seen, rest) = rest.split_first_chunk()?;
        let (since, rest) = rest.split_first_chunk()?;
        let (expendable, packed) = rest.split_first_chunk()?;
        let gaps = zstd::bulk::decompress(packed, MAX_IDS * MAX_ID_BYTES).ok()?;
        let mut ids = Vec::new();
        let mut id = 0_u64;
        let mut shift = 0;
        for byte in gaps {
            id = id.checked_add(u64::from(byte & 0x7f).checked_shl(shift)?)?;
            shift += 7;
            if byte < 0x80 {
                ids.push(id);
                shift = 0;
            }
        }
        (shift == 0).then_some(Self {
            first_seen: i64::from_le_bytes(*first_seen),
            since: i64::from_le_bytes(*since),
            ids,
            expendable: u64::from_le_bytes(*expendable),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_formats_are_read_and_a_truncated_record_is_not() {
        let cohort = Cohort {
            first_seen: 7,
            since: 3,
            ids: vec![0, 127, 300, u64::MAX],
            expendable: 9,
        };
        let encoded = cohort.encode();
        let released = format!(
            r#"{{"first_seen":7,"since":3,"ids":[0,127,300,{}]}}"#,
            u64::MAX
        );
        assert_eq!(Cohort::decode(&encoded), Some(cohort.clone()));
        let unread = Cohort {
            expendable: 0,
            ..cohort
        };
        assert_eq!(Cohort::decode(released.as_bytes()), Some(unread));
        for length in 0..encoded.len() {
            assert!(Cohort::decode(&encoded[..length]).is_none_or(|cut| cut.ids.is_empty()));
        }
    }
}
