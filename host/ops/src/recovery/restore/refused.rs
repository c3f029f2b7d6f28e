//! Finds the records that a node logged after another had taken over its streams.
//!
//! From PicoMQ 0.1.2 on, a stalled node stores a log object before it learns of the takeover. It then
//! refuses those records, and the next owner issues their offsets again in a higher stream epoch.
//! This module does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use aedile_clock::{Mutant, mutant};
use aedile_state::{State, StreamId, StreamState};

use super::wal::{Record, Recoverability};

/// The offset at which a history has ended a record's stream epoch, if that is before the record's end.
pub(super) fn earlier_end(state: &State, record: &Record) -> Option<u64> {
    let entry = &record.block.entry;
    let row = state.stream(StreamId(entry.stream))?;
    if record.recoverability == Recoverability::Uploaded || !state.dialect().has_senders() {
        return None;
    }
    let node = record.process.node;
    let is_fenced = state
        .node_details(node)
        .is_some_and(|details| details.fenced);
    let has_ended = state.node(node).is_some_and(|registered| {
        registered.epoch > record.process.epoch
            || (registered.epoch == record.process.epoch && is_fenced)
    });
    let is_closed = has_ended && row.epoch == record.epoch && row.state == StreamState::Closed;
    let next = state
        .stream_epochs(row.id)
        .find(|&(epoch, _)| epoch > record.epoch);
    let end = next
        .map(|(_, start)| start)
        .or(is_closed.then_some(row.end_offset));
    end.filter(|&end| end < entry.offsets.end)
}

/// Removes the refused ones from a stream's records, and returns them. `uploaded` is the epoch and
/// the first offset of its last batch in an object that `latest` does not know.
pub(super) fn extract(
    records: &mut Vec<Record>,
    latest: &State,
    uploaded: Option<(i64, u64)>,
) -> Vec<Record> {
    let mut starts = BTreeMap::from_iter(uploaded);
    for record in &*records {
        let start = record.block.entry.offsets.start;
        let first = starts.entry(record.epoch).or_insert(start);
        *first = start.min(*first);
    }
    // Otherwise the database has lost a commit, and the records were acknowledged.
    let continues_epoch =
        |record: &&Record| earlier_end(latest, record) == Some(record.block.entry.offsets.start);
    let ended = BTreeSet::from_iter(
        records
            .iter()
            .filter(continues_epoch)
            .map(|record| record.epoch),
    );
    let is_refused = |record: &mut Record| {
        let mut later = starts.range(record.epoch.saturating_add(1)..);
        let is_reissued = record.recoverability != Recoverability::Uploaded
            && later.any(|(_, &start)| start < record.block.entry.offsets.end);
        let is_late = ended.contains(&record.epoch) && earlier_end(latest, record).is_some();
        (is_reissued || is_late) && !mutant(Mutant::RestoresRefusedRecords)
    };
    records.extract_if(.., is_refused).collect()
}
