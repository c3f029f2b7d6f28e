//! What the metadata holds, counted: the same on the command line and in the admin
//! API.

use aedile_log::View;
use aedile_state::Operation;
use serde::Serialize;

/// The counts of a view.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Counted {
    /// Index of the last row that it has applied.
    pub index: u64,
    /// Streams.
    pub streams: usize,
    /// Those that a node has open.
    pub opened_streams: usize,
    /// Streams on their way from one node to another.
    pub pending_transfers: usize,
    /// Nodes that registered.
    pub nodes: usize,
    /// Live objects.
    pub objects: usize,
    /// Those with data of one stream.
    pub stream_objects: usize,
    /// Those with data of several.
    pub stream_set_objects: usize,
    /// Those that link others instead of having data of their own.
    pub composites: usize,
    /// Bytes of the live objects, as the catalog states them.
    pub live_bytes: u128,
    /// Objects that were reserved and not yet committed.
    pub reservations: usize,
    /// Those whose time is over.
    pub lapsed_reservations: usize,
    /// Marks in the destroyed queue.
    pub destroyed: usize,
    /// Those whose bytes are to be deleted.
    pub destroyed_delete: usize,
    /// Those whose bytes stay.
    pub destroyed_keep_data: usize,
    /// Those whose bytes go with all that they link.
    pub destroyed_deep_delete: usize,
    /// Keys of the key-value map.
    pub keys: usize,
    /// The id that the next object gets.
    pub next_object_id: u64,
    /// The id that the next stream gets.
    pub next_stream_id: u64,
}

impl Counted {
    /// Count a view at a time of the database's clock, in Unix milliseconds.
    pub fn new(view: &View, now: i64) -> Self {
        let counts = view.state.counts();
        let of = |wanted: Operation| {
            let marks = view.state.marks_after(None);
            marks
                .filter(|(_, _, operation)| *operation == wanted)
                .count()
        };
        Self {
            index: view.index,
            streams: counts.streams,
            opened_streams: counts.opened_streams,
            pending_transfers: counts.transfers,
            nodes: counts.nodes,
            objects: counts.live_objects(),
            stream_objects: counts.stream_objects,
            stream_set_objects: counts.stream_set_objects,
            composites: counts.composites,
            live_bytes: counts.live_bytes,
            reservations: counts.reservations,
            lapsed_reservations: view.state.lapsed(now).count(),
            destroyed: counts.marks,
            destroyed_delete: of(Operation::Delete),
            destroyed_keep_data: of(Operation::KeepData),
            destroyed_deep_delete: of(Operation::DeepDelete),
            keys: counts.keys,
            next_object_id: view.state.next_object_id().0,
            next_stream_id: view.state.next_stream_id().0,
        }
    }

    /// Marks and reservations.
    pub fn waits(&self) -> (u64, u64) {
        (self.destroyed as u64, self.reservations as u64)
    }
}
