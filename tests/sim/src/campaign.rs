//! Runs many seeds in parallel, with one process per core.
//!
//! Threads of a single process would spend a third of their time blocking each other while
//! plugin instances allocate and free memory.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread;
use std::time::Duration;

use aedile_clock::{Clock as _, SystemClock};
use aedile_tests_support::evidence;
use serde::{Deserialize, Serialize};

use crate::plan::Plan;
use crate::run::{Outcome, run};
use crate::script::disaster::standalone;
use crate::script::{disaster, trash};

/// Events that must occur in a long campaign, so that no invariant holds merely because it
/// was never exercised.
pub const KINDS: [&str; 44] = [
    "PicoMQ's cleaner ran alongside Aedile's",
    "a PicoMQ node took a lease that stood",
    "PicoMQ's lease was reserved",
    "a PicoMQ node took the lease",
    "a PicoMQ node was fenced",
    "a command's sender had been fenced",
    "a held object was destroyed",
    "a named lease was taken",
    "a released dialect was verified",
    "a stream was held",
    "a trimmed object was destroyed",
    "an object was held",
    "an orphan was deleted",
    "an upload was aborted",
    "a version was purged",
    "a key expired",
    "retention trimmed a stream",
    "a broken plugin was deployed",
    "a broken plugin was taken back",
    "a holder was replaced while it stood still",
    "a lease was handed over",
    "a plugin floods",
    "a plugin lies",
    "a plugin was swapped",
    "an error for one key",
    "an upload was abandoned",
    "clock drifts",
    "commits forgotten",
    "crash",
    "cut off from the database",
    "cut off from the store",
    "database read-only",
    "fenced out",
    "freeze",
    "reply late",
    "reply lost after the commit",
    "request lost",
    "restarted after a failover",
    "slow",
    "stop",
    "the lease's connection hangs",
    "store down",
    "store throttles",
    "wall clock steps",
];

/// The same for [`Suite::Commands`].
const COMMAND_KINDS: [&str; 37] = [
    "a change of settings reached both versions",
    "a cron run was on time",
    "a deploy waited for a grant",
    "a due run went between a request's attempts",
    "a leader promoted a canary",
    "a leader rolled back",
    "a leader was asked to step down",
    "a new leader kept a recorded interval",
    "a plugin was redeployed",
    "a removal cancelled a request",
    "a request failed",
    "a request failed all its items",
    "a request stood in for a due run",
    "a request succeeded",
    "a request succeeded in a later attempt",
    "a request succeeded with failed items",
    "a request used all its attempts",
    "a request went between a scheduled run's ticks",
    "a requested tick had more without work",
    "a requested tick trapped",
    "a requested tick was interrupted",
    "a revocation missed by a slash",
    "a revocation reached both versions",
    "a running request was cancelled",
    "a scheduled tick asked for a retry",
    "a scheduled tick failed all its items",
    "a scheduled tick had more without work",
    "a scheduled tick trapped",
    "a scheduled tick was rejected",
    "a wait confirmed a change",
    "a waiting request was cancelled",
    "an interrupted request kept all its attempts",
    "an interval was on time",
    "the leases were frozen",
    "the operator promoted a canary",
    "the operator rolled back",
    "the operator withdrew a candidate",
];

/// A family of plans.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Suite {
    /// [`Plan::of`].
    #[default]
    Faults,
    /// [`Plan::with_commands`].
    Commands,
    /// Merges, trims, deletes, holds and undeletes of streams with composites.
    Trash,
    /// Lost and outdated databases, forks, damaged backups, rehearsals and restores.
    Disasters,
    /// Jobs, failovers, truncation, restores, copies and wrong stores without PicoMQ.
    Standalone,
    /// Jobs with effects, run ids, attempts and deadlines, whose service and leaders fail.
    Jobs,
    /// Files of jobs that are applied, interrupted and repeated, between other commands.
    Apply,
    /// The health that commands and the API show, while jobs and leaders fail.
    Health,
    /// Keyed SQL jobs that wait for connections, keys and the store, or may have committed.
    Waits,
    /// Requests and statements without a key, under changes, passes, lost replies and crashes.
    Repeats,
}

