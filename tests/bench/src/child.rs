//! Tasks that run in a child process of the benchmark binary, because memory usage is measured
//! per process.

use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;

use aedile_clock::{SharedClock, SystemClock};
use aedile_engine::{Engine, EngineOptions, Grants, Limits, Plugin, TickEnd};
use aedile_log::{Log, LogOptions, MetaUrl, Reader};
use aedile_state::State;
use aedile_tests_support::guests::Double;
use anyhow::Context as _;
use serde::{Deserialize, Serialize};

use crate::benchmarks::engine;
use crate::{hostile, node};

/// A shipped Rust plugin.
pub(crate) const KV_TTL: &[u8] = include_bytes!("../../../host/builtins/modules/kv_ttl.wasm");

/// A task for a child process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Task {
    /// Decode a snapshot payload from a file.
    Decode,
    /// Open a client of a database, as `aedile run` does.
    Open,
    /// Read a database's state, as `aedile status` does.
    Read,
    /// Load a given number of plugins and tick each once.
    Plugins,
    /// Sweep a store for orphans.
    Sweep,
    /// Sweep a store and delete all its orphans.
    DeleteOrphans,
    /// Record the composites, and delete their leaked parts.
    Reclaim,
    /// Measure a store, as `aedile usage` does.
    Usage,
    /// List a store's keys without processing them.
    List,
    /// Archive a snapshot.
    Archive,
    /// Restore a database from the archive.
    Restore,
    /// Drain the destroyed queue.
    Drain,
    /// Run the cleaner until standard input closes.
    Clean,
    /// Run every hostile plugin until standard input ends.
    Hostile,
}

impl Task {
    pub(crate) fn word(self) -> String {
        let value = clap::ValueEnum::to_possible_value(&self);
        value.map_or_else(String::new, |value| value.get_name().to_owned())
    }
}

/// The time and memory that a task used.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Report {
    /// The elapsed time, in seconds.
    pub seconds: f64,
    /// The lasting increase in resident memory, in bytes.
    pub resident: u64,
    /// The process's peak resident memory, in bytes.
    pub peak: u64,
    /// The number of items processed, or of live objects, to verify that the right state was
    /// loaded.
    pub objects: usize,
    /// The CPU time in seconds, for tasks that measure it.
    pub cpu: f64,
    /// The longest time between two renewals of the lease, in seconds, for tasks that measure it.
    pub renewal: f64,
}

