//! Reads an object's index to find which streams and offsets it contains.
//!
//! Data objects and composites both end with a big-endian index and a 48-byte footer. The
//! index has 36 bytes per block, with the stream id, the start offset, the distance to the end
//! offset, a record count, and the block's position and size. The footer starts with the
//! index's position and size and ends with a magic number.

use std::collections::{BTreeMap, BTreeSet};

use crate::StorageError;
use crate::format::composite::{DATA_MAGIC, FOOTER, MAGIC};
use crate::store::Store;

/// The most that is read of an object's end at first. It holds an index of up to 112 blocks.
pub(crate) const TAIL: u64 = 4096;
/// Length of one block's entry, in bytes.
pub(crate) const ENTRY: u64 = 36;
/// Maximum index size: 16 MiB, rounded down to whole entries.
const MAX_INDEX_BYTES: u64 = (16 << 20) / ENTRY * ENTRY;

/// The streams of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Contents {
    /// The object contains data from these streams.
    Streams(BTreeSet<u64>),
    /// The object does not exist.
    Absent,
    /// The object's footer or index is invalid, for this reason.
    Unreadable(String),
}

/// What an object's index says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ObjectIndex {
    /// The block with the highest end offset of each stream in the object.
    LastBlocks(BTreeMap<u64, Block>),
    /// The object does not exist.
    Absent,
    /// The object does not end with a PicoMQ footer.
    NoFooter,
    /// The object has a footer, but its index is invalid, for this reason.
    Damaged(String),
}

/// A run of one stream's records within an object.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Block {
    /// The offset after its last record.
    pub end_offset: u64,
    /// Where it starts in the object, in bytes.
    position: u64,
}

impl From<ObjectIndex> for Contents {
    fn from(index: ObjectIndex) -> Self {
        match index {
            ObjectIndex::LastBlocks(blocks) => Self::Streams(blocks.into_keys().collect()),
            ObjectIndex::Absent => Self::Absent,
            ObjectIndex::NoFooter => Self::Unreadable("the object has no PicoMQ footer".to_owned()),
            ObjectIndex::Damaged(reason) => Self::Unreadable(reason),
        }
    }
}

/// Returns the position and length of the index, given the object's last bytes and size.
pub(crate) fn index(tail: &[u8], size: u64) -> Result<(u64, u64), ObjectIndex> {
    let footer = tail.last_chunk::<{ FOOTER as usize }>();
    let fields = footer.and_then(|footer| {
        let (rest, magic) = footer.split_last_chunk::<8>()?;
        let (position, rest) = rest.split_first_chunk::<8>()?;
        let (length, _) = rest.split_first_chunk::<4>()?;
        let magic = u64::from_be_bytes(*magic);
        [MAGIC, DATA_MAGIC].contains(&magic).then_some((
            u64::from_be_bytes(*position),
            u64::from(u32::from_be_bytes(*length)),
        ))
    });
    let (position, length) = fields.ok_or(ObjectIndex::NoFooter)?;
    let end = position
        .checked_add(length)
        .and_then(|end| end.checked_add(FOOTER));
    if end != Some(size) || !length.is_multiple_of(ENTRY) || length > MAX_INDEX_BYTES {
        return Err(ObjectIndex::Damaged(format!(
            "its footer puts {length} bytes of index at {position}, which does not fit its {size} bytes"
        )));
    }
    Ok((position, length))
}

fn last_blocks(index: &[u8]) -> ObjectIndex {
    let (entries, _) = index.as_chunks::<{ ENTRY as usize }>();
    let blocks = entries.iter().filter_map(|entry| {
        let (stream, rest) = entry.split_first_chunk()?;
        let (start, rest) = rest.split_first_chunk()?;
        let (length, rest) = rest.split_first_chunk()?;
        let (_records, rest) = rest.split_first_chunk::<4>()?;
        let length = u32::from_be_bytes(*length);
        let block = Block {
            end_offset: u64::from_be_bytes(*start).saturating_add(length.into()),
            position: u64::from_be_bytes(*rest.first_chunk()?),
        };
        Some((u64::from_be_bytes(*stream), block))
    });
    let mut last = BTreeMap::new();
    for (stream, block) in blocks {
        let highest = last.entry(stream).or_default();
        *highest = block.max(*highest);
    }
    ObjectIndex::LastBlocks(last)
}

