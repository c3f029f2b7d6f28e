//! W1 to W3: the store is down while a run is due.

use super::super::GUEST;
use super::super::checks::{EVENTUALLY, OWN_NODES, PROMPTLY};
use super::super::nodes::Target;
use super::{Script, Trouble};
use crate::jobs::secs;
use crate::world::{Nanos, nanos};

const OVERRIDE: &str = "store trust-database";

impl Script<'_> {
    /// Makes the store fail so that nodes can start, but not compare their database with it.
    /// Returns when that ends.
    fn hide_cluster_id(&mut self, least: u64) -> Nanos {
        let length = secs(self.seconds(least, least + 60));
        let mut world = self.cluster.sim().0.shared.lock();
        world.bucket.failing = Some("aedile/cluster/");
        world.after(length, |world| world.bucket.failing = None);
        world.now + nanos(length)
    }

    pub(super) fn change_leader_without_store(&mut self) {
        let due = self.cron_in(30);
        let job = self.deploy(1, &format!("{} --attempts 1", due.flag));
        self.cluster.advance(secs(5));
        let end = self.cluster.now() + nanos(self.cluster.begin_outage(secs(60)));
        self.cluster.pause(secs(10));
        self.trouble(&[Trouble::StepDown]);
        self.advance_to(due.at);
        self.assert_applied("W2", &[job], PROMPTLY);
        self.cluster
            .fired("W2: a new leader wrote during an outage");
        self.advance_to(end + nanos(PROMPTLY));
    }

    pub(super) fn restart_without_store(&mut self) {
        let due = self.cron_in(20);
        let job = self.deploy(1, &format!("{} --attempts 1", due.flag));
        self.cluster.advance(secs(5));
        self.cluster.crash();
        let end = self.hide_cluster_id(100);
        if self.cluster.chance(300) {
            self.advance_to(due.at + nanos(secs(5)));
            let (code, output) = self.cluster.attempt("run --until-idle --node pass");
            assert_ne!(
                code, 0,
                "W1: a pass has succeeded without its run: {output}"
            );
            self.cluster
                .fired("W1: a single pass failed instead of waiting");
        }
        self.cluster.boot_all();
        self.cluster
            .assert_ticks("W3: a restart has stopped a job", &[&job], secs(60));
        self.cluster
            .fired("W3: a restarted node ran its jobs without its store");
        if self.cluster.now() + nanos(PROMPTLY) < end {
            self.assert_waits_for(&job, "store");
            assert!(
                self.charges(&job).is_empty(),
                "W1: an unverified node has written"
            );
        }
        self.advance_to(end);
        self.assert_applied("W1", &[job], secs(60));
        self.cluster.fired("W1: a run waited for the store");
    }

    pub(super) fn start_copy_without_store(&mut self) {
        let job = self.deploy(1, "--every 5s");
        self.cluster.advance(secs(5));
        let copy = Target {
            database: self.cluster.spare().database,
            ..self.cluster.home()
        };
        let is_move = self.cluster.chance(400);
        if is_move {
            self.cluster.stop();
        }
        self.cluster.sim().copy_database(copy.database);
        let (since, end) = (self.cluster.now(), self.hide_cluster_id(120));
        self.cluster.boot_guest(copy);
        self.cluster.advance(secs(50));
        for command in ["status", "check"] {
            let (_, output) = self.cluster.at(copy, |cluster| cluster.attempt(command));
            assert!(
                output.contains(OVERRIDE),
                "W3: `{command}` names no override: {output}"
            );
        }
        let violation = "W3: a copy has run a job with effects";
        self.cluster
            .assert_never(violation, GUEST..GUEST + 1, since, |act| {
                act.is_tick_of(&job)
            });
        if is_move {
            self.trust_moved_database(copy, &job, end);
        } else {
            self.advance_to(end + nanos(PROMPTLY));
            self.cluster.terminate([GUEST]);
            self.cluster
                .assert_never(violation, GUEST..GUEST + 1, since, |act| {
                    act.is_tick_of(&job)
                });
            self.cluster
                .fired("W3: a copy ran no job without its store");
        }
        self.cluster
            .aedile(0, &format!("plugin disable {job} --wait"));
    }

    fn trust_moved_database(&mut self, moved: Target, job: &str, outage_end: Nanos) {
        self.cluster.select(moved);
        let since = self.cluster.now();
        self.cluster.aedile(0, OVERRIDE);
        self.await_that("W3: the override has started no job", PROMPTLY, |script| {
            let tick = script
                .cluster
                .find(GUEST..GUEST + 1, since, |act| act.is_tick_of(job));
            tick.is_some()
        });
        assert!(
            self.cluster.now() < outage_end,
            "the store has returned too early"
        );
        self.cluster
            .fired("W3: a moved database ran its jobs once it was trusted");
        self.advance_to(outage_end);
        self.cluster.terminate([GUEST]);
        OWN_NODES.for_each(|machine| self.cluster.boot(machine));
        let charges = self.charges(job).len();
        self.await_that(
            "W3: a moved cluster has not written",
            EVENTUALLY,
            |script| script.charges(job).len() > charges,
        );
    }
}
