//! Measures a plugin's resource usage against its limits.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use aedile_control::RunOutcome;
use aedile_control::model::not_exercised::{DataSource, NotExercised};
use aedile_engine::{Engine, EngineError, EngineOptions};
use aedile_guard::backend::{Answers, Backend as _};
use aedile_runtime::scheduler::TickResult;
use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};

use super::journal::{Boundary, Journal, lock};
use super::runner::Runner;
use super::scenario::Scenario;
use super::{Subject, TestEnvironment, TrialError};

/// The usage of one resource and its limit.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Share {
    /// The resource, named after its limit if it has one.
    pub what: String,
    /// The unit of `used` and `limit`.
    pub unit: String,
    /// The amount used.
    pub used: f64,
    /// The limit, if any.
    pub limit: Option<f64>,
}

impl Share {
    /// Usage as a percentage of the limit.
    pub fn percent(&self) -> Option<f64> {
        self.limit
            .filter(|limit| *limit > 0.0)
            .map(|limit| 100.0 * self.used / limit)
    }
}

/// The measured resource usage of a plugin's ticks.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Measured {
    /// The plugin's name.
    pub plugin: String,
    /// Its version.
    pub version: String,
    /// Digest of its module.
    pub digest: String,
    /// Ticks that were timed, each on the captured state.
    pub runs: usize,
    /// Time to compile the module, in milliseconds.
    pub load_ms: f64,
    /// The outcome of the first tick.
    pub outcome: RunOutcome,
    /// The first tick's summary or error message.
    pub text: String,
    /// The invented answers on which that summary rests. With any, it is no result.
    #[serde(default)]
    pub unseen: Vec<DataSource>,
    /// Median CPU time per tick, in microseconds.
    pub cpu_us: f64,
    /// 99th percentile of CPU time per tick, in microseconds.
    pub cpu_p99_us: f64,
    /// Median wall time per tick, in microseconds.
    pub wall_us: f64,
    /// Instructions of one tick, in wasmtime's unit of fuel: the same on every
    /// machine.
    pub fuel: u64,
    /// Host call traffic in one tick.
    pub boundary: Boundary,
    /// The usage and limit of each resource.
    pub shares: Vec<Share>,
}

impl Measured {
    /// Whether its tick failed.
    pub fn failed(&self) -> bool {
        !self.outcome.is_success()
    }
}

/// A measurement could not be started.
#[derive(Debug, thiserror::Error)]
pub enum MeasureError {
    /// The plugin does not load.
    #[error(transparent)]
    Trial(#[from] TrialError),
    /// The engine that counts instructions does not start.
    #[error(transparent)]
    Engine(#[from] EngineError),
}

/// Times `runs` ticks, each starting from the captured state, and runs one more to count
/// instructions. Also returns what invented answers have left unmeasured.
///
/// # Errors
/// The plugin does not load, or an engine does not start.
// Boxed, so that a calling crate does not compile the plugin host again.
#[inline(never)]
pub fn measure_scenario<'a>(
    environment: &'a TestEnvironment,
    subject: &'a Subject,
    runs: usize,
    scenario: Scenario,
) -> BoxFuture<'a, Result<(Measured, Vec<NotExercised>), MeasureError>> {
    Box::pin(measure_runs(environment, subject, runs, scenario))
}

