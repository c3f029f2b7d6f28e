//! One term of leadership: starts a task per plugin and joins them all when the term ends.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use aedile_clock::{SharedClock, watch};
use aedile_engine::Control;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::plugin_task::run_plugin;
use super::request_sweep::sweep_requests;
use super::requests::QueueOwner;
use super::step_down::step_down;
use super::{Leader, LeaderIdentity, PluginHealthRegistry, backups, cron, ownership};
use crate::backend::{Backend as _, BackendError, Live};
use crate::capability::Capabilities;
use crate::control::StepDown;
use crate::control::stop_file::StopList;
use crate::guard::{Guards, update_parked};
use crate::model::reclaimed::ReclaimedTotals;
use crate::model::watchdog::Watchdog;
use crate::source::PluginSet;

/// How long a tick may continue after it is asked to stop.
pub(super) const GRACE: Duration = Duration::from_secs(2);
/// Delay before restarting a failed task or retrying the log.
const RETRY_DELAY: Duration = Duration::from_millis(500);

const HOUSEKEEPING_INTERVAL: Duration = Duration::from_secs(1);
/// Minimum time between log lines about reclaimed storage.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);
/// How long the verification of a standalone cluster's store may delay the other housekeeping.
const FIRST_VERIFICATION: Duration = Duration::from_secs(5);

/// State shared by the tasks of one term.
#[derive(Debug)]
pub(crate) struct TermContext {
    /// The named lease; `None` for the shared lease.
    pub(crate) lease: Option<String>,
    pub(crate) clock: SharedClock,
    pub(crate) guards: Arc<Guards<Live>>,
    pub(crate) capabilities: Arc<Capabilities<Live>>,
    pub(crate) identity: Arc<LeaderIdentity>,
    pub(crate) health: Arc<PluginHealthRegistry>,
    pub(crate) watchdog: Arc<Watchdog>,
    /// The contents of this node's stop file.
    pub(crate) stops: watch::Receiver<Arc<StopList>>,
    /// The built-in plugins and their grants.
    pub(crate) builtins: Arc<BTreeMap<String, Vec<String>>>,
    /// Tries the target of an automatic rollback.
    pub(crate) loader: Option<Arc<crate::source::RevisionLoader>>,
    /// Roll back a new revision after this many failed ticks; 0 disables rollback.
    pub(crate) roll_back_after: u32,
    /// Asks the ticks to return.
    pub(crate) soft: CancellationToken,
    /// Interrupts them; also cancelled once an append was fenced out.
    pub(crate) hard: CancellationToken,
    /// Whether the term ends because the node stops.
    pub(crate) is_stopping: AtomicBool,
    /// The step-down request that ended the term, if any.
    pub(crate) step_down: OnceLock<StepDown>,
}

impl TermContext {
    pub(super) fn leader(&self) -> Leader {
        Leader {
            capabilities: self.capabilities.clone(),
            identity: self.identity.clone(),
            health: self.health.clone(),
            lease: self.lease.clone(),
            stop: self.soft.clone(),
        }
    }

    /// The stop signal and authority check for a tick.
    pub(super) fn control(&self, stop: &CancellationToken, halt: &CancellationToken) -> Control {
        let authority = self.guards.backend.authority.clone();
        let hard = self.hard.clone();
        let halt = halt.clone();
        Control {
            authority: Arc::new(move || {
                !hard.is_cancelled() && !halt.is_cancelled() && authority.holds()
            }),
            stop: stop.clone(),
        }
    }
}

/// Runs the term until the authority ends or `soft` is cancelled. On return, every tick has
/// ended and every request has been answered.
pub(crate) async fn run_term(term: Arc<TermContext>, mut set: watch::Receiver<Arc<PluginSet>>) {
    if caught_up(&term).await {
        run(&term, &mut set).await;
    }
    term.hard.cancel();
    term.guards.in_flight.close();
    term.guards.in_flight.wait().await;
    log_reclaimed(&term.guards);
    term.health.term_ended(&set.borrow(), term.lease.as_deref());
}

