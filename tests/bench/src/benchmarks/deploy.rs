//! Measures the time from a deployment to the new version's first tick.

use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use aedile_control as control;
use aedile_control::{Action, ModuleRef, Record, RuntimeOptions, StoredModule, WriteOutcome};
use aedile_engine::{Engine, EngineOptions};
use aedile_lease::{Keeper, LeaseOptions};
use aedile_log::{Log, LogOptions, MetaUrl};
use aedile_outbound::Services;
use aedile_runtime::{Parts, Runtime, RuntimeHandle};
use aedile_storage::{StorageUri, Store, StoreOptions};
use aedile_tests_support::databases::{Database, Kind};
use anyhow::Context as _;
use tempfile::TempDir;

use crate::{Bar, Context, Measurement, Samples, Unit};

pub(super) const ABOUT: &str = "Three nodes share a database and a directory. Each run uploads \
and deploys a different module with 500 KB of code, and ends when its first tick writes a key. \
This includes fetching, verifying, compiling on all three nodes and swapping.";

/// The plugin's name.
const NAME: &str = "bench";
/// The key to which each tick writes the plugin's version.
const KEY: &str = "aedile/kv/bench/version";
/// The timeout when waiting for a tick.
const LIMIT: Duration = Duration::from_secs(60);
/// Additions in each function of the module.
const ADDITIONS: usize = 36;

pub(super) async fn run(context: &Context) -> anyhow::Result<Vec<Measurement>> {
    let deploys = context.size(100, 20, 2);
    let mut measurements = Vec::new();
    for (kind, on) in [(Kind::Sqlite, "SQLite"), (Kind::Postgres, "PostgreSQL")] {
        let (samples, bytes) = measure(context, kind, deploys).await?;
        measurements.push(
            Measurement::new(
                format!("deploy to first tick, {on}, 3 nodes, {} KB", bytes / 1000),
                Unit::Milliseconds,
                samples,
            )
            .must(Bar::P99AtMost(2_000.0, "")),
        );
    }
    Ok(measurements)
}

async fn measure(
    context: &Context,
    kind: Kind,
    deploys: usize,
) -> anyhow::Result<(Samples, usize)> {
    let database = Database::create(kind).await?;
    let url: MetaUrl = database.url().parse()?;
    let dir = TempDir::new()?;
    let mut nodes = Vec::new();
    for name in ["a", "b", "c"] {
        let options = RuntimeOptions {
            node: name.to_owned(),
            ..RuntimeOptions::default()
        };
        nodes.push(node(context, &url, &dir, options).await?);
    }
    let log = Log::open(&url, log_options("operator"), context.clock.clone()).await?;
    let store = store(context, &dir)?;
    let mut samples = Samples::default();
    let mut size = 0;
    let mut previous = 0;
    let functions = context.size(2_000, 2_000, 20);
    // Only swaps are measured, so the initial deployment is not counted.
    for number in 0..=deploys {
        let version = format!("{number:06}");
        let module = module(&version, functions);
        size = module.len();
        let began = context.now();
        let put = store.put_module(module.into()).await?;
        let module = ModuleRef::Stored(StoredModule {
            digest: put.digest.to_string(),
            size: size as u64,
            signature: None,
            source: None,
        });
        let mut record = Record::new(Action::Deploy, module, "0.1.0".to_owned());
        record.spec.grants.push("commands.put-kv".to_owned());
        let record = record.by(Action::Deploy, "bench", "");
        match control::write(&log, NAME, previous, record).await? {
            WriteOutcome::Written { number } => previous = number,
            other => anyhow::bail!("not deployed: {other:?}"),
        }
        let mut views = log.views();
        let ticked = views.wait_for(|view| {
            view.state
                .kv_get(KEY)
                .is_some_and(|value| value == version.as_bytes())
        });
        context
            .clock
            .timeout(LIMIT, ticked)
            .await
            .context("a tick of the new version")??;
        if number > 0 {
            samples.push(context.since(began).as_secs_f64() * 1000.0);
        }
    }
    log.close().await;
    for node in nodes {
        node.stop().await;
    }
    Ok((samples, size))
}

fn log_options(node: &str) -> LogOptions {
    LogOptions {
        node: node.to_owned(),
        ..LogOptions::default()
    }
}

fn store(context: &Context, dir: &TempDir) -> anyhow::Result<Store> {
    let uri: StorageUri = format!("-2@file://{}", dir.path().display()).parse()?;
    Ok(Store::open(
        &uri,
        StoreOptions::default(),
        context.clock.clone(),
    )?)
}

/// Starts a node with its own engine, as `aedile run` does.
pub(super) async fn node(
    context: &Context,
    url: &MetaUrl,
    dir: &TempDir,
    options: RuntimeOptions,
) -> anyhow::Result<RuntimeHandle> {
    let clock = &context.clock;
    let engine = Arc::new(Engine::new(EngineOptions::default(), clock.clone())?);
    let log = Log::open(url, log_options(&options.node), clock.clone()).await?;
    let lease = LeaseOptions::new(url.expose(), &options.node);
    let keeper = Keeper::start(lease, clock.clone())?;
    let parts = Parts {
        clock: clock.clone(),
        engine,
        log,
        keeper,
        store: store(context, dir)?,
    };
    Ok(Runtime::start(options, parts, Services::default()).await?)
}

/// Builds a module that writes its version to a key on each tick, padded with extra functions.
fn module(version: &str, functions: usize) -> Vec<u8> {
    let manifest = format!(
        r#"{{"name":"{NAME}","version":"0.1.0","grants":["commands.put-kv"],"schedule":{{"interval":"1h"}}}}"#
    );
    let key = KEY.rsplit('/').next().unwrap_or(KEY);
    let tick = aedile_tests_support::guests::modules::noter(NAME, key, version);
    let mut text = format!(";; manifest: {manifest}\n{tick}\n");
    for function in 0..functions {
        // Writing to a `String` cannot fail.
        let _ = write!(text, "(func (param i32) (result i32) local.get 0 ");
        for position in 0..ADDITIONS {
            let constant = 1_000_003 * (function + position);
            let _ = write!(text, "i32.const {} i32.add ", constant % 2_000_000_000);
        }
        text.push_str(")\n");
    }
    aedile_tests_support::guests::module(NAME, &text)
}
