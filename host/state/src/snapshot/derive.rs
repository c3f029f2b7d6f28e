//! Rebuilds the indexes that a snapshot does not store.

use crate::map::SortedMap;
use crate::records::{StreamState, is_composite};
use crate::sizes::entry_bytes;
use crate::sizes::{Local, MarkSize};
use crate::{NEVER_OPENED, NodeId, State};

impl State {
    /// Derives every index from the lists, all at once.
    pub(super) fn derive_all(&mut self) {
        let streams = self.streams.iter().map(|(&id, row)| (id, row));
        self.opened = streams
            .clone()
            .filter(|(_, row)| row.state == StreamState::Opened)
            .map(|(id, row)| (id, row.node))
            .collect();
        self.placed = streams
            .filter(|(_, row)| row.state == StreamState::Closed)
            .filter(|(_, row)| row.epoch == NEVER_OPENED || self.dialect.has_senders())
            .filter(|(_, row)| row.node != NodeId::NONE)
            .map(|(id, row)| (id, row.node))
            .collect();
        let deadlines = self.prepared.iter();
        self.prepared_by_deadline = index(deadlines.map(|(&id, &deadline)| ((deadline, id), ())));
        let marks = self.marks.iter();
        self.marked = index(marks.map(|(&seq, &(object, _))| (object, (seq, Local::default()))));
        for (_, &(_, operation)) in &self.marks {
            self.marked_bytes.0.add(operation, MarkSize::Unknown);
        }
        let keys = self.stream_objects.keys();
        self.stream_object_ids =
            index(keys.map(|key| (key.object, (key.stream, key.start_offset))));
        self.account_all();
    }

    /// Rebuilds the composite index and the total of live bytes.
    fn account_all(&mut self) {
        let sets = self
            .stream_sets
            .iter()
            .map(|(&id, row)| (id, row.size, row.attributes));
        let streams = self
            .stream_objects
            .iter()
            .map(|(key, row)| (key.object, row.size, row.attributes));
        let mut bytes = 0;
        let mut composites = Vec::new();
        for (id, size, attributes) in sets.chain(streams) {
            bytes += u128::from(size);
            if is_composite(attributes) {
                composites.push((id, ()));
            }
        }
        self.live_bytes = bytes;
        self.kv_bytes = self
            .kv
            .iter()
            .map(|(key, value)| entry_bytes(key, value))
            .sum();
        self.composites = index(composites.into_iter());
    }
}

/// Builds a map from unordered entries. Sorting first allows a much faster bulk load. The
/// sort is stable, so the last of duplicate keys wins.
fn index<K: Ord + Clone, V: Clone>(entries: impl Iterator<Item = (K, V)>) -> SortedMap<K, V> {
    let mut entries: Vec<_> = entries.collect();
    entries.sort_by(|(a, _), (b, _)| a.cmp(b));
    entries.into_iter().collect()
}