impl Suite {
    /// All suites.
    pub const ALL: [Self; 10] = [
        Self::Faults,
        Self::Commands,
        Self::Trash,
        Self::Disasters,
        Self::Standalone,
        Self::Jobs,
        Self::Apply,
        Self::Health,
        Self::Waits,
        Self::Repeats,
    ];

    /// The beginning of its test's name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Faults => "random_faults",
            Self::Commands => "random_commands",
            Self::Trash => "random_deletions",
            Self::Disasters => "random_disasters",
            Self::Standalone => "random_standalone",
            Self::Jobs => "random_jobs",
            Self::Apply => "random_files",
            Self::Health => "random_health",
            Self::Waits => "random_waits",
            Self::Repeats => "random_repeats",
        }
    }

    /// A seed's plan.
    pub fn plan(self, seed: u64) -> Plan {
        match self {
            Self::Faults => Plan::of(seed),
            Self::Commands => Plan::with_commands(seed),
            Self::Trash => trash::plan(seed),
            Self::Disasters => disaster::plan(seed),
            Self::Standalone
            | Self::Jobs
            | Self::Apply
            | Self::Health
            | Self::Waits
            | Self::Repeats => standalone::plan(seed),
        }
    }

    /// Runs one plan. With `verbose`, it prints the events.
    pub fn run(self, plan: &Plan, verbose: bool) -> Outcome {
        match self {
            Self::Faults | Self::Commands => run(plan, verbose),
            Self::Trash => trash::run(plan),
            Self::Disasters => disaster::run(plan),
            Self::Standalone => standalone::run(plan),
            Self::Jobs => disaster::jobs::run(plan),
            Self::Apply => disaster::apply::run(plan),
            Self::Health => disaster::jobs::health::run(plan),
            Self::Waits => standalone::waits::run(plan),
            Self::Repeats => standalone::repeats::run(plan),
        }
    }

    fn kinds(self) -> &'static [&'static str] {
        match self {
            Self::Faults => &KINDS,
            Self::Commands => &COMMAND_KINDS,
            Self::Trash => &trash::KINDS,
            Self::Disasters => &disaster::KINDS,
            Self::Standalone => &standalone::KINDS,
            Self::Jobs => &crate::jobs::KINDS,
            Self::Apply => &crate::jobs_file::KINDS,
            Self::Health => &crate::jobs::health::KINDS,
            Self::Waits => &standalone::waits::KINDS,
            Self::Repeats => &standalone::repeats::KINDS,
        }
    }

    /// A campaign with at least this many seeds must cover all of its kinds of event.
    fn seeds_to_cover(self) -> u64 {
        match self {
            Self::Apply => 50,
            Self::Waits | Self::Repeats => 300,
            Self::Standalone | Self::Jobs | Self::Health => 500,
            _ => 1000,
        }
    }
}

/// The number of seeds between progress messages.
const PROGRESS: u64 = 1000;

/// A worker process stops after this many failures.
const ENOUGH: usize = 5;

/// Reads a number from an environment variable. Returns `None` if it is unset or empty.
///
/// # Panics
/// If the value is not a whole number.
pub fn number(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok().filter(|text| !text.is_empty())?;
    let number = text.parse();
    Some(number.unwrap_or_else(|_| panic!("{name} is {text:?}, and must be a whole number")))
}

/// The environment variable that lists the faults to keep, by index in the seed's plan.
const KEEP: &str = "AEDILE_SIM_KEEP";

/// Returns the seed's plan, limited to the faults listed in [`KEEP`] if that is set.
fn plan(suite: Suite, seed: u64) -> Plan {
    let plan = suite.plan(seed);
    let Ok(kept) = std::env::var(KEEP) else {
        return plan;
    };
    let positions = kept.split(',').filter(|position| !position.is_empty());
    let positions = positions.map(|position| {
        let position = position.trim().parse::<usize>();
        position.unwrap_or_else(|_| panic!("{KEEP} is {kept:?}, and must be numbers with commas"))
    });
    plan.keep(&positions.collect::<Vec<_>>())
}

