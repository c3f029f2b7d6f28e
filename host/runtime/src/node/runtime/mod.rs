//! Entry points: start and stop a node, or run a single pass.

#[cfg(feature = "bench")]
pub mod bench;

use std::sync::Arc;
use std::time::Duration;

use aedile_backup::admission::lost_commits::lacks_decisions;
use aedile_clock::{SharedClock, watch};
use aedile_control::compat::LeasePolicy;
use aedile_control::model::entropy::Entropy;
use aedile_control::node::stop_file;
use aedile_control::{Outcome, RuntimeError, RuntimeOptions, Status, WithReclaimed};
use aedile_engine::Engine;
use aedile_lease::{Freezer, Keeper};
use aedile_log::{Log, SnapshotRole, survive_losses};
use aedile_outbound::Services;
use aedile_picomq::RetryPolicy;
use aedile_storage::Store;
use futures_util::future::{BoxFuture, LocalBoxFuture};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::node::context::{Dependencies, NodeContext};
use crate::node::election::Election;
use crate::node::lease_state::LeaseState;
use crate::node::lost_freeze;
use crate::node::observer::Observer;
use crate::node::pass::PassReport;
use crate::node::status::StatusBuilder;
use crate::node::supervisor::Supervisor;
use crate::source::{DeploySource, JobSet, Sources, load_timeout};

/// The adapters that the runtime uses. It takes ownership and closes them when it stops.
#[derive(Debug)]
pub struct Parts {
    /// The clock.
    pub clock: SharedClock,
    /// The Wasm engine.
    pub engine: Arc<Engine>,
    /// The metadata log.
    pub log: Log,
    /// The keeper of the shared lease.
    pub keeper: Keeper,
    /// The object store.
    pub store: Store,
}

/// How long shutdown waits for the store's deferred cleanup.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(2);

/// Starts a node or runs a single pass.
#[derive(Debug)]
pub struct Runtime;

impl Runtime {
    /// Starts a node. Returns once the initial plugins are loaded. Later failures are
    /// reported in the status.
    ///
    /// # Errors
    /// An option is invalid, a built-in plugin fails to load, or the plugin directory is
    /// unreadable. `parts` are closed on failure.
    #[inline(never)]
    pub fn start(
        options: RuntimeOptions,
        parts: Parts,
        services: Services,
    ) -> BoxFuture<'static, Result<RuntimeHandle, RuntimeError>> {
        Box::pin(async move {
            survive_losses(&parts.log, lacks_decisions);
            let opened = open(&options, &parts, &services, Lifetime::Node).await;
            let (sources, set) = match opened {
                Ok(opened) => opened,
                Err(error) => {
                    close(parts.keeper, parts.log).await;
                    return Err(error);
                }
            };
            let path = options.plugin_dir.clone();
            let log = parts.log.clone();
            let tries = RetryPolicy::Backoff(options.gc.retries);
            let (context, keeper) = build_context(options, parts, services, set, tries);
            let stop = CancellationToken::new();
            let status = watch::Sender::new(Arc::new(StatusBuilder::new(&context).build()));
            let receiver = status.subscribe();
            let views = log.views();
            let follow = sources.follow(context.plugins.set.clone(), views, stop.clone(), path);
            let follow = tokio::spawn(follow);
            // The stop file also ends a call that delays the stop.
            let ticks_ended = CancellationToken::new();
            let stops = context.deps.options.stop_file.clone().map(|path| {
                let stops = context.plugins.stops.clone();
                let clock = context.deps.clock.clone();
                tokio::spawn(stop_file::follow(path, stops, clock, ticks_ended.clone()))
            });
            let freezes = tokio::spawn(stop.clone().run_until_cancelled_owned({
                let context = context.clone();
                async move { lost_freeze::follow(&context).await }
            }));
            let supervisor = Supervisor::new(context.clone(), keeper, status);
            let stopping = stop.clone();
            let ended = (stop.clone().drop_guard(), ticks_ended.drop_guard());
            let store = context.deps.store.clone();
            let clock = context.deps.clock.clone();
            let watchdog = context.watchdog.clone();
            let progress = context.deps.options.stop_progress.clone();
            let work = tokio::spawn(async move {
                let supervised = async {
                    tokio::select! {
                        biased;
                        () = supervisor.run(stopping) => {}
                        never = progress.follow() => match never {},
                    }
                };
                watchdog.register("the scheduler").run(supervised).await;
                // Stop the other tasks even if the supervisor ended on its own.
                drop(ended);
                let _ = follow.await;
                let _ = freezes.await;
                if let Some(stops) = stops {
                    let _ = stops.await;
                }
                log.close().await;
                if clock
                    .timeout(CLEANUP_TIMEOUT, store.settle())
                    .await
                    .is_err()
                {
                    let objects = store.leave();
                    tracing::info!(
                        objects,
                        "stopped before removing the empty directories of deleted objects"
                    );
                }
            });
            Ok(RuntimeHandle {
                context,
                status: receiver,
                stop,
                work: Some(work),
            })
        })
    }

    /// Runs a single pass: acquires the lease, ticks every plugin until no work remains,
    /// releases the lease and closes `parts`. Each object is tried once.
    ///
    /// `wait` limits the wait for the lease. With `None`, it lasts until `stop` is
    /// cancelled.
    ///
    /// # Errors
    /// The lease was not acquired in time or was lost, or an adapter failed.
    pub async fn run_until_idle_with(
        options: RuntimeOptions,
        parts: Parts,
        services: Services,
        wait: Option<Duration>,
        stop: CancellationToken,
    ) -> Result<WithReclaimed<Outcome>, RuntimeError> {
        Ok(run_pass(options, parts, services, wait, stop)
            .await?
            .outcome)
    }
}

