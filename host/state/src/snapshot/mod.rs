//! The snapshot's binary form: the whole state in a fixed order, every list
//! in the order of its keys, so that equal states give equal bytes.

pub(crate) mod decode;
mod derive;
mod encode;

use crate::codec::DecodeError;
use crate::{Dialect, State};

impl State {
    /// Encodes the state as a snapshot. Equal states give equal bytes.
    pub fn encode_snapshot(&self) -> Vec<u8> {
        encode::encode(self)
    }

    /// Decodes a `base` snapshot and rebuilds the derived indexes. Use
    /// [`restore`](Self::restore) to detect the dialect.
    ///
    /// Accepts the same input as PicoMQ, including unsorted lists, which are sorted when
    /// the state is encoded again.
    pub fn decode_snapshot(payload: &[u8]) -> Result<Self, DecodeError> {
        decode::finish(Dialect::Base, decode::prefix(payload)?)
    }

    /// Like [`decode_snapshot`](Self::decode_snapshot), in any known dialect.
    pub fn decode_snapshot_in(dialect: Dialect, payload: &[u8]) -> Result<Self, DecodeError> {
        decode::finish(dialect, decode::prefix(payload)?)
    }
}

/// The name of the first section of the snapshot in which two states differ;
/// `None` if their snapshots are equal.
pub(crate) fn first_difference(a: &State, b: &State) -> Option<&'static str> {
    let sections = [
        ("next stream id", a.next_stream_id == b.next_stream_id),
        ("streams", a.streams == b.streams),
        ("nodes", a.nodes == b.nodes),
        ("next object id", a.next_object_id == b.next_object_id),
        ("reservations", a.prepared == b.prepared),
        ("stream-set objects", a.stream_sets == b.stream_sets),
        ("stream objects", a.stream_objects == b.stream_objects),
        ("destroyed queue", a.marks == b.marks),
        ("next mark", a.next_destroyed_seq == b.next_destroyed_seq),
        ("keys", a.kv == b.kv),
        ("transfers", a.transfers == b.transfers),
        ("next producer id", a.next_producer_id == b.next_producer_id),
        ("stream epochs", a.epochs == b.epochs),
    ];
    sections
        .iter()
        .find(|(_, equal)| !equal)
        .map(|&(name, _)| name)
}

impl State {
    /// The name of the first snapshot section in which the states differ, or `None` if
    /// their snapshots are identical. Linear in the size of the state, even if the two
    /// share most of their entries.
    pub fn first_difference(&self, other: &Self) -> Option<&'static str> {
        first_difference(&self.under(other.dialect), other)
    }
}
