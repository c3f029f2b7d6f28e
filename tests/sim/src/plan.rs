//! What a seed stands for: a cluster, and what befalls it.

use std::time::Duration;

use crate::random::Random;
use crate::world::Server;

/// Something that befalls a machine or a server.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Fault {
    /// The process dies, and starts again later.
    Crash(usize, Duration),
    /// It is asked to stop, and starts again later.
    Stop(usize, Duration),
    /// The machine stands still: a stopped process, a suspended laptop.
    Freeze(usize, Duration),
    /// Its boot-time clock goes wrong by so many millionths.
    Drift(usize, i64),
    /// Its wall clock steps, by milliseconds.
    Step(usize, i64),
    /// It does not reach a server.
    Cut(usize, Server, Duration),
    /// Messages are lost, one way or the other.
    Lossy(usize, Server, Duration),
    /// Messages take their time.
    Slow(usize, Server, Duration),
    /// The database takes no writes.
    ReadOnly(Duration),
    /// A standby takes over that lacks the last commits.
    FailOver(usize),
    /// The store asks for less.
    Throttle(Duration),
    /// Single keys have errors of their own.
    Refuse(Duration),
    /// The store answers with errors only.
    Down(Duration),
    /// All nodes are restarted with another cluster's bucket, and later with their own.
    WrongBucket(Duration),
    /// The database clock is a year ahead.
    ClockJump(Duration),
    /// An operator deploys this.
    Deploy(Module),
}

/// What an operator deploys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Module {
    /// A newer build of the cleaner.
    Cleaner,
    /// One whose every tick traps: it has to be taken back.
    BrokenCleaner,
    /// It cleans what it did not delete, deletes what is live, and writes the keys of
    /// others.
    Liar,
    /// It proposes without an end.
    Flood,
}

/// A whole run.
#[derive(Clone, Debug, PartialEq)]
pub struct Plan {
    /// Where all chance comes from.
    pub seed: u64,
    /// Nodes of ours. The machine after them is the PicoMQ node's, the last one the
    /// operator's.
    pub nodes: usize,
    /// The PicoMQ node contends, maintains and snapshots as it ships.
    pub stock: bool,
    /// Aedile elects on a row of its own, as on released PicoMQ, so both cleaners run.
    pub coexists: bool,
    /// Nodes of ours take the lease from it.
    pub take_over: bool,
    /// Their commands land only while their term stands.
    pub fenced: bool,
    /// How long a lease lasts.
    pub ttl: Duration,
    /// Every node starts once more at the end, so that others go on with what was left.
    /// Else those that are up have to recover by themselves.
    pub restarts: bool,
    /// How long things go wrong.
    pub trouble: Duration,
    /// What goes wrong, and when.
    pub faults: Vec<(Duration, Fault)>,
    /// Which of the seed's faults these are, if some were left out.
    pub kept: Option<Vec<usize>>,
}

impl Plan {
    /// What this seed stands for.
    pub fn of(seed: u64) -> Self {
        let mut random = Random::new(seed);
        let nodes = 2 + random.below(2) as usize + usize::from(random.in_thousand(100));
        let stock = random.in_thousand(600);
        let ttl = Duration::from_secs(*random.pick(&[3, 5, 10]).unwrap_or(&10));
        let trouble = random.between(Duration::from_secs(10), Duration::from_secs(40));
        let mut plan = Self {
            seed,
            nodes,
            stock,
            coexists: stock && seed.is_multiple_of(3),
            take_over: random.in_thousand(850),
            fenced: random.in_thousand(600),
            ttl,
            restarts: random.in_thousand(300),
            trouble,
            faults: Vec::new(),
            kept: None,
        };
        // One seed in eight may lose commits: little can be said of what follows.
        let forgets = random.in_thousand(125);
        let mut at = random.between(Duration::from_secs(1), Duration::from_secs(4));
        while at < trouble {
            plan.faults.push((at, plan.fault(&mut random, forgets)));
            at += random.between(Duration::from_millis(200), Duration::from_secs(5));
        }
        plan
    }

    /// The same with one more fault.
    #[must_use]
    pub fn with(mut self, at: Duration, fault: Fault) -> Self {
        self.faults.push((at, fault));
        self
    }

    /// The same with these of its faults only, by their places.
    #[must_use]
    pub fn keep(mut self, places: &[usize]) -> Self {
        let faults = places.iter().filter_map(|place| self.faults.get(*place));
        self.faults = faults.copied().collect();
        self.kept = Some(places.to_vec());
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
        match random.below(23) {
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
            _ => Fault::Deploy(match random.below(5) {
                0 => Module::Cleaner,
                1 => Module::BrokenCleaner,
                2 => Module::Flood,
                _ => Module::Liar,
            }),
        }
    }
}
