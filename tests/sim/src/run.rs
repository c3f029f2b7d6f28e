//! Runs one plan: injects its faults, lets the cluster converge, and checks the result.

use std::time::Duration;

use aedile_control::{Heartbeats, LeaseStatus, Role};
use aedile_lease::LeaseName;
use aedile_log::LogHealth;
use aedile_log::simulation::Statement;

use crate::cluster::{Cluster, Order};
use crate::commands::Model;
use crate::node;
use crate::plan::{Fault, ORPHAN_GRACE, Plan};
use crate::world::{LOST, Link, Nanos, World, nanos};

/// The interval between inspections of the nodes.
const LOOK: Duration = Duration::from_secs(1);

/// The time allowed for the cluster to converge after the fault phase.
const SETTLE: Duration = Duration::from_secs(90);

/// The further time allowed for commands, and for requests that use all their attempts.
const SETTLE_COMMANDS: Duration = Duration::from_secs(600);

/// How long the cluster must stay idle once no work remains.
const IDLE: Duration = Duration::from_secs(8);

/// The result of a run.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Outcome {
    /// The simulated time and description of the invariant violation, if any.
    pub violation: Option<(Duration, String)>,
    /// A hash of the run's events. The same plan always gives the same hash.
    pub trace: u64,
    /// How often each kind of fault took effect.
    pub fired: std::collections::BTreeMap<&'static str, u64>,
}

struct Run {
    cluster: Cluster,
    /// The log's last index at the latest inspection and at the one before.
    indices: (u64, u64),
}

/// Runs a plan. If `verbose` is true, prints every event.
pub fn run(plan: &Plan, verbose: bool) -> Outcome {
    let mut run = Run {
        cluster: Cluster::new(plan.clone(), node::shared_engine().clone(), verbose),
        indices: (0, 0),
    };
    let ended = run.play();
    let mut world = run.cluster.shared.lock();
    let at = Duration::from_nanos(world.now);
    Outcome {
        violation: ended.err().map(|what| (at, what)),
        trace: world.trace(),
        fired: std::mem::take(&mut world.fired),
    }
}

impl Run {
    fn play(&mut self) -> Result<(), String> {
        let end = nanos(self.cluster.plan.fault_period);
        self.watch(end, |_| false)?;
        self.heal();
        // The last orphan appears when a hold or a reservation ends, and then has to age.
        let mut settle = SETTLE + ORPHAN_GRACE * 2 * u32::from(self.cluster.plan.jobs);
        if self.cluster.plan.setup.is_some() {
            settle += SETTLE_COMMANDS;
        }
        let settled = self.cluster.shared.lock().now + nanos(settle);
        let mut calm = 0;
        self.watch(settled, |run| {
            calm = if run.unsettled().is_none() {
                calm + 1
            } else {
                run.confirm_the_store();
                0
            };
            calm >= 2
        })?;
        self.check_ticks()?;
        if let Some(left) = self.unsettled() {
            return Err(format!("{settle:?} after the last fault {left}"));
        }
        // Probe plugins are never idle.
        if self.cluster.plan.setup.is_none() {
            self.stay_idle()?;
        }
        self.take_over()
    }

    /// Checks the trace of ticks, in a plan with commands.
    fn check_ticks(&self) -> Result<(), String> {
        let mut world = self.cluster.shared.lock();
        world.with_model(Model::check_ticks);
        world.truth.failure.take().map_or(Ok(()), Err)
    }

    /// Confirms the store, as an operator would, when a node cannot verify it and asks for
    /// confirmation.
    fn confirm_the_store(&mut self) {
        let nodes = self
            .cluster
            .hosts
            .iter()
            .filter_map(|host| host.window.look());
        let mut suspicions = nodes.filter_map(|seen| seen.runtime.status().store_suspect);
        // The database may contradict its own store only after losing commits.
        let advice = match self.cluster.shared.lock().failovers {
            0 => "--confirm-empty-store",
            _ => "aedile store confirm",
        };
        if self.cluster.confirmed || !suspicions.any(|problem| problem.contains(advice)) {
            return;
        }
        self.cluster.confirmed = true;
        let mut world = self.cluster.shared.lock();
        world.fired("an empty store was confirmed");
        world
            .orders
            .extend((0..self.cluster.plan.nodes).map(Order::Boot));
    }

