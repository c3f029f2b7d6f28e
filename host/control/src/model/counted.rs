//! Metadata counts, shared by the CLI and the admin API.

use aedile_log::View;
use aedile_state::Operation;
use serde::Serialize;

/// Counts of the streams, objects and keys in a view.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Counted {
    /// Index of the last applied log row.
    pub index: u64,
    /// Streams.
    pub streams: usize,
    /// Streams that a node has open.
    pub opened_streams: usize,
    /// Streams being transferred between nodes.
    pub pending_transfers: usize,
    /// Registered PicoMQ nodes.
    pub nodes: usize,
    /// Live objects.
    pub objects: usize,
    /// Live objects with data from one stream.
    pub stream_objects: usize,
    /// Live objects with data from several streams.
    pub stream_set_objects: usize,
    /// Live objects that link to other objects instead of containing data.
    pub composites: usize,
    /// Total size of the live objects in bytes, according to the catalog.
    pub live_bytes: u128,
    /// Objects that were reserved and not yet committed.
    pub reservations: usize,
    /// Reservations that are past their deadline.
    pub lapsed_reservations: usize,
    /// Marks in the destroyed queue.
    pub destroyed: usize,
    /// Marks whose object is to be deleted.
    pub destroyed_delete: usize,
    /// Marks whose object stays in the store.
    pub destroyed_keep_data: usize,
    /// Marks whose object is to be deleted together with the objects it links to.
    pub destroyed_deep_delete: usize,
    /// Keys in the key-value map.
    pub keys: usize,
    /// The next object id to be assigned.
    pub next_object_id: u64,
    /// The next stream id to be assigned.
    pub next_stream_id: u64,
}

impl Counted {
    /// Counts `view` at database time `now`, in Unix milliseconds.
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

    /// The backlog, as (marks, reservations).
    pub fn waits(&self) -> (u64, u64) {
        (self.destroyed as u64, self.reservations as u64)
    }
}