/// Returns the shell command that reproduces a plan.
fn again(suite: Suite, plan: &Plan) -> String {
    let kept = plan.kept.as_ref().map(|kept| {
        let kept: Vec<String> = kept.iter().map(ToString::to_string).collect();
        format!(" {KEEP}={}", kept.join(","))
    });
    format!(
        "AEDILE_SIM_SEED={}{} cargo test --workspace --test simulation -- --nocapture {}",
        plan.seed,
        kept.unwrap_or_default(),
        suite.name()
    )
}

/// Minimises a failing plan by removing faults as long as it still fails: half of them at a
/// time at first, then smaller groups.
fn shrink(suite: Suite, plan: Plan, violation: (Duration, String)) -> (Plan, (Duration, String)) {
    let all: Vec<usize> = (0..plan.faults.len()).collect();
    let seed = plan.seed;
    let mut kept = plan.kept.clone().unwrap_or(all);
    let mut found = (plan, violation);
    let mut size = kept.len().div_ceil(2).max(1);
    loop {
        let mut start = 0;
        let mut shorter = false;
        while start < kept.len() {
            let mut fewer = kept.clone();
            fewer.drain(start..(start + size).min(kept.len()));
            let plan = suite.plan(seed).keep(&fewer);
            if let Some(violation) = suite.run(&plan, false).violation {
                found = (plan, violation);
                kept = fewer;
                shorter = true;
            } else {
                start += size;
            }
        }
        if size == 1 && !shorter {
            return found;
        }
        size = size.div_ceil(2).max(1);
    }
}

/// Which seeds to run, and in how many processes.
#[derive(Clone, Copy, Debug)]
pub struct Campaign {
    /// The plans to run.
    pub suite: Suite,
    /// The first seed.
    pub first: u64,
    /// The number of seeds.
    pub seeds: u64,
    /// The number of parallel worker processes.
    pub processes: usize,
}

/// The results of a campaign.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Ended {
    suite: Suite,
    /// The number of seeds run.
    pub seeds: u64,
    /// The elapsed real time.
    pub took: Duration,
    /// The simulated time and description of each violation, by seed.
    pub failures: BTreeMap<u64, (Duration, String)>,
    /// How often each kind of fault took effect, summed over all seeds.
    pub fired: BTreeMap<String, u64>,
}

impl Campaign {
    /// Reads the first seed from `AEDILE_SIM_SEED`, the seed count from `AEDILE_SIM_SEEDS`
    /// and the process count from `AEDILE_SIM_PROCESSES`. The seed count defaults to 1 if a
    /// first seed is set, and to `seeds` otherwise.
    pub fn from_environment(suite: Suite, seeds: u64) -> Self {
        let first = number("AEDILE_SIM_SEED");
        let alone = first.map(|_| 1);
        let processes = number("AEDILE_SIM_PROCESSES").and_then(|all| all.try_into().ok());
        let cores = || thread::available_parallelism().map_or(1, |cores| cores.get());
        Self {
            suite,
            first: first.unwrap_or(1),
            seeds: number("AEDILE_SIM_SEEDS").or(alone).unwrap_or(seeds),
            processes: processes.unwrap_or_else(cores).max(1),
        }
    }

    /// Divides the seeds among worker processes and merges their results. `binary` is the
    /// executable built from `src/main.rs`.
    ///
    /// # Panics
    /// If a worker exits without reporting its results.
    pub fn run(&self, binary: &Path) -> Ended {
        let began = SystemClock.boot();
        let spawn = |share: usize| {
            Command::new(binary)
                .arg(self.suite.name())
                .args([self.first + share as u64, self.first + self.seeds].map(|n| n.to_string()))
                .arg(self.processes.to_string())
                .stdout(Stdio::piped())
                .spawn()
                .expect("a process")
        };
        let shares: Vec<_> = (0..self.processes).map(spawn).collect();
        let mut ended = Ended {
            suite: self.suite,
            ..Ended::default()
        };
        for share in shares {
            let output = share.wait_with_output().expect("its words");
            let verbose = serde_json::from_slice(&output.stdout);
            ended.join(verbose.unwrap_or_else(|error| panic!("{}: {error}", output.status)));
        }
        ended.took = SystemClock.boot().since(began);
        ended
    }
}

