//! The ground truth, independent of any node's view. Applies the log in commit order to the
//! oracle state machine and checks invariants against it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use aedile_log::View;
use aedile_tests_oracle::{Action, Command, Dialect, Machine, Operation, decode_entries};

use crate::bucket::Bucket;
use crate::clock::{EPOCH_MS, YEAR_MS};
use crate::picomq::Content;
use crate::plan::Plan;
use crate::protections::{Protections, SESSIONS};
use crate::world::{Nanos, World, nanos};

/// How far apart the rows of two concurrent decisions can land without faults.
const RACE: Duration = Duration::from_millis(20);

/// The committed log and a ledger of the store's contents.
#[derive(Default)]
pub(crate) struct Truth {
    /// All committed rows, including truncated ones. Row `n` is at position `n - 1`.
    rows: Vec<Arc<[u8]>>,
    machine: Machine,
    /// The rows written by Aedile nodes. Each must be unique.
    sent: BTreeSet<Arc<[u8]>>,
    /// An earlier index and the state at that index, used to check snapshots.
    below: (usize, Machine),
    /// Which parts each composite links, as it was uploaded.
    pub(crate) composites: BTreeMap<u64, Vec<u64>>,
    /// Which offsets each object has, as it was uploaded.
    pub(crate) ranges: BTreeMap<u64, Vec<(u64, Range<u64>)>>,
    /// Uploads of new records that have not been committed.
    pub(crate) unconfirmed: BTreeSet<u64>,
    pub(crate) protections: Protections,
    /// The log as it was before each failover that lost commits.
    past: Vec<Vec<Arc<[u8]>>>,
    /// Objects that a failover may have revived. They are allowed to be missing from the
    /// store.
    excused: BTreeSet<u64>,
    /// Objects whose marks an operator gives up, leaving their bytes.
    pub(crate) given_up: BTreeSet<u64>,
    /// Objects deleted by a PicoMQ node.
    undone: BTreeSet<u64>,
    /// Whether the cluster is in the idle phase, where every Aedile row must change the
    /// state.
    pub(crate) idle: bool,
    /// The index of the last row that changed the state.
    changed: u64,
    /// When an Aedile node last changed it.
    changed_by_us: Nanos,
    /// The first invariant violation.
    pub(crate) failure: Option<String>,
}

impl World {
    /// Checks and applies newly committed rows. They are `ours` if an Aedile node wrote them.
    pub(crate) fn landed(&mut self, first: u64, rows: &[Arc<[u8]>], ours: bool) {
        let truth = &mut self.truth;
        let events = truth.landed(first, rows, &self.bucket, ours, self.now);
        truth.protections.update(&truth.machine, self.now);
        truth.follow_composites(self.now);
        truth.unconfirmed.retain(|id| !truth.machine.is_live(*id));
        self.note_protections();
        events.into_iter().for_each(|event| self.fired(event));
    }
}

impl Truth {
    pub(crate) fn new(plan: &Plan) -> Self {
        let machine = Machine::new(match plan.dialect {
            aedile_state::Dialect::Base => Dialect::Base,
            aedile_state::Dialect::Kafka => Dialect::Kafka,
            aedile_state::Dialect::Proposer => Dialect::Proposer,
            aedile_state::Dialect::Retention => Dialect::Retention,
            other @ aedile_state::Dialect::Auth => {
                panic!("the oracle does not know the dialect {other}")
            }
        });
        let mut truth = Self {
            below: (0, machine.clone()),
            machine,
            ..Self::default()
        };
        truth.protections.min_age = plan.min_age;
        truth
    }

    /// Records an upload. After a failover, the same id can be allocated again.
    pub(crate) fn uploaded(&mut self, id: u64, content: Content) {
        self.ranges.insert(id, content.ranges());
        self.note_if_ahead(id);
        if content.links.is_empty() {
            self.composites.remove(&id)
        } else {
            self.composites.insert(id, content.links)
        };
    }

    /// All committed rows, oldest first.
    pub(crate) fn rows(&self) -> &[Arc<[u8]>] {
        &self.rows
    }

    /// Records an invariant violation, unless one is already recorded.
    pub(crate) fn fail(&mut self, what: impl FnOnce() -> String) {
        if self.failure.is_none() {
            self.failure = Some(what());
        }
    }

    /// Index of the last row.
    pub(crate) fn index(&self) -> u64 {
        self.rows.len() as u64
    }

    /// The state after the last row.
    pub(crate) fn state(&self) -> &Machine {
        &self.machine
    }

