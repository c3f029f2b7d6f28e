//! The sizes of marked objects.
//!
//! A mark has no size in the log or in a snapshot, so the state remembers the catalog's size
//! when it applies the mark. This depends on where a replay began. It is therefore never
//! encoded or compared, and never affects a command's result.

use crate::{ObjectId, Operation, State, is_composite};

/// What the catalog said about an object's size before it was marked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MarkSize {
    /// The mark came from a snapshot, or the catalog had no size for the object.
    #[default]
    Unknown,
    /// The object occupies this many bytes in the store.
    Stored(u64),
    /// The object is a composite that links this many bytes of its parts.
    Linked(u64),
}

impl MarkSize {
    pub(crate) fn new(size: u64, attributes: u32) -> Self {
        match size {
            0 => Self::Unknown,
            _ if is_composite(attributes) => Self::Linked(size),
            _ => Self::Stored(size),
        }
    }

    /// The bytes that the object itself occupies, if known.
    pub fn stored(self) -> Option<u64> {
        match self {
            Self::Stored(bytes) => Some(bytes),
            Self::Unknown | Self::Linked(_) => None,
        }
    }
}

/// The size of the destroyed queue, excluding marks that keep their data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MarkedBytes {
    /// The sum of the known stored sizes.
    pub bytes: u128,
    /// Objects whose stored size is unknown.
    pub unknown: u64,
}

impl MarkedBytes {
    pub(crate) fn add(&mut self, operation: Operation, size: MarkSize) {
        match (operation, size.stored()) {
            (Operation::KeepData, _) => {}
            (_, Some(bytes)) => self.bytes += u128::from(bytes),
            (_, None) => self.unknown += 1,
        }
    }

    /// Saturates, because a damaged snapshot can make two marks share a sequence number.
    pub(crate) fn remove(&mut self, operation: Operation, size: MarkSize) {
        match (operation, size.stored()) {
            (Operation::KeepData, _) => {}
            (_, Some(bytes)) => self.bytes = self.bytes.saturating_sub(u128::from(bytes)),
            (_, None) => self.unknown = self.unknown.saturating_sub(1),
        }
    }
}

/// A value that is ignored when states are compared.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Local<T>(pub(crate) T);

impl<T> PartialEq for Local<T> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl<T> Eq for Local<T> {}

impl State {
    /// The size of a marked object; unknown if it is not marked.
    pub fn mark_size(&self, id: ObjectId) -> MarkSize {
        self.marked
            .get(&id)
            .map_or(MarkSize::Unknown, |(_, size)| size.0)
    }

    /// The size of the destroyed queue, in constant time. Includes [disputed
    /// marks](Self::disputed_marks).
    pub fn marked_bytes(&self) -> MarkedBytes {
        self.marked_bytes.0
    }

    /// Gives the marks of a newly decoded snapshot the sizes that an earlier state knows.
    pub(crate) fn inherit_sizes(mut self, earlier: &Self) -> Self {
        for (_, &(id, operation)) in &self.marks {
            let size = match earlier.object(id) {
                Some(object) => MarkSize::new(object.size, object.attributes),
                None => earlier.mark_size(id),
            };
            if size != MarkSize::Unknown
                && let Some((_, Local(known))) = self.marked.get_mut(&id)
            {
                self.marked_bytes.0.remove(operation, *known);
                self.marked_bytes.0.add(operation, size);
                *known = size;
            }
        }
        self
    }
}

/// The size of a key and its value in a snapshot, with their lengths.
pub(crate) fn entry_bytes(key: &str, value: &[u8]) -> u64 {
    (2 * size_of::<u32>() + key.len() + value.len()) as u64
}

/// The size of all keys in a snapshot. A standalone database has nothing else.
pub fn key_bytes(state: &crate::State) -> u64 {
    state.kv_bytes
}
