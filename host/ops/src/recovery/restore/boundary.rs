//! Decides which history a write to the store belongs to. This module does no I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use aedile_backup::archive::{Abandoned, Excluded, Lineage, RecordPosition, RestoreRecord};
use aedile_state::{NodeId, ObjectId, State};

use super::fork::Fork;
use super::wal::Process;

/// Something that PicoMQ has stored. Times are Unix milliseconds by the store's clock.
#[derive(Clone, Copy, Debug)]
pub(super) enum Write {
    /// The current version of a data object that the base does not use.
    Object { id: ObjectId, written: i64 },
    /// The same for a live object of the base, or a part of one.
    Catalogued { id: ObjectId, written: i64 },
    /// A noncurrent version of a data object.
    Version {
        id: ObjectId,
        written: i64,
        replaced: i64,
    },
    /// An object of a write-ahead log, or the record at a position in one.
    Log {
        process: Process,
        written: i64,
        record: Option<RecordPosition>,
    },
}

/// The history that a write belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Owner {
    /// The one that is restored.
    Restored,
    /// That history after `--until`. The write is set aside, but its offsets stay used.
    AfterCut,
    /// A fork, or a time at which it could have been either. The write is set aside.
    OtherHistory,
    /// One that had been given up before this restore. The write is ignored.
    Excluded,
}

/// Where the restored history ends.
#[derive(Debug, Default)]
pub(super) struct Boundary {
    /// What earlier restores and confirmations have given up.
    pub(super) excluded: Excluded,
    /// The ids of the objects that earlier restores have written. Their records are older than they are.
    copies: Vec<Range<u64>>,
    /// Each node's epoch in the last known state of the history.
    epochs: BTreeMap<NodeId, i64>,
    /// The processes whose rows the database lost, although its history went on.
    pub(super) lost: BTreeSet<Process>,
    pub(super) fork: Option<Fork>,
    pub(super) until: Option<i64>,
}

impl Boundary {
    /// The boundary that earlier decisions have recorded in a history's last known state.
    pub(super) fn recorded_in(latest: &State) -> Self {
        let nodes = latest.nodes_after(None);
        Self {
            excluded: Lineage::of(latest).excluded,
            epochs: nodes.map(|(id, node)| (id, node.epoch)).collect(),
            ..Self::default()
        }
    }

    /// Notes the objects that these restores of the history have written.
    pub(super) fn add_copies(&mut self, restores: &[RestoreRecord]) {
        let ids = |restore: &RestoreRecord| {
            restore.first_object..restore.first_object.saturating_add(restore.objects_written)
        };
        self.copies.extend(restores.iter().map(ids));
    }

    /// The time after which writes are set aside, if any are.
    pub(super) fn cut(&self) -> Option<i64> {
        let fork = self.fork.iter().map(|fork| fork.cut);
        fork.chain(self.until).min()
    }

