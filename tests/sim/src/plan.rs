//! Derives a cluster configuration and a fault schedule from a seed.

use std::time::Duration;

use aedile_state::Dialect;

use crate::commands::{self, Command, Plugin, Setup};
use crate::random::Random;
use crate::world::{LOST, Server};

/// The grace period of orphans.
pub(crate) const ORPHAN_GRACE: Duration = aedile_control::OrphanOptions::SHORTEST_GRACE;
/// How long the parts of a deleted stream are kept without an undelete window.
pub const TRASH: Duration = Duration::from_secs(40);

/// A fault injected into a machine or a server.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Fault {
    /// The machine's process crashes and restarts later.
    Crash(usize, Duration),
    /// The machine's process stops gracefully and restarts later.
    Stop(usize, Duration),
    /// The machine pauses, like a stopped process or a suspended laptop.
    Freeze(usize, Duration),
    /// The machine's boot-time clock drifts by this many parts per million.
    Drift(usize, i64),
    /// The machine's wall clock steps by this many milliseconds.
    Step(usize, i64),
    /// The machine cannot reach a server.
    Cut(usize, Server, Duration),
    /// Some requests and replies are lost.
    Lossy(usize, Server, Duration),
    /// Messages are delayed.
    Slow(usize, Server, Duration),
    /// The database rejects writes.
    ReadOnly(Duration),
    /// The database fails over to a standby that lacks this many commits.
    FailOver(usize),
    /// The store throttles requests.
    Throttle(Duration),
    /// The store fails to delete individual keys.
    Refuse(Duration),
    /// The store fails every request.
    Down(Duration),
    /// All nodes are restarted with another cluster's bucket, and later with their own.
    WrongBucket(Duration),
    /// The database clock is a year ahead.
    ClockJump(Duration),
    /// An operator deploys this module.
    Deploy(Module),
    /// An operator holds a live object or, if the flag is set, a stream, for this long.
    Hold(bool, Duration),
    /// An operator issues a command. The plan needs a [`Setup`].
    Command(Plugin, Command),
}

/// A module that the operator can deploy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Module {
    /// A newer build of the cleaner.
    Cleaner,
    /// A cleaner that traps on every tick and must be rolled back.
    BrokenCleaner,
    /// A hostile plugin that tries to clean marks of objects it has not deleted, delete
    /// live objects and write keys that it does not own.
    Liar,
    /// A plugin that proposes commands in an endless loop.
    Flood,
}

/// The configuration and fault schedule of one run.
#[derive(Clone, Debug, PartialEq)]
pub struct Plan {
    /// The seed for all randomness in the run.
    pub seed: u64,
    /// The number of Aedile nodes. Their machines come first, followed by the PicoMQ node's
    /// and then the operator's.
    pub nodes: usize,
    /// Whether the PicoMQ node contends for the lease, runs maintenance and stores
    /// snapshots, as unmodified PicoMQ does.
    pub stock: bool,
    /// The version of PicoMQ.
    pub dialect: Dialect,
    /// Whether PicoMQ's cleaner deletes but never finishes a pass, so that only Aedile can drain
    /// the queue.
    pub stuck: bool,
    /// Whether all optional plugins are enabled, on a versioned bucket.
    pub jobs: bool,
    /// Whether `trimmed` and `scrub` run under leases of their own.
    pub named_leases: bool,
    /// The undelete window.
    pub min_age: Duration,
    /// Whether Aedile nodes take the lease from the PicoMQ node.
    pub take_over: bool,
    /// Whether an Aedile node's commands commit only while its term is current.
    pub fenced: bool,
    /// How long a lease lasts.
    pub ttl: Duration,
    /// Whether every node restarts after the fault phase, so that new processes pick up the
    /// remaining work. If false, running nodes must recover without a restart.
    pub restarts: bool,
    /// The length of the fault phase.
    pub fault_period: Duration,
    /// The faults and their start times.
    pub faults: Vec<(Duration, Fault)>,
    /// The configuration of the plugins that commands manage, if the plan has commands.
    pub setup: Option<Setup>,
    /// The indices of `faults` in the seed's full plan, if some faults were removed.
    pub kept: Option<Vec<usize>>,
}

impl Plan {
    /// Generates the plan for a seed.
    pub fn of(seed: u64) -> Self {
        let mut random = Random::new(seed);
        let nodes = 2 + random.below(2) as usize + usize::from(random.in_thousand(100));
        let dialects = [
            Dialect::Base,
            Dialect::Kafka,
            Dialect::Proposer,
            Dialect::Retention,
        ];
        let dialect = *random.pick(&dialects).unwrap_or(&Dialect::Base);
        let stock = random.in_thousand(500) || !dialect.is_prerelease();
        let jobs = random.in_thousand(300);
        let ttl = Duration::from_secs(*random.pick(&[3, 5, 10]).unwrap_or(&10));
        let mut fault_period = random.between(Duration::from_secs(10), Duration::from_secs(40));
        if jobs {
            // Orphans must also become due while faults are injected.
            fault_period += ORPHAN_GRACE;
        }
        let mut plan = Self {
            seed,
            nodes,
            stock,
            dialect,
            stuck: !dialect.is_prerelease() && random.in_thousand(600),
            jobs,
            named_leases: jobs && random.in_thousand(500),
            min_age: Duration::from_secs(if random.in_thousand(250) { 5 } else { 0 }),
            take_over: random.in_thousand(match dialect {
                Dialect::Base => 850,
                Dialect::Kafka => 400,
                _ => 0,
            }),
            fenced: random.in_thousand(600),
            ttl,
            restarts: random.in_thousand(300),
            fault_period,
            faults: Vec::new(),
            setup: None,
            kept: None,
        };
        // Only one seed in eight may lose commits, because few invariants hold afterwards.
        let forgets = random.in_thousand(125);
        let mut at = random.between(Duration::from_secs(1), Duration::from_secs(4));
        while at < fault_period {
            plan.faults.push((at, plan.fault(&mut random, forgets)));
            at += random.between(Duration::from_millis(200), Duration::from_secs(5));
        }
        plan
    }

