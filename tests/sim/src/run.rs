//! Runs one plan: drives the machines and the world, and checks invariants along the way.

use std::sync::Arc;
use std::time::Duration;

use aedile_clock::SharedClock;
use aedile_log::LogHealth;
use aedile_log::simulation::Statement;
use aedile_runtime::Role;
use tokio_util::sync::CancellationToken;

use crate::clock::{MachineClock, Reading, YEAR_MS};
use crate::machine::Up;
use crate::native::{self, Habits};
use crate::node::{self, Config, Window};
use crate::operator;
use crate::plan::{Fault, Plan};
use crate::random::Random;
use crate::ticks;
use crate::world::{Event, Link, Machine, Nanos, Port, Server, Shared, World, nanos};

/// The interval between inspections of the nodes.
const LOOK: Duration = Duration::from_secs(1);

/// The time allowed for the cluster to converge after the fault phase.
const SETTLE: Duration = Duration::from_secs(90);

/// How long the cluster must stay idle once no work remains.
const IDLE: Duration = Duration::from_secs(8);

/// A lifecycle command for the machine with the given index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// Start the process, or restart it if it is running.
    Boot(usize),
    /// Start the process unless it is running.
    Revive(usize),
    /// Kill everything that runs on the machine.
    Crash(usize),
    /// Ask the process to stop gracefully.
    Stop(usize),
}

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

struct Host {
    up: Option<Up>,
    /// Whether the machine has a runnable task.
    ready: bool,
    /// Whether the machine crashed or was asked to stop.
    down: bool,
    clock: SharedClock,
    starts: u64,
    window: Window,
    stop: CancellationToken,
}

struct Cluster {
    plan: Plan,
    shared: Arc<Shared>,
    hosts: Vec<Host>,
    random: Random,
    /// The log's last index at the latest inspection and at the one before.
    indices: (u64, u64),
    /// Whether the operator has confirmed that the store belongs to this cluster.
    confirmed: bool,
}

/// Runs a plan. If `told` is true, prints every event.
pub fn run(plan: &Plan, told: bool) -> Outcome {
    node::engine();
    ticks::listen();
    let mut cluster = Cluster::new(plan.clone(), told);
    let ended = cluster.play();
    let mut world = cluster.shared.lock();
    let at = Duration::from_nanos(world.now);
    let outcome = Outcome {
        violation: ended.err().map(|what| (at, what)),
        trace: world.trace(),
        fired: std::mem::take(&mut world.fired),
    };
    drop(world);
    cluster.hosts.iter_mut().for_each(Host::crash);
    outcome
}

impl Host {
    fn crash(&mut self) {
        self.window.close();
        self.up = None;
        self.ready = false;
        self.down = true;
    }
}

impl Cluster {
    fn new(plan: Plan, told: bool) -> Self {
        let mut random = Random::new(plan.seed ^ 0xa11c_e5ed);
        let mut world = World::new(random.fork());
        world.told = told;
        world.native = plan.nodes;
        let readings: Vec<Arc<Reading>> = (0..plan.nodes + 2)
            .map(|_| {
                let boot = random.between(Duration::from_secs(60), Duration::from_secs(90_000));
                Arc::new(Reading::new(boot, random.draw()))
            })
            .collect();
        for reading in &readings {
            world.machines.push(Machine {
                reading: reading.clone(),
                database: Link::default(),
                lease: Link::default(),
                bucket: Link::default(),
                frozen: false,
                holder: String::new(),
            });
        }
        let shared = Arc::new(Shared::new(world));
        let hosts = readings
            .into_iter()
            .enumerate()
            .map(|(machine, reading)| Host {
                up: None,
                ready: false,
                down: true,
                clock: Arc::new(MachineClock {
                    reading,
                    shared: shared.clone(),
                    machine,
                }),
                starts: 0,
                window: Window::default(),
                stop: CancellationToken::new(),
            });
        Self {
            hosts: hosts.collect(),
            shared,
            plan,
            random,
            indices: (0, 0),
            confirmed: false,
        }
    }

    fn play(&mut self) -> Result<(), String> {
        {
            let mut world = self.shared.lock();
            // Boot the PicoMQ node before the Aedile nodes, because it creates the log.
            for machine in (0..self.hosts.len()).rev() {
                world.orders.push(Order::Boot(machine));
            }
            for (at, fault) in self.plan.faults.clone() {
                world.after(at, move |world| world.befall(fault));
            }
        }
        let end = nanos(self.plan.trouble);
        self.watch(end, |_| false)?;
        self.heal();
        let settled = self.shared.lock().now + nanos(SETTLE);
        let mut calm = 0;
        self.watch(settled, |cluster| {
            calm = if cluster.unsettled().is_none() {
                calm + 1
            } else {
                cluster.confirm_the_store();
                0
            };
            calm >= 2
        })?;
        if let Some(left) = self.unsettled() {
            return Err(format!("{SETTLE:?} after the last fault {left}"));
        }
        self.stay_idle()?;
        self.take_over()
    }