/// Logs what the term has reclaimed since its last such line. Returns whether there was any.
fn log_reclaimed(guards: &Guards<Live>) -> bool {
    let recent = guards.ledger.take_report();
    if recent.is_empty() {
        return false;
    }
    let cluster = ReclaimedTotals::new(&guards.backend.latest().state);
    tracing::info!(
        bytes = recent.bytes,
        objects = recent.objects,
        unknown_size_objects = recent.unknown_size_objects,
        versioned_bytes = recent.versioned_bytes,
        total_bytes = cluster.total.bytes,
        pending_bytes = cluster.pending_bytes,
        "reclaimed storage"
    );
    true
}

/// Waits for the view to catch up with the log, which must precede the first tick. Returns
/// false if the term ends first.
async fn caught_up(term: &TermContext) -> bool {
    while !term.soft.is_cancelled() {
        match term.guards.backend.fresh().await {
            Ok(_) => return true,
            Err(BackendError::LeaseLost) => return false,
            Err(BackendError::Unavailable(reason)) => {
                tracing::warn!(%reason, "leading, but not caught up with the log yet");
                tokio::select! {
                    biased;
                    () = term.soft.cancelled() => {}
                    () = term.guards.backend.authority.ended() => {}
                    () = term.clock.sleep(RETRY_DELAY) => {}
                }
            }
        }
    }
    false
}

/// How many of the leases in use sort before this one. The shared lease is the first.
fn leases_before(lease: Option<&str>, set: &PluginSet) -> u16 {
    let enabled = set.plugins.values().filter(|it| it.settings.enabled);
    let leases = enabled.map(|it| it.settings.lease.as_deref()).chain([None]);
    let count = BTreeSet::from_iter(leases).range(..lease).count();
    u16::try_from(count).unwrap_or(u16::MAX)
}

/// Periodically handles step-down requests, updates holds and the undelete window, and
/// retries unreadable composites. Under the shared lease it also records clock jumps and forks, updates
/// parked objects and suspends the schedules of disabled plugins. It reads the cached view, so an idle round makes no queries.
async fn housekeeping(term: &TermContext, set: watch::Receiver<Arc<PluginSet>>) {
    let mut before = cron::local_plugins(&set.borrow());
    let mut next_report = term.clock.boot();
    // After a failure, the first write of a file tries again.
    let verifying = term.guards.trust.verify_if_standalone(&term.guards.backend);
    let verifying = term.clock.timeout(FIRST_VERIFICATION, Box::pin(verifying));
    let _ = term.soft.run_until_cancelled(verifying).await;
    while !term.soft.is_cancelled() {
        if term.clock.boot() >= next_report && log_reclaimed(&term.guards) {
            next_report = term.clock.boot() + REPORT_INTERVAL;
        }
        let lease = term.lease.as_deref();
        let epoch = term.identity.epoch;
        if let Some(request) = step_down(&term.guards, lease, epoch).await {
            let _ = term.step_down.set(request);
            term.soft.cancel();
            return;
        }
        term.capabilities.orphans.abandon_if_idle(term.clock.boot());
        let turn = leases_before(lease, &set.borrow());
        let mut kept = term.guards.refresh_retention(turn).await;
        if lease.is_none() {
            kept = kept.and(record_clock_jump(&term.guards).await);
            kept = kept.and(term.guards.record_fork().await);
            kept = kept.and(update_parked(&term.guards).await);
            let now = set.borrow().clone();
            if cron::suspend_inactive(&term.guards, &before, &now).await {
                before = cron::local_plugins(&now);
            }
        }
        match kept {
            Ok(()) => {}
            Err(BackendError::LeaseLost) => return,
            // The jump was logged when it was detected.
            Err(_) if term.guards.backend.clock_guard.jump().is_some() => {}
            Err(BackendError::Unavailable(reason)) => {
                tracing::warn!(%reason, "failed to update parked and held objects");
            }
        }
        tokio::select! {
            biased;
            () = term.soft.cancelled() => return,
            () = term.guards.backend.authority.ended() => return,
            // A later round retries any failure.
            _ = term.guards.recheck_blockers() => {}
        }
        tokio::select! {
            biased;
            () = term.soft.cancelled() => {}
            () = term.guards.backend.authority.ended() => return,
            () = term.clock.sleep(HOUSEKEEPING_INTERVAL) => {}
        }
    }
}

