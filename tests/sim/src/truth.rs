//! What is true, whatever any node believes: the log in the order of its commits,
//! applied by a second state machine, and what must hold of it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aedile_log::View;
use aedile_tests_oracle::{Command, Machine, Operation, decode_row};

use crate::bucket::Bucket;
use crate::clock::{EPOCH_MS, YEAR_MS};

/// The log as it was committed, and a ledger of what lies in the store.
#[derive(Default)]
pub(crate) struct Truth {
    /// Row `n` at place `n - 1`; also those that were truncated since.
    rows: Vec<Arc<[u8]>>,
    machine: Machine,
    /// Rows of ours: each is like no other.
    sent: BTreeSet<Arc<[u8]>>,
    /// The state at an index below, to check snapshots with.
    below: (usize, Machine),
    /// Which parts each composite links, as it was uploaded.
    pub(crate) composites: BTreeMap<u64, Vec<u64>>,
    /// The log as it was each time before the database forgot its end.
    past: Vec<Vec<Arc<[u8]>>>,
    /// Objects that a database forgot to be dead: their bytes may be gone.
    excused: BTreeSet<u64>,
    /// Objects whose bytes a PicoMQ node took.
    undone: BTreeSet<u64>,
    /// There is nothing to do: a row of ours has to change something.
    pub(crate) idle: bool,
    /// The last row that changed something.
    changed: u64,
    /// The first thing that must not be.
    pub(crate) failure: Option<String>,
}

impl Truth {
    /// Say that something is as it must not be.
    pub(crate) fn fail(&mut self, what: impl FnOnce() -> String) {
        if self.failure.is_none() {
            self.failure = Some(what());
        }
    }

    /// Index of the last row.
    pub(crate) fn index(&self) -> u64 {
        self.rows.len() as u64
    }

    /// The state after it.
    pub(crate) fn state(&self) -> &Machine {
        &self.machine
    }

    /// Rows were committed.
    pub(crate) fn landed(&mut self, first: u64, rows: &[Arc<[u8]>], bucket: &Bucket, ours: bool) {
        for (row, index) in rows.iter().zip(first..) {
            if index != self.index() + 1 {
                let last = self.index();
                self.fail(|| format!("row {index} was committed behind row {last}"));
                return;
            }
            if ours && !self.sent.insert(row.clone()) {
                self.fail(|| format!("row {index} stands in the log twice"));
            }
            self.judge(index, row, bucket, ours);
            let before = self.idle.then(|| self.machine.clone());
            // It was decoded before.
            let _ = self.machine.apply_row(row);
            let idle = before.is_some_and(|before| before == self.machine);
            // Two plugins may see the same reservation lapse.
            if ours && idle && self.changed + 1 != index {
                self.fail(|| format!("row {index} changes nothing, and there was nothing to do"));
            }
            if !idle {
                self.changed = index;
            }
            self.rows.push(row.clone());
        }
    }

    /// Bytes before catalog; and nodes of ours write no keys but Aedile's.
    fn judge(&mut self, index: u64, row: &[u8], bucket: &Bucket, ours: bool) {
        let Ok(commands) = decode_row(row) else {
            self.fail(|| format!("row {index} cannot be read"));
            return;
        };
        for command in &commands {
            let object_ids = match command {
                Command::CleanDestroyedObjects { object_ids } => object_ids,
                Command::ExpirePreparedObjects { now_ms } if *now_ms >= EPOCH_MS + YEAR_MS => {
                    self.fail(|| {
                        format!("row {index} expires reservations by a clock that jumped")
                    });
                    continue;
                }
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
            for id in object_ids {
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

    /// A part of a composite that has to go with all that only it needs, and whose
    /// bytes are there although nothing else knows of it.
    fn left_behind(&self, composite: u64, bucket: &Bucket) -> Option<u64> {
        // What a failover brought back, or PicoMQ's cleaner took, leaves parts.
        let told = self.past.is_empty() && !self.undone.contains(&composite);
        if !told || self.machine.mark(composite) != Some(Operation::DeepDelete) {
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

    /// PicoMQ's cleaner took an object, and leaves its parts.
    pub(crate) fn undone(&mut self, id: u64) {
        self.undone.insert(id);
    }

    /// The bytes of an object go now.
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

    /// A snapshot was stored.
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
            // It was decoded before.
            let _ = machine.apply_row(row);
        }
        *from = up_to.max(*from);
        if *from == up_to && machine.snapshot() != payload {
            self.fail(|| format!("the snapshot of index {index} is not the log's state there"));
        }
    }

    /// The database forgot what came after this index.
    pub(crate) fn forgotten(&mut self, last: u64, bucket: &Bucket) {
        let before = self.machine.live_objects();
        self.past.push(self.rows.clone());
        self.rows
            .truncate(usize::try_from(last).unwrap_or(usize::MAX));
        let mut machine = Machine::default();
        for row in &self.rows {
            // It was decoded before.
            let _ = machine.apply_row(row);
        }
        self.sent.clear();
        self.machine = machine;
        self.below = Default::default();
        // What was marked, or not yet committed, is as it was before.
        for id in self.machine.live_objects() {
            if !bucket.has(id) || !before.contains(&id) {
                self.excused.insert(id);
            }
        }
        let marked: Vec<u64> = bucket.ids().filter(|id| !before.contains(id)).collect();
        self.excused.extend(marked);
    }

    /// A node's view has to be the log's state; or what it was before the database
    /// forgot some of it, until the node looks.
    pub(crate) fn compare(&mut self, node: &str, view: &View) {
        if self.differs(view) && !self.is_past(view) {
            self.fail(|| format!("{node} has another state at index {}", view.index));
        }
    }

    /// Whether a view is of the last index, and not the log's state there.
    pub(crate) fn differs(&self, view: &View) -> bool {
        view.index == self.index() && view.state.encode_snapshot() != self.machine.snapshot()
    }

    fn is_past(&self, view: &View) -> bool {
        let snapshot = view.state.encode_snapshot();
        let up_to = usize::try_from(view.index).unwrap_or(usize::MAX);
        self.past
            .iter()
            .filter_map(|rows| rows.get(..up_to))
            .any(|rows| {
                let mut machine = Machine::default();
                for row in rows {
                    // It was decoded before.
                    let _ = machine.apply_row(row);
                }
                machine.snapshot() == snapshot
            })
    }

    /// Objects that wait to be cleaned, less those that may be parts of a live composite
    /// whose bytes a failover lost: they have to stay, and so does what links them.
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

    /// Live objects without bytes.
    pub(crate) fn missing(&self, bucket: &Bucket) -> Vec<u64> {
        let live = self.machine.live_objects().into_iter();
        live.filter(|id| !bucket.has(*id) && !self.excused.contains(id))
            .collect()
    }
}