    /// Confirms the store, as an operator would, when a node cannot verify it and asks for
    /// confirmation.
    fn confirm_the_store(&mut self) {
        let nodes = self.hosts.iter().filter_map(|host| host.window.look());
        let mut doubts = nodes.filter_map(|seen| seen.runtime.status().store_suspect);
        // The database may contradict its own store only after losing commits.
        let advice = match self.shared.lock().failovers {
            0 => "--confirm-empty-store",
            _ => "aedile store confirm",
        };
        if self.confirmed || !doubts.any(|doubt| doubt.contains(advice)) {
            return;
        }
        self.confirmed = true;
        let mut world = self.shared.lock();
        world.fired("an empty store was confirmed");
        world.orders.extend((0..self.plan.nodes).map(Order::Boot));
    }

    /// Checks that an idle cluster makes no redundant writes and keeps its leader.
    fn stay_idle(&mut self) -> Result<(), String> {
        let (idle, before, epoch) = {
            let mut world = self.shared.lock();
            world.truth.idle = true;
            let database = &world.database;
            let epoch = database.tables.lease.epoch;
            (world.now + nanos(IDLE), database.heartbeats, epoch)
        };
        self.watch(idle, |_| false)?;
        let mut world = self.shared.lock();
        world.truth.idle = false;
        // Allow each node one regular heartbeat and one for a recent change. A deployed
        // plugin's status or a PicoMQ node with a fast clock can cause more.
        let heartbeats = world.database.heartbeats - before;
        let mut faults = self.plan.faults.iter();
        let deployed = faults.any(|(_, fault)| matches!(fault, Fault::Deploy(_)));
        let same = world.database.tables.lease.epoch == epoch;
        if same && !deployed && heartbeats > 2 * self.plan.nodes as u64 {
            return Err(format!(
                "{heartbeats} heartbeats in {IDLE:?} without any news"
            ));
        }
        Ok(())
    }

    /// Kills the leader and checks that another node leads as soon as the lease expires.
    fn take_over(&mut self) -> Result<(), String> {
        let Some(leader) = self.shared.lock().holder() else {
            return Ok(());
        };
        self.hosts[leader].crash();
        // Prevent a restart scheduled by an earlier fault from reviving the leader.
        self.hosts[leader].down = false;
        let crashed = {
            let mut world = self.shared.lock();
            world.taken = None;
            world.now
        };
        let bound = self.plan.ttl + self.plan.ttl / 20 + Duration::from_millis(300);
        self.until(crashed + nanos(bound))?;
        if self.shared.lock().taken.is_none() {
            return Err(format!(
                "nobody has taken over {bound:?} after machine {leader} died"
            ));
        }
        Ok(())
    }

    /// Runs until `end` or until `done` returns true, inspecting the nodes periodically.
    fn watch(&mut self, end: Nanos, mut done: impl FnMut(&mut Self) -> bool) -> Result<(), String> {
        loop {
            let now = self.shared.lock().now;
            if now >= end || done(self) {
                return Ok(());
            }
            self.until((now + nanos(LOOK)).min(end))?;
            self.look()?;
        }
    }

    /// Processes events until simulated time reaches `end`.
    fn until(&mut self, end: Nanos) -> Result<(), String> {
        loop {
            let orders = std::mem::take(&mut self.shared.lock().orders);
            orders.into_iter().for_each(|order| self.obey(order));
            self.go_on()?;
            let mut world = self.shared.lock();
            if let Some(failure) = world.truth.failure.take() {
                return Err(failure);
            }
            if !world.orders.is_empty() {
                continue;
            }
            match world.next(end) {
                None => {
                    world.advance(end);
                    return Ok(());
                }
                Some(Event::Wake(machine, waker)) => world.wakes.push((machine, waker)),
                Some(Event::Act(act)) => act(&mut world),
            }
            let wakes = std::mem::take(&mut world.wakes);
            drop(world);
            for (machine, waker) in wakes {
                waker.wake();
                self.hosts[machine].ready = true;
            }
        }
    }

    /// Runs every ready machine until its tasks are blocked.
    fn go_on(&mut self) -> Result<(), String> {
        for machine in 0..self.hosts.len() {
            let host = &mut self.hosts[machine];
            if !host.ready || self.shared.lock().machines[machine].frozen {
                continue;
            }
            host.ready = false;
            let mut strayed = false;
            let begun = ticks::begun(machine, || {
                strayed = host.up.as_ref().is_some_and(|up| !up.run());
            });
            if strayed {
                return Err(format!("machine {machine} ran something on another thread"));
            }
            if begun > 0 {
                self.shared.lock().begins_ticks(machine);
            }
        }
        Ok(())
    }

