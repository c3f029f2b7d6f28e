//! The most recently applied rows. PicoMQ removes rows from the database at each snapshot, so a
//! backup takes them from here.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The memory for rows, in bytes.
const CAPACITY: usize = 16 << 20;
/// What a row costs beyond its payload.
const OVERHEAD: usize = 48;

/// Consecutive rows of one history. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Journal(Arc<Mutex<Rows>>);

#[derive(Debug, Default)]
struct Rows {
    /// The index after the last row.
    next: u64,
    payloads: VecDeque<Arc<[u8]>>,
    bytes: usize,
}

impl Journal {
    fn lock(&self) -> MutexGuard<'_, Rows> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a row. Earlier rows are dropped unless it follows them directly.
    pub(crate) fn push(&self, index: u64, payload: &[u8]) {
        let mut rows = self.lock();
        if rows.next != index {
            *rows = Rows::default();
        }
        rows.next = index + 1;
        rows.bytes += payload.len() + OVERHEAD;
        rows.payloads.push_back(payload.into());
        while rows.bytes > CAPACITY
            && let Some(oldest) = rows.payloads.pop_front()
        {
            rows.bytes -= oldest.len() + OVERHEAD;
        }
    }

    pub(crate) fn clear(&self) {
        *self.lock() = Rows::default();
    }

    /// Takes over the rows of `other`, and returns its own.
    pub(crate) fn replace_with(&self, other: &Self) -> Vec<Arc<[u8]>> {
        let rows = std::mem::take(&mut *other.lock());
        std::mem::replace(&mut *self.lock(), rows).payloads.into()
    }

    /// The rows from `first` to `last` inclusive, if all of them are here.
    pub(crate) fn get(&self, first: u64, last: u64) -> Option<Vec<Arc<[u8]>>> {
        let rows = self.lock();
        let oldest = rows.next - rows.payloads.len() as u64;
        let position = |index: u64| usize::try_from(index.checked_sub(oldest)?).ok();
        let first = position(first)?;
        let last = position(last)?;
        let complete = first <= last && last < rows.payloads.len();
        complete.then(|| rows.payloads.range(first..=last).cloned().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_consecutive_rows_are_returned() {
        let journal = Journal::default();
        assert_eq!(journal.get(0, 0), None);
        (5..=7).for_each(|index| journal.push(index, &[index as u8]));
        assert_eq!(journal.get(6, 7), Some(vec![[6].into(), [7].into()]));
        assert_eq!((journal.get(4, 7), journal.get(5, 8)), (None, None));
        journal.push(9, b"after a gap");
        assert!(journal.get(7, 9).is_none() && journal.get(9, 9).is_some());
    }

    #[test]
    fn oldest_rows_make_room() {
        let journal = Journal::default();
        (1..=3).for_each(|index| journal.push(index, &vec![0; CAPACITY / 3]));
        assert!(journal.get(1, 3).is_none() && journal.get(2, 3).is_some());
    }
}
