//! W1: runs wait for a connection or for their key.

use std::collections::BTreeSet;

use super::super::checks::{OWN_NODES, PROMPTLY};
use super::{Script, Trouble};
use crate::jobs::secs;
use crate::world::{Nanos, nanos};

impl Script<'_> {
    /// More jobs than connections share a cron time.
    pub(super) fn fill_pool(&mut self) {
        use Trouble::{Crash, Nothing, RollingRestart, StepDown};
        let (length, due) = (self.seconds(2, 4), self.cron_in(10));
        let trouble = self
            .cluster
            .pick(&[Nothing, Crash, StepDown, RollingRestart]);
        // Only a crash may use an attempt.
        let attempts = if trouble == Crash { 2 } else { 1 };
        let flags = format!("{} --attempts {attempts}", due.flag);
        let count = self.connections as u64 * self.seconds(3, 4);
        let jobs: Vec<_> = (0..count).map(|_| self.deploy(length, &flags)).collect();
        self.advance_to(due.at);
        self.cluster.pause(secs(length * 2));
        self.trouble(&[trouble]);
        self.assert_applied("W1", &jobs, secs(count * length + 90));
        self.cluster.fired(match trouble {
            Nothing => self.assert_order(&jobs, due.at),
            Crash => "W1: a queue outlasted a crash",
            _ => "W1: a queue outlasted a handover",
        });
    }

    /// Checks that no run has overtaken one that was waiting before it.
    fn assert_order(&self, jobs: &[String], due: Nanos) -> &'static str {
        let first_tick = |job: &String| {
            let tick = self
                .cluster
                .find(OWN_NODES, due - nanos(secs(1)), |act| act.is_tick_of(job));
            tick.expect("a tick").at
        };
        let claims = self
            .cluster
            .scenario
            .picomq
            .sim
            .0
            .shared
            .lock()
            .application
            .claims
            .clone();
        let claims: Vec<_> = claims
            .iter()
            .filter(|claim| jobs.contains(&claim.job))
            .collect();
        // Those that get a connection at the same time may connect in any order.
        for (earlier, later) in claims.iter().zip(&claims[self.connections..]) {
            let (is_same_round, is_in_order) = (
                later.at < earlier.at + nanos(secs(1)),
                first_tick(&earlier.job) <= first_tick(&later.job),
            );
            assert!(
                is_same_round || is_in_order,
                "W1: {earlier:?} has overtaken {later:?}"
            );
        }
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
