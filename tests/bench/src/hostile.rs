//! A node with hostile plugins.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use aedile_clock::SharedClock;
use aedile_engine::{Engine, EngineOptions, Grant};
use aedile_lease::{Keeper, LeaseOptions};
use aedile_log::{Log, LogOptions};
use aedile_runtime::{
    Builtin, Parts, PluginSettings, Role, Runtime, RuntimeHandle, RuntimeOptions, Status,
};
use aedile_storage::{Store, StoreOptions};
use aedile_tests_engine::guest;
use anyhow::Context as _;
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use crate::other;

const CLEANER: &[u8] = include_bytes!("../../../host/builtins/modules/cleaner.wasm");
const EXPIRY: &[u8] = include_bytes!("../../../host/builtins/modules/expiry.wasm");

/// The lease renewal interval.
pub(crate) const INTERVAL: Duration = Duration::from_millis(50);

/// The timeout when waiting for the node.
const LIMIT: Duration = Duration::from_secs(600);

/// The settings for a node in a child process.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Input {
    /// The database URL.
    pub(crate) url: String,
    /// The plugins to put in the node's plugin directory.
    pub(crate) guests: Vec<String>,
}

/// Runs a node with hostile plugins until standard input closes.
pub(crate) async fn run(clock: &SharedClock, input: &Input) -> anyhow::Result<()> {
    let node = Node::start(clock, &input.url).await?;
    node.have(&input.guests).await?;
    other::ready().cancelled().await;
    node.stop().await;
    Ok(())
}

/// A node that ticks its built-in plugins ten times a second each.
pub(crate) struct Node {
    runtime: RuntimeHandle,
    clock: SharedClock,
    dir: TempDir,
}

impl Node {
    /// Starts a node and waits until it holds the lease.
    pub(crate) async fn start(clock: &SharedClock, url: &str) -> anyhow::Result<Self> {
        let dir = TempDir::new()?;
        let node = Self {
            runtime: start(clock, url, dir.path()).await?,
            clock: clock.clone(),
            dir,
        };
        node.until(|status| status.role == Role::Holder).await?;
        Ok(node)
    }

    /// Makes `guests` the only plugins besides the built-in ones, and waits until each has
    /// ticked or been rejected.
    pub(crate) async fn have(&self, guests: &[String]) -> anyhow::Result<()> {
        place(&self.dir.path().join("plugins"), guests)?;
        self.until(|status| {
            let ticked = status.plugins.iter().filter(|plugin| plugin.ticks > 0);
            ticked.count() + status.problems.len() == 2 + guests.len()
        })
        .await
    }

    pub(crate) async fn stop(self) {
        self.runtime.stop().await;
    }

    async fn until(&self, holds: impl Fn(&Status) -> bool) -> anyhow::Result<()> {
        let mut watch = self.runtime.watch();
        let reached = watch.wait_for(|status| holds(status));
        let reached = self.clock.timeout(LIMIT, reached).await;
        reached.context("the node does not get there")??;
        Ok(())
    }
}

fn place(plugins: &Path, guests: &[String]) -> anyhow::Result<()> {
    for entry in std::fs::read_dir(plugins)? {
        std::fs::remove_file(entry?.path())?;
    }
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

async fn start(clock: &SharedClock, url: &str, dir: &Path) -> anyhow::Result<RuntimeHandle> {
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
        let mut settings = PluginSettings::default();
        settings.schedule.interval = Some(Duration::from_millis(100));
        settings.schedule.jitter = Some(Duration::ZERO);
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
        ..RuntimeOptions::default()
    };
    Ok(Runtime::start(options, parts).await?)
}
