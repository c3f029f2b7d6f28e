//! Follows the manual's procedure for a restore, and repeats it after new writes.

use std::time::Duration;

use aedile_ops::Error;
use aedile_ops::recovery::{
    Consent, Diagnosis, Progress, Restore, RestoreOutcome, RestoreReport, restore_or_diagnose,
};

use super::Scenario;
use super::ledger::{self, Loss};
use crate::database::Tables;
use crate::world::Server;

impl Scenario {
    /// Previews a restore. Returns the request that the preview advises, and its report.
    fn preview(&mut self, request: &Restore) -> (Restore, RestoreReport) {
        let mut request = request.clone();
        request.write = false;
        let diagnose =
            async move |cluster| restore_or_diagnose(&cluster, request, &Progress::default()).await;
        let found = self.command(diagnose).expect("a preview");
        let mut request = found.request;
        request.write = true;
        request.copy_records |= found.report.consent == Some(Consent::CopyRecords);
        request.accept_loss |= found.report.consent == Some(Consent::AcceptLoss);
        (request, found.report)
    }

    /// Carries out a restore as its preview advises. Returns the request and the report.
    pub(super) fn restore_as_advised(&mut self, request: &Restore) -> (Restore, RestoreReport) {
        let before = self.picomq.bucket(|bucket| bucket.clone());
        let (advised, preview) = self.preview(request);
        assert!(
            self.picomq.bucket(|bucket| *bucket == before),
            "R7: a preview has changed the store"
        );
        if preview.consent.is_some() && !request.accept_loss && !request.copy_records {
            let mut weaker = advised.clone();
            weaker.copy_records = advised.accept_loss;
            weaker.accept_loss = false;
            let refusal = self.restore(&weaker);
            assert!(
                matches!(refusal, Err(Error::Precondition(_))),
                "R4: {refusal:?}"
            );
        }
        if preview.consent == Some(Consent::CopyRecords) {
            self.fired("records were copied without a loss");
        }
        let mut earlier = None;
        if self.random.in_thousand(250) {
            earlier = Some(self.preview(&advised).1);
            self.interrupt(&advised);
        }
        let report = self.restore(&advised).expect("a restore");
        let report = earlier
            .filter(|_| report.outcome == RestoreOutcome::Unchanged)
            .unwrap_or(report);
        self.picomq
            .sim
            .0
            .shared
            .lock()
            .note("restored", &format!("{report:?}"));
        (advised, report)
    }

    /// Runs a restore over a network that loses messages, and may kill it.
    fn interrupt(&mut self, request: &Restore) {
        let server = *self
            .random
            .pick(&[Server::Database, Server::Bucket])
            .expect("a server");
        let limit = self.random.between(Duration::ZERO, Duration::from_secs(12));
        let request = request.clone();
        drop(self.launch(async move |cluster| {
            cluster.restore_with(&request, &Progress::default()).await
        }));
        let sim = &mut self.picomq.sim;
        let operator = sim.operator();
        sim.0.shared.lock().link_mut(operator, server).lossy = 30;
        sim.advance(limit);
        let was_killed = sim.is_up(operator);
        sim.crash(operator);
        sim.0.shared.lock().link_mut(operator, server).lossy = 0;
        // Its last requests may still arrive.
        sim.advance(Duration::from_secs(1));
        if was_killed {
            self.fired("a restore was interrupted");
        }
    }

    /// Starts PicoMQ on a restored database, checks its records, and appends to every stream.
    pub(super) fn resume_service(&mut self, report: &RestoreReport, loss: Loss) {
        let again = self.restore(&Restore::default()).expect("a preview");
        assert_eq!(again.outcome, RestoreOutcome::Unchanged, "{again:?}");
        self.assert_wal_agrees();
        self.picomq.start();
        self.ledger = ledger::check(&self.ledger, &mut self.picomq, report, loss);
        self.streams()
            .into_iter()
            .for_each(|stream| self.append(stream));
    }

    /// Checks that a preview finds nothing wrong with a current database.
    pub(super) fn assert_current(&mut self) {
        let preview = self.restore(&Restore::default()).expect("a preview");
        assert_eq!(
            (preview.diagnosis, preview.consent),
            (Diagnosis::Current, None),
            "{preview:?}"
        );
        for (id, entry) in self.ledger.iter().filter(|(_, entry)| !entry.is_deleted) {
            let stream = preview.streams.iter().find(|stream| stream.id == id.0);
            assert_eq!(
                stream.map(|row| row.readable.end),
                Some(entry.end),
                "R6: the end of stream {id}"
            );
        }
    }

    /// R5: neither the same command nor a second loss of the database discards the new writes.
    pub(super) fn restore_again(&mut self, request: &Restore) {
        self.work(12);
        let report = if self.random.in_thousand(500) {
            if self.random.in_thousand(500) {
                self.back_up();
            }
            self.decide();
            let before = self.decisions();
            let report = self.restore(request).expect("R5: a repeat");
            self.assert_decisions_stand(&before);
            self.fired("a restore was repeated after new writes");
            report
        } else {
            self.load(Tables::default());
            self.fired("the database was lost again before a backup");
            self.restore_as_advised(&Restore::default()).1
        };
        let changes = &report.changes;
        assert!(changes.dropped_from_fork.is_empty(), "R5: {changes:?}");
        self.resume_service(&report, Loss::Nothing);
    }
}
