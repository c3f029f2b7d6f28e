//! The backup health that a node shows is what a restore would recover, and its alarms have a cause.

use std::collections::BTreeSet;
use std::time::Duration;

use aedile_control::hold::{Hold, Target, holds};
use aedile_ops::recovery::{BackupStatus, Progress, backup_status};
use aedile_state::Command;
use aedile_storage::object_key;

use super::{CHAINS, Scenario};
use crate::script::alarms::Alarm;

/// How soon the manual promises to archive an operator's change.
const DECISION_DELAY: Duration = Duration::from_secs(8);
/// Keys that the host takes for an operator's change, and for any other.
const DECISION: &str = "auth/health/";
const DATA: &str = "health/";
/// How long a node's first backup may take to appear in its heartbeat.
const FIRST_REPORT_DELAY: Duration = Duration::from_secs(1);

impl Scenario {
    fn shown_health(&mut self) -> Option<BackupStatus> {
        self.command(async |cluster| {
            let reader = aedile_log::Reader::open(&cluster.url, &cluster.clock);
            let reader = reader.await.expect("a database");
            let nodes = reader.nodes().await.expect("the heartbeats");
            let now = reader.database_now().await.expect("the time");
            reader.close().await;
            backup_status(&nodes, now.0)
        })
    }

    /// Writes a new key, and returns it with a time after the write.
    fn change(&mut self, prefix: &str) -> (String, i64) {
        let key = format!("{prefix}{}", self.random.draw());
        let put = Command::PutKv {
            key: key.clone(),
            value: vec![1],
        };
        self.picomq.propose([put]);
        (key, self.picomq.sim.now().0 + 1)
    }

    fn is_recoverable(&mut self, key: &str) -> bool {
        self.picomq.sim.restored().0.kv_get(key).is_some()
    }

    /// Changes the database beside a leader that has backed it up, and then stops the leader.
    pub(super) fn assert_backups_keep_up(&mut self) {
        let is_decision = self.random.in_thousand(500);
        let (key, changed) = self.change(if is_decision { DECISION } else { DATA });
        let waited = self.random.between(Duration::ZERO, Duration::from_secs(70));
        self.picomq.sim.advance(waited);
        let mut shown = self.shown_health();
        if shown.is_none() && waited < FIRST_REPORT_DELAY {
            self.picomq.sim.advance(FIRST_REPORT_DELAY);
            shown = self.shown_health();
        }
        let shown = shown.expect("a report");
        assert!(
            !shown.failing && !shown.stale && !shown.off,
            "an alarm without a cause: {shown:?}"
        );
        let state = self.picomq.state();
        let is_deleted = |hold: &Hold| match hold.target {
            Target::Object(id) => self.deleted_by_forks.contains(&object_key(id.0)),
            Target::Stream(_) => false,
        };
        let holds = holds(&state);
        let lost = holds.iter().any(is_deleted).then_some(Alarm::HeldDataLost);
        // As the runbook says, leaked parts wait until the dialect is verified.
        let sim = &self.picomq.sim;
        let blocked = sim.has_unverified_dialect().then_some(Alarm::PartsBlocked);
        sim.assert_only_alarms(&BTreeSet::from_iter(blocked.into_iter().chain(lost)));
        if shown.current_at >= Some(changed) {
            assert!(self.is_recoverable(&key), "{shown:?}, but a change is lost");
            self.fired("the health that was shown covered a change");
        } else if is_decision && waited >= DECISION_DELAY {
            assert!(self.is_recoverable(&key), "a decision waits for {waited:?}");
            self.fired("a decision was archived early");
        }
        let (last, _) = self.change(DATA);
        assert!(
            self.stop_node(),
            "a node could not back up a healthy cluster"
        );
        assert!(self.is_recoverable(&last), "a clean stop has lost a change");
    }

    /// R8: an outdated database stays reported while its archive is missing, also after a restart.
    pub(super) fn assert_alarm_outlasts_archive(&mut self) {
        let before = self.picomq.bucket(|bucket| bucket.clone());
        let backup = self.command(async |cluster| cluster.back_up(&Progress::default()).await);
        assert!(backup.is_err(), "an outdated database was backed up");
        let tables = self.tables();
        for key in before.keys(CHAINS) {
            self.picomq.store(&key, None);
        }
        let sim = &mut self.picomq.sim;
        sim.boot(0);
        sim.wait_until("R8: the alarm fires", |sim| {
            sim.alarms().contains(&Alarm::DatabaseForked)
        });
        self.stop_node();
        assert!(self.picomq.bucket(|bucket| bucket.keys(CHAINS).is_empty()));
        // The node's own rows would make the database a fork. The note is not in these tables.
        self.picomq.sim.0.shared.lock().database.tables = tables;
        self.picomq.bucket(|bucket| *bucket = before);
        self.fired("an outdated database lost its archive");
    }

    /// R8: a fork that has been reported stays refused once the rows that showed it are gone.
    pub(super) fn assert_fork_stays_refused(&mut self) {
        self.picomq.snapshot();
        let backup = self.command(async |cluster| cluster.back_up(&Progress::default()).await);
        assert!(backup.is_err(), "R8: {backup:?}");
    }
}