    fn obey(&mut self, order: Order) {
        match order {
            Order::Crash(machine) => self.hosts[machine].crash(),
            Order::Stop(machine) => {
                self.hosts[machine].stop.cancel();
                self.hosts[machine].down = true;
                self.hosts[machine].ready = true;
            }
            Order::Boot(machine) => self.boot(machine),
            Order::Revive(machine) if self.hosts[machine].down => self.boot(machine),
            Order::Revive(_) => {}
        }
    }

    fn boot(&mut self, machine: usize) {
        let seed = self.random.draw();
        let port = Port {
            shared: self.shared.clone(),
            machine,
        };
        let host = &mut self.hosts[machine];
        host.crash();
        host.starts += 1;
        host.window = Window::default();
        host.stop = CancellationToken::new();
        host.ready = true;
        host.down = false;
        let clock = host.clock.clone();
        host.up = Some(if machine == self.plan.nodes {
            let Plan {
                stock, coexists, ..
            } = self.plan;
            let stuck = coexists && self.plan.seed.is_multiple_of(2);
            Up::boot(native::run(
                port,
                clock,
                Habits {
                    stock,
                    coexists,
                    stuck,
                    seed,
                },
            ))
        } else if machine > self.plan.nodes {
            let wanted = self
                .plan
                .faults
                .iter()
                .filter_map(|(at, fault)| match fault {
                    Fault::Deploy(module) => Some((*at, *module)),
                    _ => None,
                });
            Up::boot(operator::run(port, clock, wanted.collect()))
        } else {
            let config = Config {
                name: format!("aedile-{machine}"),
                ttl: self.plan.ttl,
                take_over: self.plan.take_over,
                snapshot_every: (!self.plan.stock).then_some(40),
                fenced: self.plan.fenced,
                seed,
                start: host.starts,
                confirm_empty_store: self.confirmed,
            };
            let (window, stop) = (host.window.clone(), host.stop.clone());
            Up::boot(node::run(port, clock, config, window, stop))
        });
    }

    /// Checks each node's log health and view. Restarts a node that stopped after a
    /// failover, as an operator would.
    fn look(&mut self) -> Result<(), String> {
        for (machine, host) in self.hosts.iter().enumerate() {
            let Some(seen) = host.window.look() else {
                continue;
            };
            let mut world = self.shared.lock();
            let health = seen.log.health().borrow().clone();
            match health {
                LogHealth::Healthy | LogHealth::Unreachable { .. } => {
                    let name = format!("node {machine}");
                    world.truth.compare(&name, &seen.log.view());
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
                    let clear = Statement::ClearDivergence(format!("aedile-{machine}"));
                    // If the database is read-only, the next inspection tries again.
                    let _ = world.database.carry_out(&clear, now);
                    world.orders.push(Order::Boot(machine));
                }
                other => return Err(format!("node {machine} has stopped: {other}")),
            }
        }
        self.indices = (self.shared.lock().truth.index(), self.indices.0);
        Ok(())
    }

    /// Ends the fault phase and stops the client workload.
    fn heal(&mut self) {
        let mut world = self.shared.lock();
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
        for (machine, host) in self.hosts.iter().enumerate() {
            let again = self.plan.restarts && machine < self.plan.nodes;
            if again || (machine <= self.plan.nodes && host.down) {
                world.orders.push(Order::Boot(machine));
            }
        }
    }

    /// Returns the holder's explanation of why the `waiting` objects have not been cleaned.
    fn said_of_the_queue(&self, waiting: &[u64]) -> String {
        let nodes = self.hosts.iter().filter_map(|host| host.window.look());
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
                Some(doubt) => format!("{} doubts its store: {doubt}", holder.node),
                None => format!("{} says nothing of them", holder.node),
            },
        }
    }

    /// Returns the reason why the cluster has not converged, or `None` if it has.
    fn unsettled(&self) -> Option<String> {
        let world = self.shared.lock();
        let now = world.database_ms();
        let waiting = world.truth.waiting(&world.bucket);
        if !waiting.is_empty() {
            drop(world);
            let why = self.said_of_the_queue(&waiting);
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
        if (self.plan.take_over || self.plan.coexists || !self.plan.stock)
            && world.leader().is_none()
        {
            return Some("nobody leads".to_owned());
        }
        for (machine, host) in self.hosts.iter().enumerate().take(self.plan.nodes) {
            let view = host.window.look().map(|seen| seen.log.view());
            if world.failovers > 0 && view.is_some_and(|view| world.truth.differs(&view)) {
                return Some(format!("node {machine} has what the database forgot"));
            }
        }
        let leader = world.leader();
        drop(world);
        let seen = leader.and_then(|machine| self.hosts[machine].window.look());
        if seen.is_some_and(|seen| seen.runtime.status().role != Role::Holder) {
            return Some("the node that holds the lease does not lead".to_owned());
        }
        // Compare with an earlier index: a PicoMQ node may append indefinitely, and rows
        // take time to reach every node.
        let index = self.indices.1;
        for (machine, host) in self.hosts.iter().enumerate().take(self.plan.nodes) {
            match host.window.look() {
                Some(seen) if seen.log.view().index >= index => {}
                Some(_) => return Some(format!("node {machine} is behind")),
                None => return Some(format!("node {machine} is not up")),
            }
        }
        None
    }
}