    /// Checks and applies rows, and returns the notable events in them.
    fn landed(
        &mut self,
        first: u64,
        rows: &[Arc<[u8]>],
        bucket: &Bucket,
        ours: bool,
        now: Nanos,
    ) -> Vec<&'static str> {
        let mut events = Vec::new();
        for (row, index) in rows.iter().zip(first..) {
            if index != self.index() + 1 {
                let last = self.index();
                self.fail(|| format!("row {index} was committed behind row {last}"));
                break;
            }
            if ours && !self.sent.insert(row.clone()) {
                self.fail(|| format!("row {index} stands in the log twice"));
            }
            self.judge(index, row, bucket, ours);
            if ours {
                events.extend(self.judge_ours(index, row, now));
            }
            let before = self.idle.then(|| self.machine.clone());
            // `judge` has already reported any decoding error.
            let _ = self.machine.apply_row(row);
            let idle = before.is_some_and(|before| before == self.machine);
            // Two plugins or terms may see the same reservation or hold expire.
            let raced = self.changed + 1 == index || now < self.changed_by_us + nanos(RACE);
            if ours && idle && !raced {
                let entries = decode_entries(self.machine.dialect(), row);
                self.fail(|| {
                    format!("row {index} changes nothing in an idle cluster: {entries:?}")
                });
            }
            if !idle {
                self.changed = index;
                self.changed_by_us = if ours { now } else { self.changed_by_us };
            }
            self.rows.push(row.clone());
        }
        events
    }

    /// Checks that an Aedile node sends only the commands that it may.
    fn judge_ours(&mut self, index: u64, row: &[u8], now: Nanos) -> Vec<&'static str> {
        let mut events = Vec::new();
        for entry in decode_entries(self.machine.dialect(), row).unwrap_or_default() {
            let Action::Common(command) = &entry.action else {
                self.fail(|| format!("row {index} acts as a PicoMQ node: {entry:?}"));
                continue;
            };
            // After lost commits, a node can act on a stream whose id has been issued again.
            if let Some(why) = self.forbids(command, now).filter(|_| self.past.is_empty()) {
                self.fail(|| format!("row {index} {why}"));
            }
            let fenced = entry
                .sender
                .is_some_and(|(node, _)| !self.machine.is_live_node(node));
            events.extend(fenced.then_some("a command's sender had been fenced"));
            events.extend(match command {
                Command::TrimStream { .. } => Some("retention trimmed a stream"),
                Command::CompactStreamObject { .. } => Some("a trimmed object was destroyed"),
                Command::DeleteKv { key } if key.starts_with(SESSIONS) => Some("a key expired"),
                _ => None,
            });
        }
        events
    }

    /// Checks that objects are deleted before their marks are cleaned or they are counted
    /// as reclaimed, and that Aedile nodes write only Aedile's keys.
    fn judge(&mut self, index: u64, row: &[u8], bucket: &Bucket, ours: bool) {
        let Ok(entries) = decode_entries(self.machine.dialect(), row) else {
            self.fail(|| format!("row {index} cannot be read"));
            return;
        };
        for entry in &entries {
            let Action::Common(command) = &entry.action else {
                continue;
            };
            let object_ids = match command {
                Command::CleanDestroyedObjects { object_ids } => object_ids,
                Command::ExpirePreparedObjects { now_ms } if *now_ms >= EPOCH_MS + YEAR_MS => {
                    self.fail(|| {
                        format!("row {index} expires reservations by a clock that jumped")
                    });
                    continue;
                }
                Command::PutKv { key, value } if key.starts_with("aedile/reclaimed/") => {
                    let total = serde_json::from_slice::<aedile_control::Reclaimed>(value);
                    if !total.is_ok_and(|total| total.objects <= bucket.deleted) {
                        self.fail(|| format!("row {index} counts more deletes than were made"));
                    }
                    continue;
                }
                Command::DeleteKv { key } if key.starts_with(SESSIONS) => continue,
                Command::PutKv { key, .. }
                | Command::PutKvIfAbsent { key, .. }
                | Command::DeleteKv { key }
                    if ours && !key.starts_with("aedile/") =>
                {
                    self.fail(|| format!("row {index} writes the key {key:?} of others"));
                    continue;
                }
                _ => continue,
            };
            for id in object_ids
                .iter()
                .filter(|id| !self.given_up.contains(id))
                .collect::<Vec<_>>()
            {
                let goes = matches!(
                    self.machine.mark(*id),
                    Some(Operation::Delete | Operation::DeepDelete)
                );
                if goes && bucket.has(*id) {
                    self.fail(|| {
                        format!(
                            "bytes before catalog: row {index} cleans object {}, whose bytes are \
                             there",
                            id
                        )
                    });
                }
                if ours && let Some(part) = self.left_behind(*id, bucket) {
                    self.fail(|| {
                        format!("row {index} cleans object {id}, whose part {part} stays for ever")
                    });
                }
            }
        }
    }

    /// Finds a leaked part of a deep-deleted composite: one that is still in the store
    /// although nothing else refers to it.
    fn left_behind(&self, composite: u64, bucket: &Bucket) -> Option<u64> {
        // Leftover parts are expected after a failover or a delete by PicoMQ's cleaner.
        let reported = self.past.is_empty() && !self.undone.contains(&composite);
        if !reported || self.machine.mark(composite) != Some(Operation::DeepDelete) {
            return None;
        }
        let known = |id: u64| {
            self.machine.is_live(id)
                || self.machine.is_reserved(id)
                || self
                    .machine
                    .mark(id)
                    .is_some_and(|mark| mark != Operation::KeepData)
        };
        let others = || self.composites.iter().filter(|(id, _)| **id != composite);
        let links = |part: u64| others().any(|(id, parts)| known(*id) && parts.contains(&part));
        let parts = self.composites.get(&composite)?;
        let left = |part: &u64| bucket.has(*part) && !known(*part) && !links(*part);
        parts.iter().copied().find(left)
    }

    /// Records that PicoMQ's cleaner deleted an object without deleting its parts.
    pub(crate) fn undone(&mut self, id: u64) {
        self.undone.insert(id);
    }

    /// Checks that an object being removed from the store is safe to delete.
    pub(crate) fn deleted(&mut self, id: u64) {
        if self.excused.contains(&id) {
            return;
        }
        let why = if self.machine.is_live(id) {
            "is live".to_owned()
        } else if self.machine.is_reserved(id) {
            "is reserved for an upload".to_owned()
        } else if let Some((composite, _)) = self
            .composites
            .iter()
            .find(|(composite, parts)| parts.contains(&id) && self.machine.is_live(**composite))
        {
            format!("is part of the live composite {composite}")
        } else {
            return;
        };
        self.fail(|| format!("live data was deleted: object {id} {why}"));
    }

    /// Checks a newly stored snapshot against the log's state at its index.
    pub(crate) fn snapshot(&mut self, index: u64, payload: &[u8]) {
        let Ok(up_to) = usize::try_from(index) else {
            return;
        };
        if up_to > self.rows.len() {
            self.fail(|| format!("a snapshot covers row {index}, which was never committed"));
            return;
        }
        let (from, machine) = &mut self.below;
        for row in self.rows.get(*from..up_to).unwrap_or_default() {
            // `judge` has already reported any decoding error.
            let _ = machine.apply_row(row);
        }
        *from = up_to.max(*from);
        if *from == up_to && machine.snapshot() != payload {
            self.fail(|| format!("the snapshot of index {index} is not the log's state there"));
        }
    }

    /// Rolls back to index `last` after a failover lost the later rows.
    pub(crate) fn forgotten(&mut self, last: u64, bucket: &Bucket) {
        let before = self.machine.live_objects();
        self.past.push(self.rows.clone());
        self.rows
            .truncate(usize::try_from(last).unwrap_or(usize::MAX));
        let mut machine = Machine::new(self.machine.dialect());
        self.below = (0, machine.clone());
        for row in &self.rows {
            // `judge` has already reported any decoding error.
            let _ = machine.apply_row(row);
        }
        self.sent.clear();
        self.machine = machine;
        // Objects whose mark or commit was lost have reverted to their earlier state.
        for id in self.machine.live_objects() {
            if !bucket.has(id) || !before.contains(&id) {
                self.excused.insert(id);
            }
        }
        let marked: Vec<u64> = bucket.ids().filter(|id| !before.contains(id)).collect();
        self.excused.extend(marked);
    }

    /// Checks that a node's view matches the log's state. A state from before a failover is
    /// also accepted, because the node may not have polled since.
    pub(crate) fn compare(&mut self, node: &str, view: &View) {
        if self.differs(view) && !self.is_past(view) {
            self.fail(|| format!("{node} has another state at index {}", view.index));
        }
    }

    /// Whether a view is at the last index but differs from the log's state.
    pub(crate) fn differs(&self, view: &View) -> bool {
        // A node cannot know the dialect of an empty log.
        let comparable = view.index == self.index() && view.index > 0;
        comparable && !fits(view, &self.machine)
    }

    fn is_past(&self, view: &View) -> bool {
        let up_to = usize::try_from(view.index).unwrap_or(usize::MAX);
        self.past
            .iter()
            .filter_map(|rows| rows.get(..up_to))
            .any(|rows| {
                let mut machine = Machine::new(self.machine.dialect());
                for row in rows {
                    // `judge` has already reported any decoding error.
                    let _ = machine.apply_row(row);
                }
                fits(view, &machine)
            })
    }

    /// Returns the objects waiting to be cleaned. Excludes possible parts of a live
    /// composite that is missing from the store after a failover: those must be retained,
    /// as must any composite that links them.
    pub(crate) fn waiting(&self, bucket: &Bucket) -> Vec<u64> {
        let live = self.machine.live_objects().into_iter();
        let lost = |id: &u64| self.composites.contains_key(id) && !bucket.has(*id);
        let kept = live
            .filter(lost)
            .filter(|id| self.excused.contains(id))
            .max();
        let marks = self.machine.destroyed().into_iter().map(|(id, _)| id);
        let parts = |id: &u64| self.composites.get(id).into_iter().flatten();
        marks
            .filter(|id| Some(*id) > kept && parts(id).all(|part| Some(*part) > kept))
            .collect()
    }

    /// Returns the live objects that are unexpectedly missing from the store.
    pub(crate) fn missing(&self, bucket: &Bucket) -> Vec<u64> {
        let live = self.machine.live_objects().into_iter();
        live.filter(|id| !bucket.has(*id) && !self.excused.contains(id))
            .collect()
    }
}

/// Whether the view has this state under one of the dialects that it still considers.
fn fits(view: &View, machine: &Machine) -> bool {
    !view.state.matching_dialects(&machine.snapshot()).is_empty()
}