impl Store {
    /// Reads an object's index. That takes two range reads, or one if the object's size is known
    /// and the index is small. Some servers refuse a range that is longer than the object.
    async fn index(&self, id: u64, size: Option<u64>) -> Result<ObjectIndex, StorageError> {
        let length = size.unwrap_or(FOOTER).min(TAIL);
        if length < FOOTER {
            return Ok(ObjectIndex::NoFooter);
        }
        let Some((tail, size)) = self.tail(id, length).await? else {
            return Ok(ObjectIndex::Absent);
        };
        let (position, length) = match index(&tail, size) {
            Ok(found) => found,
            Err(invalid) => return Ok(invalid),
        };
        if let Some(start) = (tail.len() as u64).checked_sub(length + FOOTER) {
            return Ok(last_blocks(&tail[start as usize..][..length as usize]));
        }
        let length = u32::try_from(length).unwrap_or(u32::MAX);
        Ok(match self.read(id, position, length).await? {
            None => ObjectIndex::Absent,
            Some(bytes) if bytes.len() as u64 == u64::from(length) => last_blocks(&bytes),
            Some(_) => {
                ObjectIndex::Damaged("the object changed while it was being read".to_owned())
            }
        })
    }

    /// Reads the index of each object, `concurrency` at a time. An object is given by its id and,
    /// if a listing has shown it, its size. Results are in input order.
    pub async fn indexes(
        &self,
        objects: &[(u64, Option<u64>)],
        concurrency: usize,
    ) -> Vec<(u64, Result<ObjectIndex, StorageError>)> {
        let ids: Vec<_> = objects.iter().map(|&(id, _)| id).collect();
        let sizes: BTreeMap<_, _> = objects.iter().copied().collect();
        let index = |id| self.index(id, sizes.get(&id).copied().flatten());
        self.many(&ids, concurrency, index).await
    }

    /// The stream epoch at which a block's first record was appended. `None` if no record of
    /// this stream is there, as in a composite.
    ///
    /// # Errors
    /// Fails if the storage request fails.
    pub async fn block_epoch(
        &self,
        id: u64,
        stream: u64,
        block: Block,
    ) -> Result<Option<i64>, StorageError> {
        // A 10-byte block header, then the record's magic byte, stream id and epoch.
        let head = self.read(id, block.position, 27).await?.unwrap_or_default();
        let [0x5A, _, _, _, _, _, _, _, _, _, 0x22, record @ ..] = &head[..] else {
            return Ok(None);
        };
        let epoch = record.strip_prefix(&stream.to_be_bytes());
        Ok(epoch.and_then(|epoch| Some(i64::from_be_bytes(*epoch.first_chunk()?))))
    }

    /// Returns the streams that an object contains, using two range reads.
    ///
    /// # Errors
    /// Fails if a storage request fails.
    pub async fn contents(&self, id: u64) -> Result<Contents, StorageError> {
        self.index(id, None).await.map(Contents::from)
    }

    /// Runs [`Store::contents`] for each id, `concurrency` at a time. Results are in input
    /// order.
    pub async fn contents_many(
        &self,
        ids: &[u64],
        concurrency: usize,
    ) -> Vec<(u64, Result<Contents, StorageError>)> {
        self.many(ids, concurrency, |id| self.contents(id)).await
    }
}

#[cfg(test)]
mod tests {
    use aedile_clock::SystemClock;

    use super::*;
    use crate::{StoreOptions, object_key};

    fn object(streams: &[u64], magic: u64) -> Vec<u8> {
        let mut bytes = vec![7; 100];
        for stream in streams {
            bytes.extend(stream.to_be_bytes());
            bytes.extend([0; 28]);
        }
        let length = u32::try_from(streams.len()).unwrap() * 36;
        bytes.extend(100_u64.to_be_bytes());
        bytes.extend(length.to_be_bytes());
        bytes.extend([0; 28]);
        bytes.extend(magic.to_be_bytes());
        bytes
    }

