//! A term: one task for each plugin, from winning the lease to the join.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use aedile_clock::{SharedClock, watch};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::follow::follow;
use super::requests::step_down;
use super::{Book, LeaderIdentity};
use crate::backend::{Backend as _, BackendError, Live};
use crate::control::StepDown;
use crate::control::stop_file::Stops;
use crate::guard::{Guards, keep};
use crate::source::PluginSet;

/// How long a tick may go on after it was asked to stop.
pub(super) const GRACE: Duration = Duration::from_secs(2);
/// Wait before a task that died is started again, or the log asked again.
const AGAIN: Duration = Duration::from_millis(500);

/// How often parked objects are looked after.
const KEEP: Duration = Duration::from_secs(1);

/// What a term needs.
#[derive(Debug)]
pub(crate) struct Lead {
    /// Name of the lease; none of the shared one.
    pub(crate) lease: Option<String>,
    pub(crate) clock: SharedClock,
    pub(crate) guards: Arc<Guards<Live>>,
    pub(crate) identity: Arc<LeaderIdentity>,
    pub(crate) book: Arc<Book>,
    /// What this node's stop file says.
    pub(crate) stops: watch::Receiver<Arc<Stops>>,
    /// The plugins that the binary has, and the grants that they run with.
    pub(crate) builtins: Arc<BTreeMap<String, Vec<String>>>,
    /// Failures in a row of a revision's first ticks after which it is taken
    /// back; 0: never.
    pub(crate) roll_back_after: u32,
    /// Asks the ticks to return.
    pub(crate) soft: CancellationToken,
    /// Interrupts them; also cancelled once an append was fenced out.
    pub(crate) hard: CancellationToken,
    /// How this node leaves the lease to others, as an operator asks.
    pub(crate) leave: OnceLock<StepDown>,
}

/// Lead until the authority ends or `soft` is cancelled. When this returns, every
/// tick has ended and everything that was sent has been answered.
pub(crate) async fn lead(lead: Arc<Lead>, mut set: watch::Receiver<Arc<PluginSet>>) {
    if caught_up(&lead).await {
        run(&lead, &mut set).await;
    }
    lead.hard.cancel();
    lead.guards.in_flight.close();
    lead.guards.in_flight.wait().await;
    lead.book.rest(&set.borrow(), lead.lease.as_deref());
}

/// No tick before the view has caught up with the log's tail in this term.
async fn caught_up(lead: &Lead) -> bool {
    while !lead.soft.is_cancelled() {
        match lead.guards.backend.fresh().await {
            Ok(_) => return true,
            Err(BackendError::LeaseLost) => return false,
            Err(BackendError::Unavailable(reason)) => {
                tracing::warn!(%reason, "leading, but not caught up with the log yet");
                tokio::select! {
                    biased;
                    () = lead.soft.cancelled() => {}
                    () = lead.guards.backend.authority.ended() => {}
                    () = lead.clock.sleep(AGAIN) => {}
                }
            }
        }
    }
    false
}

/// Heed requests to step down, keep up the window and the holds, look again at
/// composites that could not be read and, under the shared lease, park what is due and
/// do what operators ask of parked objects, until the term ends. Looks at the latest
/// view, so that it costs nothing when nothing waits.
async fn keep_parked(lead: Arc<Lead>) {
    while !lead.soft.is_cancelled() {
        let (lease, epoch) = (lead.lease.as_deref(), lead.identity.epoch);
        if let Some(request) = step_down(&lead.guards, lease, epoch).await {
            let _ = lead.leave.set(request);
            lead.soft.cancel();
            return;
        }
        let mut kept = lead.guards.keep_stays().await;
        if lease.is_none() {
            kept = kept.and(record_clock_jump(&lead.guards).await);
            kept = kept.and(keep(&lead.guards).await);
        }
        match kept {
            Ok(()) => {}
            Err(BackendError::LeaseLost) => return,
            // The jump was logged when it was detected.
            Err(_) if lead.guards.backend.clock_guard.jump().is_some() => {}
            Err(BackendError::Unavailable(reason)) => {
                tracing::warn!(%reason, "parked and held objects are not brought up to date");
            }
        }
        tokio::select! {
            biased;
            () = lead.soft.cancelled() => return,
            () = lead.guards.backend.authority.ended() => return,
            // A later round retries a failure, or meets the end of the term.
            _ = lead.guards.look_again() => {}
        }
        tokio::select! {
            biased;
            () = lead.soft.cancelled() => {}
            () = lead.guards.backend.authority.ended() => return,
            () = lead.clock.sleep(KEEP) => {}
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

async fn run(lead: &Arc<Lead>, set: &mut watch::Receiver<Arc<PluginSet>>) {
    let mut tasks: JoinSet<()> = JoinSet::new();
    let mut names: HashMap<tokio::task::Id, String> = HashMap::new();
    let mut running: BTreeMap<String, CancellationToken> = BTreeMap::new();
    let keeping = tokio::spawn(keep_parked(lead.clone()));
    loop {
        let now = set.borrow_and_update().clone();
        let lease = lead.lease.as_deref();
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
            let stop = lead.soft.child_token();
            running.insert(name.clone(), stop.clone());
            let task = follow(lead.clone(), name.clone(), set.clone(), stop);
            names.insert(tasks.spawn(task).id(), name.clone());
        }
        tokio::select! {
            biased;
            () = lead.soft.cancelled() => break,
            () = lead.hard.cancelled() => break,
            () = lead.guards.backend.authority.ended() => break,
            changed = set.changed() => if changed.is_err() { break },
            Some(ended) = tasks.join_next_with_id(), if !tasks.is_empty() => {
                let id = match ended {
                    Ok((id, ())) => id,
                    Err(error) => {
                        tracing::error!(%error, "the task of a plugin died; it is started again");
                        tokio::select! {
                            biased;
                            () = lead.soft.cancelled() => {}
                            () = lead.clock.sleep(AGAIN) => {}
                        }
                        error.id()
                    }
                };
                if let Some(name) = names.remove(&id) {
                    running.remove(&name);
                }
            }
        }
    }
    lead.soft.cancel();
    let joined = async {
        while tasks.join_next().await.is_some() {}
        if let Err(error) = keeping.await {
            tracing::error!(%error, "the task that keeps the parked objects died");
        }
    };
    tokio::pin!(joined);
    // A lost lease interrupts at once: the engine reads the authority itself.
    if lead.clock.timeout(GRACE, &mut joined).await.is_err() {
        lead.hard.cancel();
        joined.await;
    }
}
