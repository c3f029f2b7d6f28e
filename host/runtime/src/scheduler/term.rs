//! One term of leadership: starts a task per plugin and joins them all when the term ends.

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use aedile_clock::{SharedClock, watch};
use aedile_control::model::watchdog::Watchdog;
use aedile_control::node::stop_file::StopList;
use aedile_control::{StepDown, StopProgress};
use aedile_engine::Control;
use aedile_guard::Guards;
use aedile_guard::backend::{Backend as _, BackendError, Live};
use aedile_log::{is_void, until_void};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::job_task::run_job;
use super::requests::QueueOwner;
use super::wakeups::Wakeups;
use super::{JobStats, Leader, LeaderIdentity, backups, housekeeping, ownership};
use crate::source::JobSet;
use crate::tasks::TermTasks;
use crate::tasks::handover::RECORDING_LIMIT;
use crate::tasks::health::HealthCache;

/// How long a tick may continue after it is asked to stop, unless a handover spares it.
pub(super) const GRACE: Duration = Duration::from_secs(2);
/// Delay before restarting a failed task or retrying the log.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// State shared by the tasks of one term.
#[derive(Debug)]
pub(crate) struct TermContext {
    /// The named lease; `None` for the shared lease.
    pub(crate) lease: Option<String>,
    pub(crate) clock: SharedClock,
    pub(crate) guards: Arc<Guards<Live>>,
    pub(crate) tasks: Arc<TermTasks<Live>>,
    pub(crate) identity: Arc<LeaderIdentity>,
    pub(crate) stats: Arc<JobStats>,
    pub(crate) job_health: Arc<HealthCache>,
    pub(crate) watchdog: Arc<Watchdog>,
    pub(crate) wakeups: Arc<Wakeups>,
    /// The contents of this node's stop file.
    pub(crate) stops: watch::Receiver<Arc<StopList>>,
    /// The built-in plugins and their grants.
    pub(crate) builtins: Arc<BTreeMap<String, Vec<String>>>,
    /// Tries the target of an automatic rollback.
    pub(crate) loader: Option<Arc<crate::source::RevisionLoader>>,
    /// Roll back a new revision after this many failed ticks; 0 disables rollback.
    pub(crate) roll_back_after: u32,
    pub(crate) stop_progress: StopProgress,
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
    /// The log, the clock and the authority.
    pub(super) fn backend(&self) -> &Live {
        &self.guards.backend
    }

    pub(super) fn leader(&self) -> Leader {
        Leader {
            tasks: self.tasks.clone(),
            identity: self.identity.clone(),
            stats: self.stats.clone(),
            job_health: self.job_health.clone(),
            lease: self.lease.clone(),
            stop: self.soft.clone(),
        }
    }

    /// The stop signal and authority check for a tick.
    pub(super) fn control(&self, stop: &CancellationToken, halt: &CancellationToken) -> Control {
        let authority = self.guards.backend.authority.clone();
        let hard = self.hard.clone();
        let halt = halt.clone();
        let log = self.backend().log.clone();
        Control {
            authority: Arc::new(move || {
                !hard.is_cancelled() && !halt.is_cancelled() && authority.holds() && !is_void(&log)
            }),
            stop: stop.clone(),
        }
    }
}

/// Runs the term until the authority ends or `soft` is cancelled. On return, every tick has
/// ended and every request has been answered.
pub(crate) async fn run_term(term: Arc<TermContext>, mut set: watch::Receiver<Arc<JobSet>>) {
    if caught_up(&term).await {
        let dispatch = term.wakeups.dispatch(term.backend(), set.clone());
        tokio::select! {
            biased;
            () = run(&term, &mut set) => {}
            never = dispatch => match never {},
        }
    }
    term.hard.cancel();
    term.guards.in_flight.close();
    term.guards.in_flight.wait().await;
    housekeeping::log_reclaimed(&term.tasks.gc);
    term.stats.term_ended(&set.borrow(), term.lease.as_deref());
}

/// Waits for the view to catch up with the log, which must precede the first tick. Returns
/// false if the term ends first.
async fn caught_up(term: &TermContext) -> bool {
    while !term.soft.is_cancelled() {
        match term.backend().fresh().await {
            Ok(_) => return true,
            Err(BackendError::LeaseLost) => return false,
            Err(BackendError::Unavailable(reason)) => {
                tracing::warn!(%reason, "leading, but not caught up with the log yet");
                tokio::select! {
                    biased;
                    () = term.soft.cancelled() => {}
                    () = term.backend().authority.ended() => {}
                    () = term.clock.sleep(RETRY_DELAY) => {}
                }
            }
        }
    }
    false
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
        owner.clock.sleep(housekeeping::INTERVAL).await;
    }
}

async fn run(term: &Arc<TermContext>, set: &mut watch::Receiver<Arc<JobSet>>) {
    let mut tasks: JoinSet<()> = JoinSet::new();
    let mut names: HashMap<tokio::task::Id, String> = HashMap::new();
    let mut running: BTreeMap<String, CancellationToken> = BTreeMap::new();
    let housekeeper = tokio::spawn(housekeeping::run(term.clone(), set.clone()));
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
            let task = run_job(term.clone(), name.clone(), set.clone(), stop);
            names.insert(tasks.spawn(task).id(), name.clone());
        }
        tokio::select! {
            biased;
            () = term.soft.cancelled() => break,
            () = term.hard.cancelled() => break,
            () = term.backend().authority.ended() => break,
            () = until_void(&term.backend().log) => break,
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
                        tracing::error!(%error, "job task failed; restarting it");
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
    let handover = &term.tasks.handover;
    if term.step_down.get().is_some() {
        handover.begin();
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
    let mut has_joined = term.clock.timeout(GRACE, &mut joined).await.is_ok();
    let progress = &term.stop_progress;
    if !has_joined && handover.finish_calls(&term.clock, progress).await {
        has_joined = term
            .clock
            .timeout(RECORDING_LIMIT, &mut joined)
            .await
            .is_ok();
    }
    let last_set = set.borrow().clone();
    backups::before_stop(term, &last_set).await;
    if !has_joined {
        term.hard.cancel();
        joined.await;
    }
}