    #[tokio::test]
    async fn the_streams_of_an_object_are_read_from_its_end() {
        let dir = tempfile::tempdir().unwrap();
        let uri = format!("-2@file://{}", dir.path().display());
        let clock = std::sync::Arc::new(SystemClock);
        let store = Store::open(&uri.parse().unwrap(), StoreOptions::default(), clock).unwrap();
        let long: Vec<u64> = (0..1000).collect();
        let mut damaged = object(&[4], MAGIC);
        damaged.pop();
        for (id, bytes, expected) in [
            (1, object(&[4, 4, 9], DATA_MAGIC), Some(vec![4, 9])),
            (2, object(&[4], MAGIC), Some(vec![4])),
            (3, object(&long, DATA_MAGIC), Some(long)),
            (4, damaged, None),
            (5, object(&[4], 1), None),
            (6, Vec::new(), None),
            (7, vec![0; 47], None),
        ] {
            let path = dir.path().join(object_key(id));
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, bytes).unwrap();
            let found = store.contents(id).await.unwrap();
            match expected {
                Some(streams) => {
                    assert_eq!(
                        found,
                        Contents::Streams(streams.into_iter().collect()),
                        "{id}"
                    );
                }
                None => assert!(matches!(found, Contents::Unreadable(_)), "{id}: {found:?}"),
            }
        }
        assert_eq!(store.contents(8).await.unwrap(), Contents::Absent);
        let many = store.contents_many(&[8, 2], 2).await;
        let many: Vec<_> = many
            .into_iter()
            .map(|(id, result)| (id, result.unwrap()))
            .collect();
        let only = Contents::Streams([4].into());
        assert_eq!(many, [(8, Contents::Absent), (2, only)]);
    }

    #[test]
    fn the_highest_end_offset_of_each_stream_is_found() {
        let block = |stream: u64, start: u64, length: u32| {
            let fields = [stream.to_be_bytes(), start.to_be_bytes()].concat();
            [&fields[..], &length.to_be_bytes(), &[9; 16]].concat()
        };
        let blocks = [block(4, 20, 5), block(4, 0, 20), block(9, u64::MAX, 1)];
        let ending_at = |end_offset| Block {
            end_offset,
            position: 0x0909_0909_0909_0909,
        };
        assert_eq!(
            last_blocks(&blocks.concat()),
            ObjectIndex::LastBlocks([(4, ending_at(25)), (9, ending_at(u64::MAX))].into())
        );
    }

    #[test]
    fn an_index_is_whole_entries_and_not_too_long() {
        let found = |length: u64, beyond: u64| {
            let mut tail = 100_u64.to_be_bytes().to_vec();
            tail.extend(u32::try_from(length).unwrap().to_be_bytes());
            tail.extend([0; 28]);
            tail.extend(MAGIC.to_be_bytes());
            index(&tail, 100 + length + FOOTER + beyond)
        };
        for length in [0, ENTRY, MAX_INDEX_BYTES] {
            assert_eq!(found(length, 0), Ok((100, length)));
            assert!(found(length, 1).is_err(), "{length}");
        }
        assert!(found(ENTRY + 1, 0).is_err());
        assert!(found(MAX_INDEX_BYTES + ENTRY, 0).is_err());
    }

    proptest::proptest! {
        #[test]
        fn no_end_panics(mut bytes: Vec<u8>, position: u64, length: u32, size: u64) {
            let _ = index(&bytes, size);
            bytes.clear();
            bytes.extend(position.to_be_bytes());
            bytes.extend(length.to_be_bytes());
            bytes.extend([0; 28]);
            bytes.extend(MAGIC.to_be_bytes());
            if let Ok((position, length)) = index(&bytes, size) {
                proptest::prop_assert_eq!(position + length + FOOTER, size);
            }
        }
    }
}