/// [`Runtime::run_until_idle_with`], which also names the plugins that the pass has stopped.
#[inline(never)]
pub fn run_pass(
    options: RuntimeOptions,
    parts: Parts,
    services: Services,
    wait: Option<Duration>,
    stop: CancellationToken,
) -> LocalBoxFuture<'static, Result<PassReport, RuntimeError>> {
    Box::pin(async move {
        let set = match open(&options, &parts, &services, Lifetime::Pass).await {
            Ok((_, set)) => set,
            Err(error) => {
                close(parts.keeper, parts.log).await;
                return Err(error);
            }
        };
        let (context, keeper) = build_context(options, parts, services, set, RetryPolicy::Once);
        let mut election = Election::new(keeper);
        let outcome = crate::node::pass::run(&context, &mut election, wait, &stop).await;
        election.stop(&context).await;
        context.deps.log.clone().close().await;
        tokio::select! {
            biased;
            () = context.deps.store.settle() => {}
            () = stop.cancelled() => {}
        }
        outcome
    })
}

/// How long a runtime lives.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Lifetime {
    Node,
    Pass,
}

async fn open(
    options: &RuntimeOptions,
    parts: &Parts,
    services: &Services,
    lifetime: Lifetime,
) -> Result<(Sources, JobSet), RuntimeError> {
    options.validate()?;
    parts.log.snapshots().set_role(SnapshotRole::Standby);
    let state = parts.log.view().state.clone();
    if parts.keeper.options().take_over {
        LeasePolicy::of(state.dialect()).check_take_over()?;
    }
    let engine = parts.engine.clone();
    let clock = parts.clock.clone();
    let origin = DeploySource {
        state: &state,
        store: parts.store.clone(),
        standby: &services.standby,
        bound: match lifetime {
            // Plugins that take longer continue loading in the background.
            Lifetime::Node => options.catch_up,
            Lifetime::Pass => load_timeout(&parts.engine),
        },
        follows: lifetime == Lifetime::Node,
    };
    Sources::open(options, engine, clock, origin).await
}

async fn close(keeper: Keeper, log: Log) {
    keeper.stop().await;
    log.close().await;
}

fn build_context(
    options: RuntimeOptions,
    parts: Parts,
    services: Services,
    set: JobSet,
    tries: RetryPolicy,
) -> (Arc<NodeContext>, Keeper) {
    let deps = Dependencies {
        entropy: Arc::new(Entropy::new(options.seed)),
        freezer: Freezer::new(parts.keeper.options().url.clone(), parts.clock.clone()),
        options,
        services,
        clock: parts.clock,
        log: parts.log,
        store: parts.store,
    };
    let leases = LeaseState::new(&parts.keeper);
    (NodeContext::new(deps, leases, set, tries), parts.keeper)
}

/// A running node. Dropping the handle requests a stop without waiting; use
/// [`RuntimeHandle::stop`] to wait.
#[derive(Debug)]
pub struct RuntimeHandle {
    context: Arc<NodeContext>,
    status: watch::Receiver<Arc<Status>>,
    stop: CancellationToken,
    work: Option<JoinHandle<()>>,
}

impl RuntimeHandle {
    /// The node's current status.
    pub fn status(&self) -> Arc<Status> {
        Arc::new(StatusBuilder::new(&self.context).build())
    }

    /// A cloneable handle for inspecting the node.
    pub fn observer(&self) -> Observer {
        Observer::new(self.context.clone(), self.status.clone())
    }

    /// The status as it changes, at most five times a second. The sender is
    /// dropped when the runtime has stopped.
    pub fn watch(&self) -> watch::Receiver<Arc<Status>> {
        self.status.clone()
    }

    /// Ends the ticks, releases the lease and closes the log. Every task has been joined on
    /// return. A call that cannot be repeated may first finish, within its tick's time limit.
    pub async fn stop(mut self) {
        self.stop.cancel();
        if let Some(work) = self.work.take()
            && let Err(error) = work.await
        {
            tracing::error!(%error, "runtime task failed");
        }
    }
}

#[cfg(test)]
impl RuntimeHandle {
    pub(crate) fn watchdog(&self) -> &aedile_control::model::watchdog::Watchdog {
        &self.context.watchdog
    }
}

impl Drop for RuntimeHandle {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}
