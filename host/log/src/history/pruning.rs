//! Decides when a name's surplus rows are deleted.

use std::collections::{BTreeMap, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher};

use crate::RunRecord;

/// A name is pruned once in this many of its rows.
const INTERVAL: u64 = 64;

/// How many names a process prunes at their first row.
const PRUNED_AT_ONCE: usize = 16;

/// The names that this process has written.
#[derive(Debug, Default)]
pub(super) struct Pruning {
    /// How many more rows each name gets before the one that makes it due.
    countdowns: BTreeMap<String, u64>,
    pub(super) due: VecDeque<String>,
}

impl Pruning {
    /// Counts a row that was added.
    pub(super) fn count(&mut self, record: &RunRecord) {
        let known = self.countdowns.len();
        let countdown = self.countdowns.entry(record.plugin.clone());
        let countdown = countdown.or_insert_with(|| first_countdown(known, record));
        if *countdown == 0 && !self.due.contains(&record.plugin) {
            self.due.push_back(record.plugin.clone());
        }
        *countdown = countdown.checked_sub(1).unwrap_or(INTERVAL - 1);
    }
}

/// A process does not know what its predecessors have left. A full interval would never end in
/// short-lived processes, and none would make a new leader prune every job at once. Starting at an
/// arbitrary point gives each row the same chance, however long the process lives.
fn first_countdown(known_names: usize, record: &RunRecord) -> u64 {
    if known_names < PRUNED_AT_ONCE {
        return 0;
    }
    let mut hasher = DefaultHasher::new();
    (&record.plugin, record.epoch, record.ended.0).hash(&mut hasher);
    hasher.finish() % INTERVAL
}