    /// Generates a plan in which an operator issues commands, during the faults and after them.
    pub fn with_commands(seed: u64) -> Self {
        let mut random = Random::new(seed ^ 0x0c0f_fee5);
        let mut plan = Self::of(seed);
        plan.jobs = false;
        plan.named_leases = false;
        plan.take_over |= !plan.needs_leader();
        plan.fault_period = plan.fault_period.min(Duration::from_secs(30));
        // Lost commits would take the operator's commands with them. Holds and hostile plugins
        // need the workload, which these plans omit.
        plan.faults.retain(|(at, fault)| {
            *at < plan.fault_period
                && !matches!(
                    fault,
                    Fault::FailOver(_) | Fault::Deploy(_) | Fault::Hold(..)
                )
        });
        for fault in [Fault::Lossy, Fault::Slow] {
            let at = random.between(Duration::ZERO, plan.fault_period);
            let length = random.between(Duration::ZERO, Duration::from_secs(5));
            plan.faults
                .push((at, fault(plan.nodes + 1, Server::Database, length)));
        }
        if plan.restarts {
            // The model must know of every restart.
            plan.restarts = false;
            for node in 0..plan.nodes {
                plan.faults.push((
                    plan.fault_period,
                    Fault::Crash(node, Duration::from_millis(50)),
                ));
            }
        }
        if random.in_thousand(150) {
            // A rolling restart, once the other faults have ended.
            let mut at = plan.fault_period + random.between(LOST, LOST * 2);
            for node in 0..plan.nodes {
                plan.faults.push((at, Fault::Stop(node, Duration::ZERO)));
                at += Duration::from_secs(4);
            }
        }
        plan.setup = Some(Setup::random(&mut random));
        let end = plan.fault_period + Duration::from_secs(30);
        for (at, plugin, command) in commands::schedule(&mut random, end) {
            plan.faults.push((at, Fault::Command(plugin, command)));
        }
        plan
    }

    /// Three nodes with default settings that have replaced PicoMQ's cleaner, and no faults.
    pub fn quiet(dialect: Dialect) -> Self {
        Self {
            seed: 1,
            nodes: 3,
            stock: !dialect.is_prerelease(),
            dialect,
            stuck: false,
            jobs: false,
            named_leases: false,
            min_age: Duration::ZERO,
            take_over: !dialect.has_senders(),
            fenced: false,
            ttl: Duration::from_secs(10),
            restarts: false,
            fault_period: Duration::ZERO,
            faults: Vec::new(),
            setup: None,
            kept: None,
        }
    }

    /// Whether an Aedile node must lead once the faults have ended.
    pub(crate) fn needs_leader(&self) -> bool {
        self.take_over || !self.stock || !self.dialect.is_prerelease()
    }

    /// Adds a fault that starts at `at`.
    #[must_use]
    pub fn with(mut self, at: Duration, fault: Fault) -> Self {
        self.faults.push((at, fault));
        self
    }

    /// Keeps only the faults at the given indices.
    #[must_use]
    pub fn keep(mut self, positions: &[usize]) -> Self {
        let faults = positions
            .iter()
            .filter_map(|position| self.faults.get(*position));
        self.faults = faults.copied().collect();
        self.kept = Some(positions.to_vec());
        self
    }

    fn fault(&self, random: &mut Random, forgets: bool) -> Fault {
        let machine = random.below(self.nodes as u64 + 1) as usize;
        let server = match random.below(3) {
            0 => Server::Database,
            1 => Server::Lease,
            _ => Server::Bucket,
        };
        let short = random.between(Duration::from_millis(50), Duration::from_secs(3));
        let long = random.between(Duration::from_secs(1), self.ttl * 2);
        match random.below(25) {
            0 | 1 => Fault::Crash(machine, long),
            2 => Fault::Stop(machine, short),
            3 => Fault::Freeze(machine, short),
            4 | 5 => Fault::Freeze(machine, long),
            6 => Fault::Drift(machine, random.below(40_000) as i64 - 20_000),
            7 => Fault::Step(machine, random.below(40_000) as i64 - 20_000),
            8 | 9 => Fault::Cut(machine, server, long),
            10 | 11 => Fault::Lossy(machine, server, long),
            12 | 13 => Fault::Slow(machine, server, long),
            14 => Fault::ReadOnly(short),
            15 if forgets => Fault::FailOver(1 + random.below(5) as usize),
            15 | 16 => Fault::Refuse(long),
            17 | 18 => Fault::Throttle(long),
            19 => Fault::Down(short),
            20 | 21 => Fault::Hold(random.in_thousand(500), long * 2),
            _ => Fault::Deploy(match random.below(5) {
                0 => Module::Cleaner,
                1 => Module::BrokenCleaner,
                2 => Module::Flood,
                _ => Module::Liar,
            }),
        }
    }
}