impl World {
    fn link_mut(&mut self, machine: usize, server: Server) -> &mut Link {
        let machine = &mut self.machines[machine];
        match server {
            Server::Database => &mut machine.database,
            Server::Lease => &mut machine.lease,
            Server::Bucket => &mut machine.bucket,
        }
    }

    /// Injects a fault and schedules its end.
    fn befall(&mut self, fault: Fault) {
        self.note("befalls", &format!("{fault:?}"));
        match fault {
            Fault::Crash(machine, down) => {
                self.fired("crash");
                self.orders.push(Order::Crash(machine));
                self.after(down, move |world| world.orders.push(Order::Revive(machine)));
            }
            Fault::Stop(machine, down) => {
                self.fired("stop");
                self.orders.push(Order::Stop(machine));
                let down = down + Duration::from_secs(3);
                self.after(down, move |world| world.orders.push(Order::Revive(machine)));
            }
            Fault::Freeze(machine, long) => {
                self.fired("freeze");
                self.machines[machine].frozen = true;
                self.after(long, move |world| world.machines[machine].frozen = false);
            }
            Fault::Drift(machine, drift) => {
                self.fired("clock drifts");
                self.machines[machine].reading.set_drift(drift);
            }
            Fault::Step(machine, by_ms) => {
                self.fired("wall clock steps");
                self.machines[machine].reading.step(by_ms);
            }
            Fault::Cut(machine, server, long) => {
                self.link_mut(machine, server).cut = true;
                self.after(long, move |world| {
                    world.link_mut(machine, server).cut = false
                });
            }
            Fault::Lossy(machine, server, long) => {
                self.link_mut(machine, server).lossy = 200;
                self.after(long, move |world| world.link_mut(machine, server).lossy = 0);
            }
            Fault::Slow(machine, server, long) => {
                self.link_mut(machine, server).slow = Duration::from_millis(400);
                self.after(long, move |world| {
                    world.link_mut(machine, server).slow = Duration::ZERO;
                });
            }
            Fault::ReadOnly(long) => {
                self.database.read_only = true;
                self.after(long, |world| world.database.read_only = false);
            }
            Fault::FailOver(commits) => self.fail_over(commits),
            Fault::Throttle(long) => {
                self.bucket.throttles = 400;
                self.after(long, |world| world.bucket.throttles = 0);
            }
            Fault::Refuse(long) => {
                self.bucket.refuses = 300;
                self.after(long, |world| world.bucket.refuses = 0);
            }
            Fault::WrongBucket(long) => {
                let configure = |world: &mut Self, wrong| {
                    world.bucket.misconfigured = wrong;
                    world.orders.extend((0..world.native).map(Order::Boot));
                };
                configure(self, true);
                self.after(long, move |world| configure(world, false));
            }
            Fault::ClockJump(long) => {
                self.database.off_ms += YEAR_MS;
                // The jump ends the lease before its holder can know.
                self.unjudged = self.now + nanos(long + Duration::from_secs(12));
                self.after(long, |world| world.database.off_ms -= YEAR_MS);
            }
            // The operator's machine schedules deployments itself.
            Fault::Deploy(_) => {}
            Fault::Down(long) => {
                self.bucket.down = true;
                self.after(long, |world| world.bucket.down = false);
            }
        }
    }

    fn fail_over(&mut self, commits: usize) {
        if !self.database.fail_over(commits) {
            return;
        }
        self.fired("commits forgotten");
        self.failovers += 1;
        let last = self.database.tables.last();
        self.truth.forgotten(last, &self.bucket);
        self.unjudged = self.now + nanos(Duration::from_secs(12));
        // PicoMQ nodes do not detect lost commits, so an operator restarts them.
        self.orders.push(Order::Boot(self.native));
    }
}
