//! Goes back to before a deletion, undoes that restore, and then undoes the undo.

use std::time::Duration;

use aedile_ops::recovery::{Consent, Diagnosis, Progress, Restore, RestoreReport};

use super::Scenario;
use super::ledger::{self, Loss};

impl Scenario {
    pub(super) fn change_mind_twice(&mut self) {
        let node = self.node();
        let stream = self.picomq.create(node);
        self.append(stream);
        self.picomq.upload(node);
        self.back_up_now();
        let back = Restore {
            at: Some(self.picomq.sim.now().0),
            ..Restore::default()
        };
        self.picomq.sim.advance(Duration::from_millis(10));
        self.picomq.delete(stream, node);
        self.restore_current(&back);
        let undo = self.request_for_newest_chain();

        let appends = self.random.below(4);
        for _ in 0..appends {
            self.append(stream);
            let node = self.node();
            let other = self.picomq.create(node);
            self.append(other);
            if self.random.in_thousand(300) {
                self.picomq.upload(node);
            }
        }
        self.maybe_back_up();
        let entry = self.ledger.remove(&stream).expect("a revived stream");
        let preview = self.restore(&undo).expect("a preview");
        let dropped = preview.changes.dropped.iter();
        let dropped: Vec<_> = dropped
            .map(|records| (records.stream, records.records))
            .collect();
        assert_eq!(dropped, [(stream.0, entry.end)], "R3");
        assert_eq!(
            preview.consent == Some(Consent::AcceptLoss),
            appends > 0,
            "R4: {preview:?}"
        );
        self.restore_current(&undo);
        assert_eq!(self.picomq.state().stream(stream), None);
        let redo = self.request_for_newest_chain();

        self.maybe_back_up();
        if self.random.in_thousand(500) {
            let report = self.restore_current(&undo);
            assert!(report.repeats.is_some(), "R5: {report:?}");
        }
        self.ledger.insert(stream, entry);
        self.restore_current(&redo);
        self.fired("an undo was undone");
    }

    /// Restores a current database after a decision, which must stand, as must every record.
    fn restore_current(&mut self, request: &Restore) -> RestoreReport {
        self.decide();
        let before = self.decisions();
        let (_, report) = self.restore_as_advised(request);
        assert_eq!(report.diagnosis, Diagnosis::Current, "{report:?}");
        self.assert_decisions_stand(&before);
        self.picomq.start();
        self.ledger = ledger::check(&self.ledger, &mut self.picomq, &report, Loss::Nothing);
        report
    }

    /// The request that undoes the last restore, until the next backup.
    pub(super) fn request_for_newest_chain(&mut self) -> Restore {
        let backups =
            self.command(async |cluster| cluster.backups(false, &Progress::default()).await);
        let chains = backups.expect("a list").chains;
        Restore {
            chain: chains.first().map(|newest| newest.name.clone()),
            ..Restore::default()
        }
    }

    fn maybe_back_up(&mut self) {
        if self.random.in_thousand(500) {
            self.back_up_now();
        }
    }
}
