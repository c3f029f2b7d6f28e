//! The formats of PicoMQ's objects. All numbers are big-endian.

pub(crate) mod blocks;
pub(crate) mod composite;
pub(crate) mod contents;
pub(crate) mod index;
pub mod payload;
pub mod wal;

use std::ops::Range;

/// The big-endian number in these bytes.
fn number(bytes: &[u8], at: Range<usize>) -> Option<u64> {
    let digits = bytes.get(at)?.iter();
    Some(digits.fold(0, |all, byte| all << 8 | u64::from(*byte)))
}
