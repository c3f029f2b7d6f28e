//! A damaged or deleted object of the write-ahead log fails the check, and costs only its own records.

use std::time::Duration;

use aedile_ops::check::Severity;
use aedile_ops::recovery::Restore;

use super::Scenario;
use super::ledger::Loss;

impl Scenario {
    /// Destroys one logged batch, and follows the manual's procedure.
    pub(super) fn lose_log_object(&mut self) -> Loss {
        let streams = self.streams();
        let stream = *self.random.pick(&streams).expect("a stream");
        self.append(stream);
        self.append(stream);
        let batches = &mut self.ledger.entry(stream).or_default().batches;
        let lost = batches.pop().expect("a batch");
        self.append(stream);
        for _ in 0..self.random.below(8) {
            let other = *self.random.pick(&streams).expect("a stream");
            self.append(other);
        }
        // Until then, the gap could be an unfinished upload.
        self.picomq.sim.advance(Duration::from_secs(62));
        self.append(stream);

        let key = self.picomq.cut_log_at(&lost.payload);
        let is_damaged = self.random.in_thousand(500);
        self.picomq.store(&key, is_damaged.then(|| vec![7; 100]));
        let findings = self.check();
        let mut results = findings
            .iter()
            .map(|finding| (finding.topic, finding.severity));
        assert!(
            results.any(|result| result == ("wal", Severity::Fail)),
            "{findings:#?}"
        );

        let request = Restore {
            write: true,
            accept_loss: true,
            ..Restore::default()
        };
        let report = self.restore(&request).expect("a restore");
        let restored = report
            .streams
            .iter()
            .find(|restored| restored.id == stream.0);
        let gaps = &restored.expect("the stream").gaps;
        if !gaps.iter().any(|gap| gap.end == lost.offsets.end) {
            // Then the restore must have found the batch in a noncurrent version.
            self.ledger.entry(stream).or_default().batches.push(lost);
        }
        if is_damaged {
            self.picomq.store(&key, None);
            self.fired("a log object was damaged");
        } else {
            self.fired("a log object was deleted");
        }
        Loss::Nothing
    }
}