    pub(super) fn classify(&self, write: Write) -> Owner {
        let abandoned = self.excluded.abandoned;
        let fork = self.fork.as_ref();
        let is_after_fork = |written| fork.is_some_and(|fork| written > fork.cut);
        let is_after_until = |written| self.until.is_some_and(|until| written > until);
        let is_copy = |id: ObjectId| self.copies.iter().any(|ids| ids.contains(&id.0));
        let is_overwritten = |id| fork.is_some_and(|fork| fork.objects.contains(&id));
        // A confirmed database issues the ids of the history that it gave up again.
        let is_given_up = |id: ObjectId, written, replaced| {
            let covers = |abandoned: Abandoned| {
                replaced <= abandoned.until
                    || (written <= abandoned.until && id.0 >= abandoned.first_object)
            };
            self.excluded.contains(id) || abandoned.is_some_and(covers)
        };
        let (is_excluded, is_foreign, is_late) = match write {
            Write::Object { id, written } if is_copy(id) => (
                is_given_up(id, written, i64::MAX),
                is_overwritten(id),
                false,
            ),
            Write::Version {
                id,
                written,
                replaced,
            } if is_copy(id) => (is_given_up(id, written, replaced), false, false),
            Write::Object { id, written } => (
                is_given_up(id, written, i64::MAX),
                is_overwritten(id) || is_after_fork(written),
                is_after_until(written),
            ),
            // The catalog vouches for it, whatever its time. In a copy of the store, all are new.
            Write::Catalogued { id, written } => (
                is_given_up(id, written, i64::MAX),
                is_overwritten(id),
                false,
            ),
            Write::Version {
                id,
                written,
                replaced,
            } => (
                is_given_up(id, written, replaced),
                is_after_fork(written),
                is_after_until(written),
            ),
            Write::Log {
                process,
                written,
                record,
            } => {
                let mut refused = self.excluded.refused.iter();
                let is_refused =
                    record.is_some_and(|position| refused.any(|from| from.covers(&position)));
                let known_epoch = self.epochs.get(&process.node);
                let is_registered = known_epoch == Some(&process.epoch);
                let is_abandoned = abandoned.is_some_and(|abandoned| written <= abandoned.until);
                let excluded_epoch = self.excluded.wal_epochs.get(&process.node.0);
                let is_flagged = fork.is_some_and(|fork| fork.processes.contains(&process));
                (
                    Some(&process.epoch) <= excluded_epoch
                        || (is_abandoned && !is_registered)
                        || self.lost.contains(&process)
                        || is_refused,
                    // A process never changes its history, however long it runs beside a fork.
                    Some(&process.epoch) > known_epoch && (is_flagged || is_after_fork(written)),
                    is_after_until(written),
                )
            }
        };
        if is_excluded {
            Owner::Excluded
        } else if is_foreign {
            Owner::OtherHistory
        } else if is_late {
            Owner::AfterCut
        } else {
            Owner::Restored
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Owner::{AfterCut, Excluded as GivenUp, OtherHistory, Restored};
    use super::*;

    fn process(epoch: i64) -> Process {
        let node = NodeId(1);
        Process { node, epoch }
    }

    fn log(epoch: i64, written: i64) -> Write {
        let process = process(epoch);
        Write::Log {
            process,
            written,
            record: None,
        }
    }

    fn position(epoch: i64, offset: u64) -> RecordPosition {
        RecordPosition {
            stream: 3,
            epoch,
            offset,
        }
    }

    fn record(epoch: i64, offset: u64) -> Write {
        Write::Log {
            process: process(10),
            written: 500,
            record: Some(position(epoch, offset)),
        }
    }

    fn object(id: u64, written: i64) -> Write {
        let id = ObjectId(id);
        Write::Object { id, written }
    }

    fn catalogued(id: u64, written: i64) -> Write {
        let id = ObjectId(id);
        Write::Catalogued { id, written }
    }

    fn version(id: u64, written: i64, replaced: i64) -> Write {
        let id = ObjectId(id);
        Write::Version {
            id,
            written,
            replaced,
        }
    }

    fn assert_owners(boundary: Boundary, table: &[(Write, Owner)]) {
        let boundary = Boundary {
            epochs: [(NodeId(1), 10)].into(),
            ..boundary
        };
        for &(write, owner) in table {
            assert_eq!(boundary.classify(write), owner, "{write:?}");
        }
    }

    #[test]
    fn fork_takes_later_writes_except_those_that_the_history_vouches_for() {
        let fork = Fork {
            cut: 200,
            evidence: String::new(),
            processes: [process(12)].into(),
            objects: [ObjectId(7)].into(),
        };
        let boundary = Boundary {
            fork: Some(fork),
            until: Some(100),
            copies: vec![8..9, 20..30],
            ..Boundary::default()
        };
        assert_owners(
            boundary,
            &[
                (object(1, 100), Restored),
                (object(1, 101), AfterCut),
                (object(8, 201), Restored),
                (version(29, 101, 150), Restored),
                (object(1, 201), OtherHistory),
                (object(7, 50), OtherHistory),
                (catalogued(1, 300), Restored),
                (catalogued(7, 50), OtherHistory),
                (version(7, 50, 300), Restored),
                (version(7, 200, 300), AfterCut),
                (version(1, 201, 300), OtherHistory),
                (log(10, 300), AfterCut),
                (log(11, 100), Restored),
                (log(11, 201), OtherHistory),
                (log(12, 50), OtherHistory),
            ],
        );
    }

    #[test]
    fn earlier_decisions_stand() {
        let excluded = Excluded {
            objects: vec![(3, 4)],
            wal_epochs: [(1, 5)].into(),
            abandoned: Some(Abandoned {
                first_object: 20,
                until: 100,
            }),
            refused: vec![position(2, 40)],
        };
        let boundary = Boundary {
            excluded,
            lost: [process(7)].into(),
            ..Boundary::default()
        };
        assert_owners(
            boundary,
            &[
                (object(4, 500), GivenUp),
                (object(19, 100), Restored),
                (object(20, 100), GivenUp),
                (object(20, 101), Restored),
                (version(1, 50, 100), GivenUp),
                (version(1, 50, 101), Restored),
                (log(5, 500), GivenUp),
                (log(7, 500), GivenUp),
                (log(9, 100), GivenUp),
                (log(9, 101), Restored),
                (log(10, 100), Restored),
                (record(2, 39), Restored),
                (record(2, 40), GivenUp),
                (record(3, 40), Restored),
            ],
        );
    }
}