    /// Checks that an idle cluster makes no redundant writes and keeps its leader.
    fn stay_idle(&mut self) -> Result<(), String> {
        let (recovered, epoch) = {
            let mut world = self.cluster.shared.lock();
            world.truth.idle = true;
            let epoch = world.lease(&world.row).epoch;
            (world.now.max(world.healed + nanos(LOST)), epoch)
        };
        // Until then a lost request can still fail a tick, which is news for a heartbeat.
        self.watch(recovered, |_| false)?;
        let before = self.cluster.shared.lock().database.heartbeats;
        self.watch(recovered + nanos(IDLE), |_| false)?;
        let mut world = self.cluster.shared.lock();
        world.truth.idle = false;
        // Allow each node one regular heartbeat and one for a recent change. A further
        // plugin's status or a PicoMQ node with a fast clock can cause more.
        let heartbeats = world.database.heartbeats - before;
        let mut faults = self.cluster.plan.faults.iter();
        let deployed = faults.any(|(_, fault)| matches!(fault, Fault::Deploy(_)));
        let same = world.lease(&world.row).epoch == epoch;
        if same
            && !deployed
            && !self.cluster.plan.jobs
            && heartbeats > 2 * self.cluster.plan.nodes as u64
        {
            return Err(format!(
                "{heartbeats} heartbeats in {IDLE:?} without any news"
            ));
        }
        Ok(())
    }

    /// Kills the leader and checks that another node leads as soon as the lease expires.
    fn take_over(&mut self) -> Result<(), String> {
        let Some(leader) = self.cluster.shared.lock().holder() else {
            return Ok(());
        };
        self.cluster.hosts[leader].crash();
        // Prevent a restart scheduled by an earlier fault from reviving the leader.
        self.cluster.hosts[leader].down = false;
        let crashed = {
            let mut world = self.cluster.shared.lock();
            world.taken = None;
            world.now
        };
        let bound = self.cluster.plan.ttl + self.cluster.plan.ttl / 20 + Duration::from_millis(300);
        self.cluster.until(crashed + nanos(bound))?;
        if self.cluster.shared.lock().taken.is_none() {
            return Err(format!(
                "nobody has taken over {bound:?} after machine {leader} died"
            ));
        }
        Ok(())
    }

    /// Runs until `end` or until `done` returns true, inspecting the nodes periodically.
    fn watch(&mut self, end: Nanos, mut done: impl FnMut(&mut Self) -> bool) -> Result<(), String> {
        loop {
            let now = self.cluster.shared.lock().now;
            if now >= end || done(self) {
                return Ok(());
            }
            self.cluster.until((now + nanos(LOOK)).min(end))?;
            self.look()?;
        }
    }

