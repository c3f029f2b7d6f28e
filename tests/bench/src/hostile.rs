//! A node with hostile plugins.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use aedile_clock::SharedClock;
use aedile_control::{Builtin, JobSpec, Role, RuntimeOptions, Status};
use aedile_engine::{Engine, EngineOptions, Grant};
use aedile_lease::{Keeper, LeaseOptions};
use aedile_log::{Log, LogOptions};
use aedile_outbound::Services;
use aedile_runtime::{Parts, Runtime, RuntimeHandle};
use aedile_storage::{Store, StoreOptions};
use aedile_tests_support::guests::guest;
use anyhow::Context as _;
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use crate::durations::Durations;
use crate::other;

const CLEANER: &[u8] = include_bytes!("../../../host/builtins/modules/cleaner.wasm");
const EXPIRY: &[u8] = include_bytes!("../../../host/builtins/modules/expiry.wasm");

/// The lease renewal interval.
const INTERVAL: Duration = Duration::from_millis(50);

/// The timeout when waiting for the node.
const LIMIT: Duration = Duration::from_secs(600);

/// The settings for a node in a child process.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Input {
    /// The database URL.
    pub(crate) url: String,
    /// The longest delay before a failed plugin is retried.
    pub(crate) retry: Duration,
}

/// A request to the child process, which replies with the [`Latencies`] seen while serving it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    /// Add these plugins, and wait until each has ticked or been rejected.
    Load(Vec<String>),
    /// Keep running for this long.
    Measure(Duration),
}

/// 99th percentiles, in microseconds.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Latencies {
    pub(crate) tick: f64,
    pub(crate) renewal: f64,
}

/// Runs a node and serves [`Request`]s until standard input closes.
pub(crate) async fn run(clock: &SharedClock, input: &Input) -> anyhow::Result<()> {
    let durations = Durations::collect()?;
    let node = Node::start(clock, input).await?;
    let served = other::serve(async |request| {
        durations.take();
        match request {
            Request::Load(guests) => node.load(&guests).await?,
            Request::Measure(window) => clock.sleep(window).await,
        }
        // A short window on a busy machine can pass without a sample.
        node.until(|_| durations.has_both()).await?;
        let (ticks, renewals) = durations.take();
        Ok(Latencies {
            tick: ticks.quantile(0.99),
            renewal: renewals.quantile(0.99),
        })
    })
    .await;
    node.runtime.stop().await;
    served
}

/// A node that ticks its built-in plugins ten times a second each.
struct Node {
    runtime: RuntimeHandle,
    clock: SharedClock,
    dir: TempDir,
}

impl Node {
    /// Starts a node and waits until it holds the lease.
    async fn start(clock: &SharedClock, input: &Input) -> anyhow::Result<Self> {
        let dir = TempDir::new()?;
        let node = Self {
            runtime: start(clock, input, dir.path()).await?,
            clock: clock.clone(),
            dir,
        };
        node.until(|status| status.role == Role::Holder).await?;
        Ok(node)
    }

    async fn load(&self, guests: &[String]) -> anyhow::Result<()> {
        place(&self.dir.path().join("plugins"), guests)?;
        self.until(|status| {
            let ticked = status.plugins.iter().filter(|plugin| plugin.ticks > 0);
            ticked.count() + status.problems.len() == 2 + guests.len()
        })
        .await
    }

    async fn until(&self, holds: impl Fn(&Status) -> bool) -> anyhow::Result<()> {
        let mut watch = self.runtime.watch();
        let reached = watch.wait_for(|status| holds(status));
        let reached = self.clock.timeout(LIMIT, reached).await;
        reached.context("timed out waiting for the node")??;
        Ok(())
    }
}

fn place(plugins: &Path, guests: &[String]) -> anyhow::Result<()> {
    let grants: Vec<String> = Grant::all().map(|grant| format!("\"{grant}\"")).collect();
    for name in guests {
        let settings = format!("grants = [{}]\n[limits]\ncpu = \"1s\"\n", grants.join(","));
        std::fs::write(plugins.join(format!("{name}.toml")), settings)?;
        let incoming = plugins.join(".incoming");
        std::fs::write(&incoming, guest(name))?;
        std::fs::rename(incoming, plugins.join(format!("{name}.wasm")))?;
    }
    Ok(())
}

async fn start(clock: &SharedClock, input: &Input, dir: &Path) -> anyhow::Result<RuntimeHandle> {
    let url = &input.url;
    for name in ["objects", "plugins"] {
        std::fs::create_dir(dir.join(name))?;
    }
    let mut lease = LeaseOptions::new(url.to_owned(), "a");
    lease.interval = INTERVAL;
    let store = format!("-2@file://{}", dir.join("objects").display()).parse()?;
    let parts = Parts {
        clock: clock.clone(),
        engine: Arc::new(Engine::new(EngineOptions::default(), clock.clone())?),
        log: Log::open(&url.parse()?, LogOptions::default(), clock.clone()).await?,
        keeper: Keeper::start(lease, clock.clone())?,
        store: Store::open(&store, StoreOptions::default(), clock.clone())?,
    };
    let builtin = |name: &str, bytes: &[u8]| {
        let mut settings = JobSpec::default();
        settings.schedule.interval_ms = Some(100);
        settings.schedule.jitter_ms = Some(0);
        Builtin {
            name: name.to_owned(),
            bytes: bytes.into(),
            settings,
        }
    };
    let options = RuntimeOptions {
        node: "a".to_owned(),
        builtins: vec![builtin("cleaner", CLEANER), builtin("expiry", EXPIRY)],
        plugin_dir: Some(dir.join("plugins")),
        failures: 1,
        quarantine: input.retry,
        ..RuntimeOptions::default()
    };
    Ok(Runtime::start(options, parts, Services::default()).await?)
}