/// Runs every `step`th seed in `first..end`.
pub fn share(suite: Suite, first: u64, end: u64, step: usize) -> Ended {
    let verbose = std::env::var_os("AEDILE_SIM_VERBOSE").is_some();
    let mut ended = Ended {
        suite,
        ..Ended::default()
    };
    for seed in (first..end).step_by(step) {
        if verbose {
            eprintln!("seed {seed}");
        }
        ended.add(seed, suite.run(&plan(suite, seed), verbose));
        if ended.failures.len() >= ENOUGH {
            break;
        }
    }
    ended
}

impl Ended {
    fn add(&mut self, seed: u64, outcome: Outcome) {
        self.seeds += 1;
        for (what, times) in outcome.fired {
            *self.fired.entry(what.to_owned()).or_default() += times;
        }
        if let Some(violation) = outcome.violation {
            // Report the failure immediately, because the campaign may run for a long time.
            eprintln!("seed {seed}: {}", violation.1);
            self.failures.insert(seed, violation);
        }
        if self.seeds.is_multiple_of(PROGRESS) {
            eprintln!(
                "{} seeds up to {seed}, {} failed",
                self.seeds,
                self.failures.len()
            );
        }
    }

    fn join(&mut self, other: Self) {
        self.seeds += other.seeds;
        self.failures.extend(other.failures);
        for (what, times) in other.fired {
            *self.fired.entry(what).or_default() += times;
        }
    }

    /// Returns the [`KINDS`] that never occurred. Always empty for a short campaign.
    pub fn lacking(&self) -> Vec<&'static str> {
        let kinds = self
            .suite
            .kinds()
            .iter()
            .copied()
            .filter(|_| self.seeds >= self.suite.seeds_to_cover());
        kinds
            .filter(|kind| !self.fired.contains_key(*kind))
            .collect()
    }

    /// Whether every seed passed and every required event occurred, and a line that says so.
    /// Workers stop after a few failures, so fewer seeds than `requested` may have run.
    pub fn evidence(&self, requested: u64) -> (evidence::Outcome, String) {
        let mut problems = Vec::new();
        if !self.failures.is_empty() {
            let seeds: Vec<_> = self.failures.keys().map(u64::to_string).collect();
            problems.push(format!("failed seeds: {}", seeds.join(", ")));
        }
        if self.seeds < requested {
            problems.push(format!("{} did not run", requested - self.seeds));
        }
        let lacking = self.lacking();
        if !lacking.is_empty() {
            problems.push(format!("never happened: {}", lacking.join(", ")));
        }
        let passed = self.seeds - self.failures.len() as u64;
        let seconds = self.took.as_secs();
        let figure = format!("{passed} of {requested} seeds passed in {seconds} s");
        if problems.is_empty() {
            (evidence::Outcome::Passed, figure)
        } else {
            let problems = problems.join("; ");
            (evidence::Outcome::Failed, format!("{figure}; {problems}"))
        }
    }

    /// Describes each failure with a command to reproduce it. The first failure is reduced
    /// to the faults that it needs.
    pub fn advice(&self) -> String {
        let mut lines = Vec::new();
        for (position, (seed, violation)) in self.failures.iter().enumerate() {
            let mut found = (plan(self.suite, *seed), violation.clone());
            if position == 0 {
                found = shrink(self.suite, found.0, found.1);
            }
            let (plan, (at, what)) = found;
            lines.push(format!("{what}, after {:.3} s:", at.as_secs_f64()));
            lines.push(again(self.suite, &plan));
        }
        lines.join("\n")
    }
}

impl fmt::Display for Ended {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let each = self.took.as_secs_f64() * 1e3 / self.seeds.max(1) as f64;
        writeln!(
            f,
            "{} seeds in {:.1} s, {each:.1} ms each",
            self.seeds,
            self.took.as_secs_f64()
        )?;
        for (what, times) in &self.fired {
            writeln!(f, "{times:>9} {what}")?;
        }
        Ok(())
    }
}
