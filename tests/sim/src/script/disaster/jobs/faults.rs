//! Faults, changes of leader and restores. Each records the period that it disturbs.

use std::time::Duration;

use aedile_ops::controls::StepDown;
use aedile_ops::recovery::Restore;
use aedile_ops::runs::{RunTarget, follow_request};
use aedile_ops::{Cluster, Error, runs};

use super::{Script, author};
use crate::database::Tables;
use crate::jobs::{ELECTION, Harm, Job, secs};
use crate::plan::Fault;
use crate::world::{LOST, Server};

/// How long a leader that gives up its lease waits for a tick.
const DRAIN: Duration = secs(5);

impl Script<'_> {
    /// Records a disturbance that lasts for `remaining` from now, and the election after it.
    pub(super) fn disturb(&mut self, began: Duration, remaining: Duration, harm: Harm) {
        let end = self.now() + remaining;
        self.disturbances.add(began..end, harm);
        self.disturbances.add(began..end + ELECTION, Harm::Delay);
    }

    /// The machine of a job's latest tick.
    fn host_of(&mut self, job: &Job) -> usize {
        self.journal(|journal| {
            journal
                .latest(&job.name, Duration::ZERO)
                .map_or(0, |tick| tick.machine)
        })
    }

    pub(super) fn step_down(&mut self, job: &Job) {
        let (began, mut request) = (self.now(), StepDown::default());
        request.lease = self.revision(job).lease.unwrap_or(request.lease);
        request.cool_down = secs(1);
        self.note(format!("{request:?}"));
        let step_down =
            async move |cluster: Cluster| cluster.controls(&author()).step_down(&request).await;
        // It is refused while nobody holds the lease.
        if self.scenario.command(step_down).is_ok() {
            self.disturb(began, DRAIN, Harm::Delay);
        }
    }

    pub(super) fn restart(&mut self, job: &Job) {
        let (began, machine) = (self.now(), self.host_of(job));
        self.note(format!("machine {machine} restarts"));
        let sim = self.sim();
        sim.stop(machine);
        sim.wait_until("the node has stopped", |sim| sim.status(machine).is_none());
        sim.boot(machine);
        self.disturb(began, Duration::ZERO, Harm::Delay);
    }

    pub(super) fn crash(&mut self, job: &Job) {
        let machine = self.host_of(job);
        let down = self.random().between(Duration::ZERO, secs(2));
        self.journal(|journal| journal.kill(machine));
        self.disturb(self.now(), down, Harm::Loss);
        self.sim().inject(Fault::Crash(machine, down));
        self.sim().advance(down);
    }

    pub(super) fn freeze(&mut self, length: Duration) {
        let began = self.now();
        self.note(format!("freeze for {length:.3?}"));
        let freeze = async move |cluster: Cluster| {
            cluster.controls(&author()).store_freeze(Some(length)).await
        };
        self.scenario.command(freeze).expect("a freeze");
        self.disturb(began, length, Harm::Fence);
    }

    /// One node or all of them lose the database, or a node stands still.
    pub(super) fn lose_connection(&mut self, job: &Job) {
        let (machine, length) = (self.host_of(job), self.random().between(secs(1), secs(12)));
        let cut = |machine| {
            [Server::Database, Server::Lease].map(|server| Fault::Cut(machine, server, length))
        };
        let faults = match self.random().below(6) {
            0 => vec![Fault::Freeze(machine, length)],
            1 => vec![Fault::Lossy(machine, Server::Database, length)],
            2 => vec![Fault::Cut(machine, Server::Database, length)],
            3 => cut(machine).to_vec(),
            _ => (0..self.sim().0.plan.nodes).flat_map(cut).collect(),
        };
        self.disturb(self.now(), length + LOST, Harm::Loss);
        faults
            .into_iter()
            .for_each(|fault| self.sim().inject(fault));
        if self.random().in_thousand(300) {
            // The node does not learn of this in time.
            self.move_lease(job);
        }
        self.sim().advance(length);
    }

    /// Loses the database, and with it all that has happened since the last backup.
    pub(super) fn restore(&mut self) {
        // The first deploys must have been archived.
        self.scenario.back_up_now();
        self.pause(secs(15));
        self.note("the database is lost".to_owned());
        self.end_era();
        self.scenario.load(Tables::default());
        self.scenario.restore_as_advised(&Restore::default());
        self.scenario.picomq.forget_state();
        let resume = async |cluster: Cluster| {
            cluster.controls(&author()).confirm_store(false).await?;
            for request in runs::list(&cluster, None, usize::MAX).await? {
                if request.suspended {
                    let target = RunTarget::Resume(&request.id);
                    follow_request(&cluster, target, Duration::ZERO, &|_| {}).await?;
                }
            }
            Ok::<(), Error>(())
        };
        self.scenario.command(resume).expect("the cluster resumes");
        self.boot();
    }
}
