//! Reads an object's index to find which streams it contains.
//!
//! Data objects and composites both end with a big-endian index and a 48-byte footer. The
//! index has 36 bytes per block, starting with the stream id. The footer starts with the
//! index's position and size and ends with a magic number.

use std::collections::BTreeSet;

use crate::StorageError;
use crate::composite::{DATA_MAGIC, FOOTER, MAGIC};
use crate::store::Store;

/// Length of one block's entry, in bytes.
const ENTRY: u64 = 36;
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

/// Returns the position and length of the index, given the object's footer and size.
fn index(tail: &[u8], size: u64) -> Result<(u64, u64), String> {
    let footer = Some(tail).filter(|tail| tail.len() as u64 == FOOTER);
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
    let Some((position, length)) = fields else {
        return Err("the object has no PicoMQ footer".to_owned());
    };
    let end = position
        .checked_add(length)
        .and_then(|end| end.checked_add(FOOTER));
    if end != Some(size) || !length.is_multiple_of(ENTRY) || length > MAX_INDEX_BYTES {
        return Err(format!(
            "its footer puts {length} bytes of index at {position}, which does not fit its {size} bytes"
        ));
    }
    Ok((position, length))
}

fn streams(index: &[u8]) -> BTreeSet<u64> {
    index
        .chunks_exact(ENTRY as usize)
        .filter_map(|entry| entry.first_chunk::<8>())
        .map(|id| u64::from_be_bytes(*id))
        .collect()
}

impl Store {
    /// Returns the streams that an object contains, using two range reads.
    ///
    /// # Errors
    /// Fails if a storage request fails.
    pub async fn contents(&self, id: u64) -> Result<Contents, StorageError> {
        let Some((tail, size)) = self.tail(id, FOOTER).await? else {
            return Ok(Contents::Absent);
        };
        let (position, length) = match index(&tail, size) {
            Ok(found) => found,
            Err(reason) => return Ok(Contents::Unreadable(reason)),
        };
        let length = u32::try_from(length).unwrap_or(u32::MAX);
        Ok(match self.read(id, position, length).await? {
            None => Contents::Absent,
            Some(bytes) if bytes.len() as u64 == u64::from(length) => {
                Contents::Streams(streams(&bytes))
            }
            Some(_) => {
                Contents::Unreadable("the object changed while it was being read".to_owned())
            }
        })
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
        let many: Vec<_> = many.into_iter().map(|(id, it)| (id, it.unwrap())).collect();
        let only = Contents::Streams([4].into());
        assert_eq!(many, [(8, Contents::Absent), (2, only)]);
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
