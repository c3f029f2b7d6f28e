//! Drains a destroyed queue with the Wasm cleaner, its native build, or sequential deletes.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

use aedile_clock::SharedClock;
use aedile_control::RuntimeOptions;
use aedile_engine::{Control, Engine, EngineOptions, Grants, Limits, TickEnd, TickInput};
use aedile_lease::{Keeper, LeaseOptions};
use aedile_log::{Log, LogOptions, MetaUrl};
use aedile_plugin::Plugin as _;
use aedile_runtime::Parts;
use aedile_runtime::bench::Ticks;
use aedile_state::{Command, CompactRequest, NOOP, ObjectId};
use aedile_storage::{DeleteOutcome, Store};
use aedile_tests_support::scratch::memory_dir;
use anyhow::Context as _;
use cleaner::{Cleaner, Config};
use tokio_util::sync::CancellationToken;

use crate::measure::rate;
use crate::native::Native;
use crate::world::{EPOCH, NODE, NOW, World};
use crate::{Context, database};

/// The shipped cleaner module.
pub(crate) const MODULE: &[u8] = include_bytes!("../../../host/builtins/modules/cleaner.wasm");
/// The timeout when waiting for the lease.
const WAIT: Duration = Duration::from_secs(30);
/// The number of marks per clean command in PicoMQ's cleaner.
pub(crate) const PICOMQ_BATCH: usize = 2000;

/// How a queue is drained.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Way {
    /// Runs the shipped module in the engine.
    Wasm,
    /// Like `Wasm`, in a term that has already verified the store.
    WasmVerified,
    /// Runs the same source natively. Only the Wasm boundary differs.
    Native,
}

/// Acquires the lease and starts a term.
pub(crate) async fn begin(
    engine: Arc<Engine>,
    options: RuntimeOptions,
    url: &MetaUrl,
    store: Store,
    clock: &SharedClock,
) -> anyhow::Result<Ticks> {
    // A node reads this setting when it starts, not in its first tick.
    store.deletes_free_space().await;
    let parts = Parts {
        clock: clock.clone(),
        engine,
        log: Log::open(url, LogOptions::default(), clock.clone()).await?,
        keeper: Keeper::start(LeaseOptions::new(url.expose(), "bench"), clock.clone())?,
        store,
    };
    Ok(Ticks::begin(options, parts, WAIT).await?)
}

/// The shipped cleaner, loaded into an engine.
pub(crate) struct Module {
    engine: Arc<Engine>,
    plugin: aedile_engine::Plugin,
}

impl Module {
    /// Compiles the cleaner.
    pub(crate) async fn load(clock: &SharedClock) -> anyhow::Result<Self> {
        let engine = Arc::new(Engine::new(EngineOptions::default(), clock.clone())?);
        let grants: Grants = [
            "state",
            "metrics",
            "storage.delete",
            "commands.clean-destroyed",
        ]
        .iter()
        .map(|grant| grant.parse())
        .collect::<Result<_, _>>()?;
        let plugin = engine.load(MODULE.to_vec(), &grants).await?;
        Ok(Self { engine, plugin })
    }

    /// Acquires the lease and starts a term on this database and store.
    pub(crate) async fn begin(
        &self,
        url: &MetaUrl,
        store: Store,
        clock: &SharedClock,
    ) -> anyhow::Result<Ticks> {
        self.begin_with(RuntimeOptions::default(), url, store, clock)
            .await
    }

    /// Like [`Module::begin`], with other options.
    pub(crate) async fn begin_with(
        &self,
        options: RuntimeOptions,
        url: &MetaUrl,
        store: Store,
        clock: &SharedClock,
    ) -> anyhow::Result<Ticks> {
        begin(self.engine.clone(), options, url, store, clock).await
    }

    /// Runs one tick and returns whether work remains.
    pub(crate) async fn tick(
        &self,
        ticks: &Ticks,
        stop: &CancellationToken,
    ) -> anyhow::Result<bool> {
        let (host, now) = ticks.host("cleaner").await?;
        let control = Control {
            stop: stop.clone(),
            ..ticks.control()
        };
        let input = TickInput {
            now,
            plugin: "cleaner".to_owned(),
            node: "bench".to_owned(),
            epoch: 1,
            config: "{}".to_owned(),
            seed: 1,
        };
        let limits = Limits::default();
        let tick = self.plugin.tick(input, host, &limits, control).await;
        match tick.end {
            TickEnd::Done(_) => Ok(false),
            TickEnd::More(_) => Ok(true),
            end => anyhow::bail!("the tick ended: {end}"),
        }
    }
}