/// Record the start or the end of a clock jump for nodes that start later.
async fn record_clock_jump(guards: &Guards<Live>) -> Result<(), BackendError> {
    let backend = &guards.backend;
    let view = backend.latest();
    // An empty log has no known format yet.
    if view.index == 0 || backend.clock_guard.record(&view.state).is_none() {
        return Ok(());
    }
    // This node's last reading may be older than the record.
    backend.time().await?;
    if let Some(command) = backend.clock_guard.record(&view.state) {
        guards.propose("aedile", vec![command]).await?;
    }
    Ok(())
}

/// Waits until other leases want plugins that this term has a claim to, but no task for.
async fn unused_claims(
    owner: &QueueOwner,
    running: &BTreeMap<String, CancellationToken>,
) -> Vec<String> {
    loop {
        let mut plugins =
            ownership::contested(&owner.guards.backend.latest().state, owner.lease_name());
        plugins.retain(|name| !running.contains_key(name));
        if !plugins.is_empty() {
            return plugins;
        }
        owner.clock.sleep(HOUSEKEEPING_INTERVAL).await;
    }
}

async fn run(term: &Arc<TermContext>, set: &mut watch::Receiver<Arc<PluginSet>>) {
    let mut tasks: JoinSet<()> = JoinSet::new();
    let mut names: HashMap<tokio::task::Id, String> = HashMap::new();
    let mut running: BTreeMap<String, CancellationToken> = BTreeMap::new();
    let housekeeper = tokio::spawn({
        let term = term.clone();
        let set = set.clone();
        async move {
            let watched = term.watchdog.register("housekeeping");
            let owner = term.leader().queue_owner();
            let sweep = Box::pin(sweep_requests(&owner, set.clone()));
            tokio::join!(watched.run(housekeeping(&term, set)), sweep);
        }
    });
    let owner = term.leader().queue_owner();
    loop {
        let now = set.borrow_and_update().clone();
        let lease = term.lease.as_deref();
        let wanted = |name: &str| now.plugins.get(name).is_some_and(|l| l.is_led_by(lease));
        for (name, stop) in &running {
            if !wanted(name) {
                stop.cancel();
            }
        }
        for name in now.plugins.keys().filter(|name| wanted(name)) {
            if running.contains_key(name) {
                continue;
            }
            let stop = term.soft.child_token();
            running.insert(name.clone(), stop.clone());
            let task = run_plugin(term.clone(), name.clone(), set.clone(), stop);
            names.insert(tasks.spawn(task).id(), name.clone());
        }
        tokio::select! {
            biased;
            () = term.soft.cancelled() => break,
            () = term.hard.cancelled() => break,
            () = term.guards.backend.authority.ended() => break,
            changed = set.changed() => if changed.is_err() { break },
            plugins = unused_claims(&owner, &running) => {
                for name in plugins {
                    // The release takes the place of the plugin's task, so no tick overlaps it.
                    running.insert(name.clone(), term.soft.child_token());
                    let task = ownership::release(owner.clone(), name.clone());
                    names.insert(tasks.spawn(task).id(), name);
                }
            }
            Some(ended) = tasks.join_next_with_id(), if !tasks.is_empty() => {
                let id = match &ended {
                    Ok((id, ())) => *id,
                    Err(error) => {
                        tracing::error!(%error, "plugin task failed; restarting it");
                        error.id()
                    }
                };
                let stop = names.remove(&id).and_then(|name| running.remove(&name));
                // A task also ends by itself if the log has stopped. Without a delay, it would be
                // restarted in a busy loop until the term ends.
                if ended.is_err() || stop.is_some_and(|stop| !stop.is_cancelled()) {
                    tokio::select! {
                        biased;
                        () = term.soft.cancelled() => {}
                        () = set.another() => {}
                        () = term.clock.sleep(RETRY_DELAY) => {}
                    }
                }
            }
        }
    }
    term.soft.cancel();
    let joined = async {
        while tasks.join_next().await.is_some() {}
        if let Err(error) = housekeeper.await {
            tracing::error!(%error, "housekeeping task failed");
        }
    };
    tokio::pin!(joined);
    // A lost lease interrupts at once: the engine reads the authority itself.
    let has_joined = term.clock.timeout(GRACE, &mut joined).await.is_ok();
    let last_set = set.borrow().clone();
    backups::before_stop(term, &last_set).await;
    if !has_joined {
        term.hard.cancel();
        joined.await;
    }
}
