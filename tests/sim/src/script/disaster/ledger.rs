//! The records that clients have had acknowledged, and what a restore owes them.

use std::collections::BTreeMap;

use aedile_ops::recovery::RestoreReport;
use aedile_state::{Registry, Stream, StreamId};
use aedile_tests_support::records::Batch;

use super::nodes::Picomq;

/// Ends the payload of a batch that was logged after a takeover.
pub(super) const REFUSED: &[u8] = b"refused";

/// One stream as its clients know it.
#[derive(Clone, Debug, Default)]
pub(super) struct Entry {
    /// Begins each of its payloads. Unlike its id, no stream of any other history has it.
    pub(super) tag: u64,
    pub(super) batches: Vec<Batch>,
    pub(super) start: u64,
    pub(super) end: u64,
    pub(super) is_deleted: bool,
    /// Its name at the last backup that reported success.
    pub(super) archived_name: Option<String>,
}

pub(super) type Ledger = BTreeMap<StreamId, Entry>;

/// What a disaster has put beyond any restore's reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Loss {
    Nothing,
    /// Some objects. Their offsets must be reported as gaps.
    Objects,
    /// The write-ahead log, so that nothing shows where the streams ended.
    Log,
}

fn is_filler(batch: &Batch) -> bool {
    batch.payload.windows(11).any(|part| part == b"aedile-lost")
}

/// Checks the restarted cluster against the ledger, and returns the ledger from now on.
pub(super) fn check(
    ledger: &Ledger,
    picomq: &mut Picomq,
    report: &RestoreReport,
    loss: Loss,
) -> Ledger {
    let state = picomq.state();
    let registry = Registry::of(&state);
    let has_warned = report
        .warnings
        .iter()
        .any(|warning| warning.contains("records may be lost"));
    let may_lack_tail = loss == Loss::Log && has_warned;
    // A fork whose signs are all gone passes for a restart.
    let is_undecidable = may_lack_tail && report.fork.is_none();
    let read = |row: Stream| (row.id, (row, picomq.read(row)));
    let found = BTreeMap::from_iter(state.streams_after(None).map(read));
    let mut next = Ledger::new();
    for (&id, entry) in ledger.iter().filter(|(_, entry)| !entry.is_deleted) {
        let Some((row, batches)) = found.get(&id) else {
            let is_trimmed = entry.start == entry.end;
            assert!(
                entry.archived_name.is_none() && (may_lack_tail || is_trimmed),
                "stream {id} is gone"
            );
            continue;
        };
        if let Some(name) = &entry.archived_name {
            assert_eq!(
                registry.name(id),
                Some(name.as_str()),
                "the name of stream {id}"
            );
        }
        let is_own =
            |batch: &Batch| is_filler(batch) || batch.payload.starts_with(&entry.tag.to_be_bytes());
        if !batches.iter().all(is_own) {
            assert!(is_undecidable, "stream {id} has another's records");
            continue;
        }
        let reported = report
            .streams
            .iter()
            .find(|restored| restored.id == id.0)
            .expect("a reported stream");
        assert_eq!(
            reported.readable,
            (row.start_offset..row.end_offset).into(),
            "stream {id}"
        );
        // Nothing is left of records that were appended, trimmed and deleted between two backups.
        assert!(
            row.end_offset >= entry.end || may_lack_tail || entry.start == entry.end,
            "stream {id} reissues offsets"
        );
        for lost in entry
            .batches
            .iter()
            .filter(|batch| batch.offsets.start >= entry.start && !batches.contains(batch))
        {
            let is_gap = reported
                .gaps
                .iter()
                .any(|gap| gap.start <= lost.offsets.start && lost.offsets.end <= gap.end);
            // Without the next owner's log, nothing shows that a stalled node refused its records.
            let mut refused = batches
                .iter()
                .filter(|batch| batch.payload.ends_with(REFUSED));
            let is_tail = lost.offsets.start >= row.end_offset
                || refused.any(|other| other.offsets.start <= lost.offsets.start);
            assert!(
                loss > Loss::Nothing && is_gap || may_lack_tail && is_tail || is_undecidable,
                "stream {id} has lost {:?}",
                lost.offsets
            );
        }
        let batches = batches
            .iter()
            .filter(|batch| !is_filler(batch))
            .cloned()
            .collect();
        next.insert(
            id,
            Entry {
                batches,
                start: row.start_offset,
                end: row.end_offset,
                ..entry.clone()
            },
        );
    }
    next
}
