//! W1: runs wait for a connection or for their key.

use std::collections::BTreeSet;

use super::super::checks::PROMPTLY;
use super::{CronTime, Script, Trouble};
use crate::jobs::secs;
use crate::world::{Nanos, nanos};

impl Script<'_> {
    /// Twice as many jobs as connections share a cron time, and more are due a second later.
    pub(super) fn fill_pool(&mut self) {
        use Trouble::{Crash, Nothing, RollingRestart, StepDown};
        let (length, due, next) = (self.seconds(2, 4), self.cron_in(10), self.cron_in(11));
        let trouble = self
            .cluster
            .pick(&[Nothing, Crash, StepDown, RollingRestart]);
        // Only a crash may use an attempt.
        let attempts = if trouble == Crash { 2 } else { 1 };
        let connections = self.connections as u64;
        let late_count = connections * self.seconds(1, 2);
        let mut deploy = |count: u64, due: &CronTime| -> Vec<String> {
            let flags = format!("{} --attempts {attempts}", due.flag);
            (0..count).map(|_| self.deploy(length, &flags)).collect()
        };
        let (first, second) = (deploy(connections * 2, &due), deploy(late_count, &next));
        let jobs = [first.as_slice(), &second].concat();
        self.advance_to(due.at);
        self.cluster.pause(secs(length * 2));
        self.trouble(&[trouble]);
        self.assert_applied("W1", &jobs, secs(jobs.len() as u64 * length + 90));
        let event = match trouble {
            Nothing => self.assert_order(&first, &second),
            Crash => "W1: a queue outlasted a crash",
            _ => "W1: a queue outlasted a handover",
        };
        self.cluster.fired(event);
    }

    /// Checks that no run has overtaken one that was waiting before it. Runs that share a cron time
    /// begin to wait in any order, because each first stores its id.
    fn assert_order(&mut self, first: &[String], second: &[String]) -> &'static str {
        let claims = self.application(|application| application.claims.clone());
        let claimed_by = |jobs: &[String]| -> Vec<Nanos> {
            let own = claims.iter().filter(|claim| jobs.contains(&claim.job));
            own.map(|claim| claim.at).collect()
        };
        assert!(
            claimed_by(first).last() < claimed_by(second).first(),
            "W1: one of {second:?} has overtaken one of {first:?}: {claims:#?}"
        );
        "W1: queued runs started in order"
    }

    /// Long statements hold all connections, while two more runs are due.
    pub(super) fn queue_for_minutes(&mut self) {
        let (first, second) = (self.cron_in(8), self.cron_in(10));
        let mut jobs: Vec<_> = (0..self.connections)
            .map(|_| self.deploy(150, &first.flag))
            .collect();
        let patient = self.deploy(1, &format!("{} --attempts 1", second.flag));
        let deadline = self.seconds(5, 100);
        let urgent = self.deploy(1, &format!("{} --deadline {deadline}s", second.flag));
        self.advance_to(second.at);
        self.assert_waits_for(&patient, "connection");
        self.advance_to(second.at + nanos(secs(135)));
        let health = self.health(&patient);
        assert_eq!(health["state"], "late", "W1: a long wait: {health}");
        self.cluster.fired("W1: a queued run became late");

        jobs.push(patient);
        self.assert_applied("W1", &jobs, PROMPTLY);
        assert!(
            self.charges(&urgent).is_empty(),
            "W1: a run has started after its deadline"
        );
        let outcomes: BTreeSet<_> = self
            .cluster
            .history(&urgent)
            .into_iter()
            .map(|entry| entry.outcome)
            .collect();
        assert_eq!(
            outcomes,
            ["missed".to_owned()].into(),
            "W1: a wait past the deadline"
        );
        self.cluster.fired("W1: a queued run missed its deadline");
    }

    /// The dead leader's transaction keeps the key until its statement has ended.
    pub(super) fn kill_leader_in_statement(&mut self) {
        let (length, due) = (self.seconds(30, 60), self.cron_in(5));
        let job = self.deploy(length, &format!("{} --attempts 2", due.flag));
        let conflicts = self.application(|application| application.conflicts);
        self.advance_to(due.at + nanos(secs(1)));
        self.cluster.pause(secs(3));
        self.trouble(&[Trouble::Crash]);
        self.await_that(
            "W1: no attempt has followed a crash",
            secs(length + 10),
            |script| script.application(|application| application.conflicts) > conflicts,
        );
        self.trouble(&[Trouble::Nothing, Trouble::StepDown]);
        self.assert_applied("W1", &[job], secs(2 * length + 60));
        self.cluster
            .fired("W1: a run waited for a dead leader's key");
    }
}