    /// Checks each node's log health and view. Restarts a node that stopped after a
    /// failover, as an operator would.
    fn look(&mut self) -> Result<(), String> {
        for (machine, host) in self.cluster.hosts.iter().enumerate() {
            let seen = host.window.look();
            let is_verified = seen
                .as_ref()
                .is_some_and(|seen| seen.log.view().state.is_dialect_confirmed());
            self.cluster
                .shared
                .lock()
                .with_model(|model| model.dialect_seen(machine, is_verified));
            let Some(seen) = seen else {
                continue;
            };
            let mut world = self.cluster.shared.lock();
            let health = seen.log.health().borrow().clone();
            match health {
                LogHealth::Healthy | LogHealth::Unreachable { .. } => {
                    let name = format!("node {machine}");
                    world.truth.compare(&name, &seen.log.view());
                    if !self.cluster.plan.dialect.is_prerelease()
                        && seen.log.verification().is_some()
                    {
                        world
                            .fired
                            .entry("a released dialect was verified")
                            .or_insert(1);
                    }
                }
                LogHealth::WentBack { .. } if world.fired.contains_key("commits forgotten") => {
                    world.fired("restarted after a failover");
                    world.orders.push(Order::Boot(machine));
                }
                // The node was partitioned during the failover, then found a snapshot of
                // the other history.
                LogHealth::Diverged { .. } if world.fired.contains_key("commits forgotten") => {
                    world.fired("restarted after a failover");
                    let now = world.database_ms();
                    let clear = Statement::ClearDivergence(node::name(machine));
                    // If the database is read-only, the next inspection tries again.
                    let _ = world.database.carry_out(&clear, now);
                    world.orders.push(Order::Boot(machine));
                }
                other => return Err(format!("node {machine} has stopped: {other}")),
            }
        }
        self.indices = (self.cluster.shared.lock().truth.index(), self.indices.0);
        Ok(())
    }

    /// Ends the fault phase and stops the client workload.
    fn heal(&mut self) {
        let mut world = self.cluster.shared.lock();
        world.resting = true;
        world.healed = world.now;
        world.database.read_only = false;
        world.bucket.heal();
        for machine in &mut world.machines {
            machine.database = Link::default();
            machine.lease = Link::default();
            machine.bucket = Link::default();
            machine.frozen = false;
        }
        for (machine, host) in self.cluster.hosts.iter().enumerate() {
            let again = self.cluster.plan.restarts && machine < self.cluster.plan.nodes;
            if again || (machine <= self.cluster.plan.nodes && host.down) {
                world.orders.push(Order::Boot(machine));
            }
        }
    }

    /// Returns the holder's explanation of why the `waiting` objects have not been cleaned.
    fn describe_queue(&self, waiting: &[u64]) -> String {
        let nodes = self
            .cluster
            .hosts
            .iter()
            .filter_map(|host| host.window.look());
        let mut holders = nodes
            .map(|seen| seen.runtime.status())
            .filter(|status| status.role == Role::Holder);
        let Some(holder) = holders.next() else {
            return "nobody leads".to_owned();
        };
        let mut lists = [&holder.failing, &holder.parked, &holder.conflicts].into_iter();
        let found = lists.find_map(|list| list.iter().find(|left| waiting.contains(&left.id)));
        match found {
            Some(left) => format!("object {}: {}", left.id, left.reason),
            None => match &holder.store_suspect {
                Some(problem) => format!("{} doubts its store: {problem}", holder.node),
                None => format!("{} gives no reason: {:?}", holder.node, holder.backlog),
            },
        }
    }

    /// Returns what the optional plugins have yet to do. They may rightly stop after lost
    /// commits, and wait for a verified dialect.
    fn work_of_jobs(&self, world: &World) -> Option<String> {
        let leader = self.cluster.hosts[world.leader()?].window.look()?;
        let verified = leader.log.view().state.is_dialect_confirmed();
        if !self.cluster.plan.jobs || world.failovers > 0 || !verified {
            return None;
        }
        // Without a live object, the sweep needs an operator to confirm the store.
        if world.truth.state().live_objects().is_empty() {
            return None;
        }
        let (trimmed, orphans) = (world.truth.trimmed(), world.truth.orphans(&world.bucket));
        let (leftovers, keys) = (
            world.removable_leftovers(),
            &world.truth.protections.sessions,
        );
        (trimmed.len() + orphans.len() + leftovers.len() + keys.len() > 0).then(|| {
            format!(
                "the trimmed objects {trimmed:?}, the orphans {orphans:?}, {leftovers:?} and the \
                 keys {keys:?} remain"
            )
        })
    }