/// A catalog with one live object and a queue of marked objects, and the engine to drain it.
pub(crate) struct Queue {
    /// An encoded snapshot of the catalog.
    pub(crate) payload: Vec<u8>,
    /// The id of the live object.
    pub(crate) live: u64,
    /// The ids of the marked objects, in queue order.
    pub(crate) marked: Vec<u64>,
    /// The number of issued ids. A store with a higher id is refused as foreign.
    pub(crate) issued: u64,
    module: Module,
}

impl Queue {
    /// Builds a queue of `count` marks.
    pub(crate) async fn new(context: &Context, count: usize) -> anyhow::Result<Self> {
        let mut world = World::new();
        let stream = world.stream();
        let live = world.stream_objects(&[stream]);
        let mut marked = Vec::with_capacity(count);
        while marked.len() < count {
            let some = vec![stream; (count - marked.len()).min(1000)];
            let sources = world.stream_objects(&some);
            marked.extend(sources.iter().map(|id| id.0));
            world.apply(Command::CompactStreamObject {
                node: NODE,
                node_epoch: EPOCH,
                now_ms: NOW,
                request: CompactRequest {
                    object: NOOP,
                    object_size: 0,
                    stream,
                    stream_epoch: 1,
                    start_offset: 0,
                    end_offset: 0,
                    attributes: 0,
                    sources,
                    operations: Vec::new(),
                },
            });
        }
        Ok(Self {
            payload: world.state.encode_snapshot(),
            live: live.first().map_or(0, |id| id.0),
            marked,
            issued: world.state.next_object_id().0,
            module: Module::load(&context.clock).await?,
        })
    }

    /// The ids of all objects that the store must hold.
    pub(crate) fn objects(&self) -> impl Iterator<Item = u64> {
        self.marked.iter().copied().chain([self.live])
    }

    /// Drains the queue from a store that holds all of its objects. Returns the time from the
    /// first tick to the end of the last, and the number of remaining marks.
    pub(crate) async fn drain(
        &self,
        context: &Context,
        store: Store,
        way: Way,
    ) -> anyhow::Result<(Duration, usize)> {
        let dir = memory_dir()?;
        let url = database::with_snapshot(&dir.path().join("meta.db"), &self.payload).await?;
        let ticks = self.module.begin(&url, store, &context.clock).await?;
        if way == Way::WasmVerified {
            anyhow::ensure!(!ticks.is_store_refused().await?, "the store is refused");
        }
        let began = context.now();
        while self.tick(context, &ticks, way).await? {}
        let took = context.since(began);
        let left = ticks.log().view().state.counts().marks;
        ticks.end().await;
        Ok((took, left))
    }

    /// Runs one tick and returns whether work remains.
    async fn tick(&self, context: &Context, ticks: &Ticks, way: Way) -> anyhow::Result<bool> {
        match way {
            Way::Wasm | Way::WasmVerified => {
                self.module.tick(ticks, &CancellationToken::new()).await
            }
            Way::Native => {
                let (host, now) = ticks.host("cleaner").await?;
                let control = ticks.control();
                let runtime = tokio::runtime::Handle::current();
                let clock = context.clock.clone();
                let tick = tokio::task::spawn_blocking(move || {
                    let mut native = Native {
                        host: RefCell::new(host),
                        runtime,
                        now,
                        stop: control.stop,
                        began: clock.boot(),
                        clock,
                    };
                    Cleaner::tick(&mut native, &Config::default())
                });
                let report = tick.await?;
                Ok(report
                    .map_err(|failure| anyhow::anyhow!("{failure:?}"))?
                    .more)
            }
        }
    }

    /// Deletes the first `count` objects with one clean command per `batch`. Returns the
    /// objects per second.
    pub(crate) async fn in_batches(
        &self,
        context: &Context,
        count: usize,
        batch: usize,
        mut delete: impl AsyncFnMut(&[u64]) -> anyhow::Result<()>,
    ) -> anyhow::Result<f64> {
        let dir = memory_dir()?;
        let url = database::with_snapshot(&dir.path().join("meta.db"), &self.payload).await?;
        let log = Log::open(&url, LogOptions::default(), context.clock.clone()).await?;
        let began = context.now();
        for batch in self.marked[..count.min(self.marked.len())].chunks(batch) {
            delete(batch).await?;
            let objects = batch.iter().copied().map(ObjectId).collect();
            log.propose(vec![Command::CleanDestroyedObjects { objects }])
                .await?;
        }
        let took = context.since(began);
        log.close().await;
        Ok(rate(count, took))
    }
}

/// Deletes objects from the store one at a time.
pub(crate) async fn delete_each(store: &Store, ids: &[u64]) -> anyhow::Result<()> {
    for &id in ids {
        let outcomes = store.delete(&[id], &|| Some(WAIT)).await;
        let (_, outcome) = outcomes.into_iter().next().context("an outcome")?;
        anyhow::ensure!(outcome == DeleteOutcome::Deleted, "{outcome:?}");
    }
    Ok(())
}
