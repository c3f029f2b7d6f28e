//! `aedile check` fails on any database on which PicoMQ would discard acknowledged records.

use aedile_ops::check::{self, Finding, NodeSettings, Severity};

use super::Scenario;

impl Scenario {
    pub(super) fn check(&mut self) -> Vec<Finding> {
        self.command(async |cluster| {
            let node = NodeSettings {
                url: Some(cluster.url),
                storage: cluster.storage,
                dialect: cluster.dialect,
                ..NodeSettings::default()
            };
            check::run(&node, &cluster.clock).await.0
        })
    }

    /// Checks that the write-ahead log raises no false alarm.
    pub(super) fn assert_wal_agrees(&mut self) {
        let findings = self.check();
        let wal = findings.iter().find(|finding| finding.topic == "wal");
        assert_eq!(
            wal.map(|finding| finding.severity),
            Some(Severity::Ok),
            "{findings:#?}"
        );
    }

    /// Runs the check on a replica that lacks the last few rows, then returns to the primary.
    pub(super) fn check_lagging_replica(&mut self) {
        self.assert_wal_agrees();
        let primary = self.tables();
        let mut replica = primary.clone();
        for _ in 0..=self.random.below(6) {
            replica.rows = replica.rows.without_max().1;
        }
        self.load(replica);
        let ends = self.picomq.ends_after_start();
        let mut live = self.ledger.iter().filter(|(_, entry)| !entry.is_deleted);
        let lost =
            live.find(|(id, entry)| entry.start < entry.end && ends.get(id) < Some(&entry.end));
        if let Some((&stream, _)) = lost {
            let findings = self.check();
            let failures = findings
                .iter()
                .filter(|finding| finding.severity == Severity::Fail);
            match failures.map(|finding| finding.topic).collect::<Vec<_>>()[..] {
                [] => panic!("PicoMQ would discard records of stream {stream}: {findings:#?}"),
                ["wal"] => self.fired("only the write-ahead log showed lost rows"),
                _ => {}
            }
        }
        self.load(primary);
    }
}