    /// Returns the reason why the cluster has not converged, or `None` if it has.
    fn unsettled(&self) -> Option<String> {
        let world = self.cluster.shared.lock();
        let now = world.database_ms();
        let waiting = world.truth.waiting(&world.bucket);
        if !waiting.is_empty() {
            drop(world);
            let why = self.describe_queue(&waiting);
            return Some(format!("objects {waiting:?} wait to be cleaned: {why}"));
        }
        let reservations = world.truth.state().reservations().values();
        let lapsed = reservations.filter(|deadline| **deadline < now - 3000);
        let lapsed = lapsed.count();
        if lapsed > 0 {
            return Some(format!("{lapsed} reservations have lapsed and stay"));
        }
        let missing = world.truth.missing(&world.bucket);
        if !missing.is_empty() {
            return Some(format!("live objects have no bytes: {missing:?}"));
        }
        let plan = &self.cluster.plan;
        if plan.needs_leader() && world.leader().is_none() {
            return Some("nobody leads".to_owned());
        }
        let occupied = world.holder_of(&LeaseName::Shared).is_some();
        if !plan.dialect.is_prerelease() && occupied != plan.take_over {
            return Some(format!("Aedile holds PicoMQ's lease: {occupied}"));
        }
        if let Some(left) = self.work_of_jobs(&world) {
            return Some(left);
        }
        for (machine, host) in self
            .cluster
            .hosts
            .iter()
            .enumerate()
            .take(self.cluster.plan.nodes)
        {
            let view = host.window.look().map(|seen| seen.log.view());
            if world.failovers > 0 && view.is_some_and(|view| world.truth.differs(&view)) {
                return Some(format!("node {machine} has what the database forgot"));
            }
        }
        let leader = world.leader();
        drop(world);
        let seen = leader.and_then(|machine| self.cluster.hosts[machine].window.look());
        if seen.is_some_and(|seen| seen.runtime.status().role != Role::Holder) {
            return Some("the node that holds the lease does not lead".to_owned());
        }
        // Compare with an earlier index: a PicoMQ node may append indefinitely, and rows
        // take time to reach every node.
        let index = self.indices.1;
        for (machine, host) in self
            .cluster
            .hosts
            .iter()
            .enumerate()
            .take(self.cluster.plan.nodes)
        {
            match host.window.look() {
                Some(seen) if seen.log.view().index >= index => {}
                Some(_) => return Some(format!("node {machine} is behind")),
                None => return Some(format!("node {machine} is not up")),
            }
        }
        self.unsettled_commands()
    }

    /// Returns what the operator's commands have yet to bring about.
    fn unsettled_commands(&self) -> Option<String> {
        self.cluster.plan.setup.as_ref()?;
        let nodes = self
            .cluster
            .hosts
            .iter()
            .filter_map(|host| host.window.look());
        let statuses: Vec<_> = nodes.map(|seen| seen.runtime.status()).collect();
        let world = self.cluster.shared.lock();
        let now = world.database_ms();
        let heartbeats: Vec<_> = world.database.nodes.values().cloned().collect();
        let leases = world.database.tables.lease_records().into_iter();
        let leases: Vec<_> = leases.map(|row| LeaseStatus::new(row, now)).collect();
        // As the admin API computes it.
        let account = |own| {
            let heartbeats = Heartbeats {
                own: Some(own),
                ..Heartbeats::stored(&heartbeats, &leases, now)
            };
            let plugins = heartbeats.reports().into_iter();
            plugins.map(|plugin| plugin.status).collect()
        };
        let accounts: Vec<_> = statuses.iter().map(account).collect();
        world.model.as_ref()?.unsettled(&accounts).or_else(|| {
            let mut keys = world.truth.state().kv().keys();
            let left =
                keys.find(|key| key.contains("/run/") || key.starts_with("aedile/plugin-run/"))?;
            Some(format!("the key {left} of a finished request remains"))
        })
    }
}