async fn measure_runs(
    environment: &TestEnvironment,
    subject: &Subject,
    runs: usize,
    scenario: Scenario,
) -> Result<(Measured, Vec<NotExercised>), MeasureError> {
    let began = environment.clock.boot();
    let runner = Runner::in_scenario(environment, subject, scenario.clone()).await?;
    let load = environment.clock.boot().since(began);
    let mut cpu = Vec::with_capacity(runs);
    let mut wall = Vec::with_capacity(runs);
    let mut measured = Measured {
        runs,
        load_ms: load.as_secs_f64() * 1e3,
        ..Measured::default()
    };
    let mut peak = 0;
    let mut not_exercised = Vec::new();
    for run in 0..runs.max(1) {
        let (ticked, boundary, answers) = once(&runner, run > 0).await;
        if run == 0 {
            measured.outcome = ticked.end.outcome;
            measured.text = ticked.end.text.clone();
            if ticked.end.failure.is_none() {
                measured.unseen = answers.unseen(runner.loaded.is_builtin);
            }
            measured.boundary = boundary;
            let failure = if measured.failed() {
                Some(measured.text.as_str())
            } else {
                None
            };
            not_exercised = answers.not_exercised(failure);
        }
        peak = peak.max(ticked.usage.peak_memory);
        cpu.push(ticked.usage.cpu);
        wall.push(ticked.took);
    }
    cpu.sort_unstable();
    wall.sort_unstable();
    measured.cpu_us = micros(quantile(&cpu, 50));
    measured.cpu_p99_us = micros(quantile(&cpu, 99));
    measured.wall_us = micros(quantile(&wall, 50));
    let counting = EngineOptions {
        count_fuel: true,
        ..environment.engine.options().clone()
    };
    let counted = TestEnvironment {
        engine: Arc::new(Engine::new(counting, environment.clock.clone())?),
        ..environment.clone()
    };
    let counted = Runner::in_scenario(&counted, subject, scenario).await?;
    let (ticked, ..) = once(&counted, true).await;
    measured.fuel = ticked.usage.fuel;
    let plugin = &runner.loaded.plugin;
    measured.plugin.clone_from(&plugin.manifest().name);
    measured.version = plugin.manifest().version.to_string();
    measured.digest = plugin.digest().to_owned();
    let limits = subject.settings.limits.applied();
    measured.shares = vec![
        share("fuel", "instructions", measured.fuel as f64, None),
        share(
            "cpu",
            "ms",
            measured.cpu_p99_us / 1e3,
            Some(millis(limits.cpu)),
        ),
        share(
            "wall",
            "ms",
            micros(quantile(&wall, 99)) / 1e3,
            Some(millis(limits.wall)),
        ),
        share("memory", "bytes", peak as f64, Some(limits.memory as f64)),
        share(
            "host-call-bytes",
            "bytes",
            measured.boundary.largest as f64,
            Some(limits.host_call_bytes as f64),
        ),
        share(
            "to the host",
            "bytes",
            measured.boundary.to_host as f64,
            None,
        ),
        share(
            "to the plugin",
            "bytes",
            measured.boundary.to_plugin as f64,
            None,
        ),
        share(
            "log-bytes",
            "bytes",
            measured.boundary.log as f64,
            Some(limits.log_bytes as f64),
        ),
        share(
            "commands",
            "commands",
            ticked.usage.commands as f64,
            Some(limits.commands as f64),
        ),
        share(
            "storage-operations",
            "requests",
            ticked.usage.storage_operations as f64,
            Some(limits.storage_operations as f64),
        ),
        share(
            "module",
            "bytes",
            subject.bytes.len() as f64,
            Some(EngineOptions::default().module_bytes as f64),
        ),
    ];
    Ok((measured, not_exercised))
}

fn share(what: &str, unit: &str, used: f64, limit: Option<f64>) -> Share {
    Share {
        what: what.to_owned(),
        unit: unit.to_owned(),
        used,
        limit,
    }
}

/// One tick of a new holder on the captured state.
async fn once(runner: &Runner<'_>, quiet: bool) -> (TickResult, Boundary, Answers) {
    let journal = if quiet {
        Journal::quiet()
    } else {
        Journal::default()
    };
    let journal = Arc::new(Mutex::new(journal));
    let tasks = runner.holder(runner.start());
    let view = tasks.guards.backend.latest();
    let ticked = runner.tick(&tasks, &journal, view).await;
    let boundary = lock(&journal).boundary.clone();
    let mut answers = tasks.guards.backend.take_effects().answers;
    let answers = answers.remove(runner.loaded.name()).unwrap_or_default();
    (ticked, boundary, answers)
}

fn quantile(sorted: &[Duration], percent: usize) -> Duration {
    let rank = (sorted.len() * percent).div_ceil(100).saturating_sub(1);
    sorted.get(rank).copied().unwrap_or_default()
}

fn micros(time: Duration) -> f64 {
    time.as_secs_f64() * 1e6
}

fn millis(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}