/// Runs a task in this process and prints its report.
///
/// # Errors
/// The task fails.
pub async fn run(task: Task, input: &str) -> anyhow::Result<()> {
    let clock: SharedClock = Arc::new(SystemClock);
    let payload = match task {
        Task::Decode => std::fs::read(input)?,
        Task::Clean => return node::clean(&clock, serde_json::from_str(input)?).await,
        Task::Hostile => return hostile::run(&clock, &serde_json::from_str(input)?).await,
        _ => Vec::new(),
    };
    let (mut cpu, mut renewal) = (0.0, 0.0);
    let before = resident("VmRSS")?;
    let start = clock.boot();
    let (seconds, objects, resident) = match task {
        Task::Decode => {
            let state = State::new().restore(&payload)?;
            report_of(&clock, start, before, &state)?
        }
        Task::Open => {
            let url: MetaUrl = input.parse()?;
            let log = Log::open(&url, LogOptions::default(), clock.clone()).await?;
            let report_of = report_of(&clock, start, before, &log.view().state)?;
            log.close().await;
            report_of
        }
        Task::Read => {
            let url: MetaUrl = input.parse()?;
            let reader = Reader::open(&url, &clock).await?;
            let view = reader.view().await?;
            let report_of = report_of(&clock, start, before, &view.state)?;
            reader.close().await;
            report_of
        }
        Task::Plugins => {
            let plugins = plugins(&clock, input.parse()?).await?;
            let seconds = clock.boot().since(start).as_secs_f64();
            let resident = resident("VmRSS")?.saturating_sub(before);
            (seconds, plugins.len(), resident)
        }
        Task::Sweep | Task::DeleteOrphans => {
            let deletes = task == Task::DeleteOrphans;
            let listed = node::sweep(&clock, serde_json::from_str(input)?, deletes).await?;
            (clock.boot().since(start).as_secs_f64(), listed, 0)
        }
        Task::Reclaim => {
            let waiting = node::reclaim(&clock, serde_json::from_str(input)?).await?;
            (clock.boot().since(start).as_secs_f64(), waiting, 0)
        }
        Task::Usage => {
            let listed = node::usage(&clock, serde_json::from_str(input)?).await?;
            (clock.boot().since(start).as_secs_f64(), listed, 0)
        }
        Task::List => {
            let listed = node::list(&clock, serde_json::from_str(input)?).await?;
            (clock.boot().since(start).as_secs_f64(), listed, 0)
        }
        Task::Archive => {
            let (seconds, longest) = node::archive(&clock, serde_json::from_str(input)?).await?;
            renewal = longest;
            (seconds, 0, 0)
        }
        Task::Restore => {
            let streams = node::restore(serde_json::from_str(input)?).await?;
            (clock.boot().since(start).as_secs_f64(), streams, 0)
        }
        Task::Drain => {
            let drained = node::drain(&clock, serde_json::from_str(input)?).await?;
            cpu = drained.cpu;
            (drained.seconds, drained.objects, 0)
        }
        Task::Clean | Task::Hostile => (0.0, 0, 0),
    };
    let report = Report {
        seconds,
        resident,
        peak: self::resident("VmHWM")?,
        objects,
        cpu,
        renewal,
    };
    println!("{}", serde_json::to_string(&report)?);
    Ok(())
}

/// Loads and ticks `count` copies of one module, which share its compiled code.
async fn plugins(clock: &SharedClock, count: usize) -> anyhow::Result<Vec<Plugin>> {
    let engine = Engine::new(EngineOptions::default(), clock.clone())?;
    let mut plugins = Vec::with_capacity(count);
    for _ in 0..count {
        let plugin = engine.load(KV_TTL, &Grants::all()).await?;
        let (input, control) = (engine::input(&plugin), engine::control());
        let host = Box::new(Double::default());
        let tick = plugin.tick(input, host, &Limits::default(), control).await;
        anyhow::ensure!(matches!(tick.end, TickEnd::Done(_)), "{}", tick.end);
        plugins.push(plugin);
    }
    Ok(plugins)
}

fn report_of(
    clock: &SharedClock,
    start: aedile_clock::BootInstant,
    before: u64,
    state: &State,
) -> anyhow::Result<(f64, usize, u64)> {
    let seconds = clock.boot().since(start).as_secs_f64();
    let resident = resident("VmRSS")?.saturating_sub(before);
    Ok((seconds, state.counts().live_objects(), resident))
}

/// A line of `/proc/self/status`, in bytes.
fn resident(name: &str) -> anyhow::Result<u64> {
    let status = std::fs::read_to_string("/proc/self/status")
        .context("resident memory is read from /proc, which Linux has")?;
    let kilobytes = status
        .lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
        .and_then(|rest| rest.trim().strip_suffix("kB")?.trim().parse::<u64>().ok())
        .with_context(|| format!("{name} in /proc/self/status"))?;
    Ok(kilobytes * 1024)
}

/// Runs a task in a child process and returns its report.
///
/// # Errors
/// The child fails. Its error output goes to this process's standard error.
pub async fn spawn(binary: &Path, task: Task, input: &str) -> anyhow::Result<Report> {
    let output = tokio::process::Command::new(binary)
        .args(["child", &task.word(), input])
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?
        .wait_with_output()
        .await?;
    anyhow::ensure!(
        output.status.success(),
        "the child ended with {}",
        output.status
    );
    Ok(serde_json::from_slice(&output.stdout)?)
}
