//! Checks of the trace of acts, and of what commands return.

use std::ops::Range;
use std::time::Duration;

use super::{BYSTANDER, GUEST, JOB, Jobs, NODES};
use crate::acts::{Act, Entry};
use crate::jobs::secs;
use crate::script::disaster::CHAINS;
use crate::world::{Nanos, nanos};

/// The machines of the cluster's own nodes.
pub(super) const OWN_NODES: Range<usize> = 0..NODES;
/// The time for an election and a job's interval. It is too short to wait for another database.
pub(super) const PROMPTLY: Duration = secs(20);
/// The time to read the store again, or to outwait another database's crashed nodes.
pub(super) const EVENTUALLY: Duration = secs(150);
/// How long a node may take to see that the database has changed under it.
pub(super) const NOTICE: Duration = secs(2);
/// The exit code of a command that refuses an unsafe state.
pub(super) const UNSAFE: u8 = 5;

impl Act {
    pub(super) fn is_tick_of(&self, job: &str) -> bool {
        matches!(self, Self::Tick(plugin) if plugin == job)
    }

    pub(super) fn is_job(&self) -> bool {
        self.is_tick_of(JOB) || self.is_tick_of(BYSTANDER)
    }

    pub(super) fn is_change(&self) -> bool {
        matches!(self, Self::Append(_) | Self::Write(_))
    }
}

impl Jobs<'_> {
    pub(super) fn now(&self) -> Nanos {
        self.scenario.picomq.sim.0.shared.lock().now
    }

    /// The first such act of these machines since a time.
    pub(super) fn find(
        &self,
        machines: Range<usize>,
        since: Nanos,
        is_sought: impl Fn(&Act) -> bool,
    ) -> Option<Entry> {
        let world = self.scenario.picomq.sim.0.shared.lock();
        let acts = world.acts.as_ref().expect("a trace");
        let mut recent = acts[acts.partition_point(|act| act.at < since)..].iter();
        recent
            .find(|act| machines.contains(&act.machine) && is_sought(&act.act))
            .cloned()
    }

    pub(super) fn assert_never(
        &self,
        violation: &str,
        machines: Range<usize>,
        since: Nanos,
        is_forbidden: impl Fn(&Act) -> bool,
    ) {
        if let Some(Entry { at, machine, act }) = self.find(machines, since, is_forbidden) {
            let at = Duration::from_nanos(at);
            panic!("{violation}: {act:?} by machine {machine} at {at:.3?}");
        }
    }

    /// Checks that the guest has not led, ticked, appended or written.
    pub(super) fn assert_guest_idle(&self, violation: &str, since: Nanos) {
        self.assert_never(violation, GUEST..GUEST + 1, since, |_| true);
    }

    /// Checks that each job ticks on the cluster's own nodes within a time.
    pub(super) fn assert_ticks(&mut self, violation: &str, jobs: &[&str], limit: Duration) {
        let since = self.now();
        for job in jobs {
            while self
                .find(OWN_NODES, since, |act| act.is_tick_of(job))
                .is_none()
            {
                assert!(
                    self.now() < since + nanos(limit),
                    "{violation}: {job} has not ticked for {limit:?}"
                );
                self.advance(Duration::from_millis(250));
            }
        }
    }

    pub(super) fn assert_running(&mut self, violation: &str, limit: Duration) {
        self.assert_ticks(violation, &[JOB, BYSTANDER], limit);
    }

    /// Checks that the cluster takes a deploy and a backup, and passes its own check.
    pub(super) fn assert_sound(&mut self) {
        self.swap();
        self.aedile(0, "backup now");
        self.aedile(0, "check");
    }

    /// Checks that a command is refused, and changes neither a database nor a store.
    pub(super) fn assert_refuses(&mut self, rule: &str, line: &str) {
        let (since, operator) = (self.now(), self.sim().operator());
        let (code, output) = self.attempt(line);
        assert_eq!(code, UNSAFE, "{rule}: `{line}` was not refused: {output}");
        let violation = format!("{rule}: `{line}` was refused, but has acted");
        self.assert_never(&violation, operator..operator + 1, since, |act| {
            act.is_change() || act.is_job()
        });
    }

    /// The last row in the newest chain, according to the names of its files.
    pub(super) fn archived_row(&self) -> u64 {
        let files = (self.scenario.picomq).bucket(|bucket| bucket.keys(CHAINS));
        let last_row = |key: &String| key.rsplit('/').next()?.split('-').nth(1)?.parse().ok();
        files.last().and_then(last_row).unwrap_or(0)
    }
}
