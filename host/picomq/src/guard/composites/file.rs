//! The format of the record's files.
//!
//! A file is `AEDILEC1`, followed by entries of big-endian 64-bit words: the composite, its stream,
//! the time of its destruction, the number of its parts, and the parts. All bits set means none, and
//! as the number of parts it removes the entry.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aedile_state::{ObjectId, StreamId};

use super::CompositeEntry;

const MAGIC: &[u8; 8] = b"AEDILEC1";
const NONE: u64 = u64::MAX;

/// A composite's entry with its parts.
pub(crate) type Linked = (CompositeEntry, Arc<[ObjectId]>);

/// What the files of a record add up to.
#[derive(Debug, Default)]
pub(crate) struct Contents {
    pub(super) composites: BTreeMap<ObjectId, Linked>,
    /// The composites that a file after the base adds, changes or removes.
    pub(super) changed: BTreeSet<ObjectId>,
}

/// Encodes changes. `None` removes a composite from the record.
pub(crate) fn encode(changes: &[(ObjectId, Option<Linked>)]) -> Vec<u8> {
    let words = |linked: &Option<Linked>| 4 + linked.as_ref().map_or(0, |(_, parts)| parts.len());
    let words: usize = changes.iter().map(|(_, linked)| words(linked)).sum();
    let mut bytes = Vec::with_capacity(MAGIC.len() + 8 * words);
    bytes.extend(MAGIC);
    for (id, linked) in changes {
        let (entry, count, parts) = match linked {
            Some((entry, parts)) => (*entry, parts.len() as u64, &**parts),
            None => (CompositeEntry::default(), NONE, &[][..]),
        };
        let stream = entry.stream.map_or(NONE, |stream| stream.0);
        let destroyed = entry.destroyed.map_or(NONE, i64::cast_unsigned);
        let parts = parts.iter().map(|part| part.0);
        for word in [id.0, stream, destroyed, count].into_iter().chain(parts) {
            bytes.extend(word.to_be_bytes());
        }
    }
    bytes
}

/// Applies a file to `contents`. `None` if it is invalid.
pub(super) fn apply(bytes: &[u8], contents: &mut Contents) -> Option<()> {
    let (words, []) = bytes.strip_prefix(MAGIC)?.as_chunks::<8>() else {
        return None;
    };
    let mut words = words.iter().map(|word| u64::from_be_bytes(*word));
    while let Some(id) = words.next().map(ObjectId) {
        let stream = words.next()?;
        let destroyed = words.next()?;
        let count = words.next()?;
        contents.changed.insert(id);
        if count == NONE {
            contents.composites.remove(&id);
            continue;
        }
        let count = usize::try_from(count)
            .ok()
            .filter(|count| *count <= words.len())?;
        let entry = CompositeEntry {
            stream: (stream != NONE).then_some(StreamId(stream)),
            destroyed: (destroyed != NONE).then_some(destroyed.cast_signed()),
        };
        let parts = words.by_ref().take(count).map(ObjectId).collect();
        contents.composites.insert(id, (entry, parts));
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_adds_and_removes_entries() {
        let linked = |stream, destroyed| -> Linked {
            (
                CompositeEntry { stream, destroyed },
                [1, 2].map(ObjectId).into(),
            )
        };
        let live = linked(Some(StreamId(0)), None);
        let destroyed = linked(None, Some(17));
        let bytes = encode(&[
            (ObjectId(5), None),
            (ObjectId(3), Some(live.clone())),
            (ObjectId(4), Some(destroyed.clone())),
        ]);
        let mut contents = Contents::default();
        contents.composites.insert(ObjectId(5), linked(None, None));
        assert_eq!(apply(&bytes, &mut contents), Some(()));
        let expected = BTreeMap::from([(ObjectId(3), live), (ObjectId(4), destroyed)]);
        assert_eq!(contents.composites, expected);
        assert_eq!(contents.changed, [3, 4, 5].map(ObjectId).into());
        for missing in 1..48 {
            assert_eq!(apply(&bytes[..bytes.len() - missing], &mut contents), None);
        }
    }
}
