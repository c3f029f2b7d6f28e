//! The keys of a restored state: decisions, producers and names. This module does no I/O.

use aedile_control::{carried_decisions, suspend_runs};
use aedile_state::{NameRecord, Registry, Repair, State, StreamId};
use aedile_storage::payload::{envelope_timestamp, is_kafka_batch};

use super::changes::ProducerReset;
use super::evidence::Evidence;
use super::report::RestoredStream;
use crate::recovery::names;

/// Where PicoMQ keeps its producers from 0.1.2 on. It derives their sequences from the records.
const PRODUCER_PREFIXES: [&str; 3] = ["producer/", "producers/", "stream_seq/"];

/// Gives the restored state the operators' decisions in the newest state of its history.
pub(super) fn carry_decisions(repair: &mut Repair, newest: &State) {
    for (key, value) in carried_decisions(repair.state(), newest) {
        repair.set_key(&key, value.as_deref());
    }
}

/// Suspends the unfinished requests, and returns their ids.
pub(super) fn suspend_requests(repair: &mut Repair) -> Vec<String> {
    let mut ids = Vec::new();
    for (id, keys) in suspend_runs(repair.state()) {
        keys.iter()
            .for_each(|(key, value)| repair.set_key(key, Some(value)));
        ids.push(id);
    }
    ids
}

/// Gives the restored state the producers of a later one, whose records it keeps.
pub(super) fn carry_producers(repair: &mut Repair, base: &State, later: &State) {
    for (key, value) in PRODUCER_PREFIXES
        .iter()
        .flat_map(|prefix| later.kv_scan(prefix, None))
    {
        repair.set_key(key, Some(value));
    }
    let parse = |record| NameRecord::parse(base.dialect(), record);
    for (name, old) in base.kv_scan("/", None) {
        let is_same_stream = |new: &&[u8]| names::stream_of(new) == names::stream_of(old);
        let new = later.kv_get(name).filter(is_same_stream);
        if let Some((old, new)) = parse(old).zip(new.and_then(parse)) {
            repair.set_key(name, Some(&old.with_producers_of(&new)));
        }
    }
}

/// What is known of the producers of a stream, if it has records beyond its end in `source`. The
/// records name no HTTP producer, so their state cannot be rebuilt from them.
pub(super) fn producer_reset(
    stream: &RestoredStream,
    source: &State,
    restored: &State,
) -> Option<ProducerReset> {
    let name = stream
        .name
        .as_deref()
        .filter(|name| name.starts_with('/'))?;
    let known_end = source
        .stream(StreamId(stream.id))
        .map_or(0, |row| row.end_offset);
    let record = restored
        .kv_get(name)
        .and_then(|value| NameRecord::parse(restored.dialect(), value));
    let producers = record.iter().flat_map(|record| &record.producers);
    (stream.readable.end > known_end).then(|| ProducerReset {
        stream: stream.id,
        name: stream.name.clone(),
        producers: producers.map(|&id| id.to_owned()).collect(),
    })
}

/// Restores the names that a later state has given to restored streams.
pub(super) fn carry_names(repair: &mut Repair, base: &State, later: &State) {
    let base_names = Registry::of(base);
    for (id, name) in Registry::of(later).iter() {
        let state = repair.state();
        let is_unnamed = state.stream(id).is_some() && base_names.name(id).is_none();
        let key = if name.starts_with('_') {
            format!("/{name}")
        } else {
            name.to_owned()
        };
        if is_unnamed && !Registry::contains(state, name) && base.kv_get(&key).is_none() {
            for (key, value) in names::records_of(later, &key) {
                repair.set_key(&key, Some(&value));
            }
        }
    }
}

/// Whether a stream without a name has records that were written under a lost one.
pub(super) fn has_lost_name(evidence: &Evidence, stream: &RestoredStream) -> bool {
    let Some(row) = evidence.origin.base.stream(StreamId(stream.id)) else {
        return true;
    };
    // These versions name a stream before they open it. So its topic was deleted, and its owner has
    // yet to destroy it.
    let is_deleted = evidence.origin.base.dialect().has_senders() && row.epoch >= 0;
    row.end_offset == 0 && stream.readable.end > 0 && !is_deleted
}

/// Whether a stream's records are Kafka batches, going by its last object or else by any stream's.
pub(super) fn has_kafka_batches(evidence: &Evidence, id: StreamId) -> Option<bool> {
    let batches = &evidence.differences.last_batches;
    let (_, batch) = batches.get(&id).or_else(|| batches.values().next_back())?;
    Some(is_kafka_batch(&batch.payload, batch.offsets.start))
}

/// Whether a stream's last object has the envelopes of PicoMQ 0.1.0, which shares its dialect with 0.1.1.
pub(super) fn has_envelopes(evidence: &Evidence, id: StreamId) -> bool {
    let last = evidence.differences.last_batches.get(&id);
    !evidence.origin.base.dialect().has_senders()
        && last.is_some_and(|(_, batch)| {
            envelope_timestamp(&batch.payload, batch.offsets.end - batch.offsets.start).is_some()
        })
}
