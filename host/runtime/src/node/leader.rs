//! Decides whether this node is eligible for a lease, and runs a term while it holds it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use aedile_clock::{BootInstant, Mutant, mutant, watch};
use aedile_control::SHARED_LEASE;
use aedile_control::leases::lease_history::record;
use aedile_lease::{Authority, Keeper, Leadership, Term};
use aedile_log::{LogHealth, RunRecord};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::eligibility::Ineligible;
use crate::node::context::NodeContext;
use crate::node::election::Election;
use crate::scheduler::{LeaderIdentity, TermContext, run_term};

/// How often eligibility is checked when nothing changes.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// How often the warning about a freeze is repeated.
const FREEZE_REMINDER: Duration = Duration::from_secs(600);

/// The term in progress.
struct ActiveTerm {
    term: Term,
    tasks: Arc<TermContext>,
    task: JoinHandle<()>,
    /// Cancelled when the task ends, even by a panic.
    done: CancellationToken,
}

impl std::fmt::Debug for ActiveTerm {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Leading")
            .field("term", &self.term)
            .finish_non_exhaustive()
    }
}

/// Why a term ends.
#[derive(Debug)]
pub(crate) enum EndCause {
    Stopped,
    Ineligible(String),
    Lost(String),
    Unreachable(String),
    WrongRole(String),
}

impl EndCause {
    /// The outcome and summary that the lease history stores.
    fn into_history(self) -> (String, String) {
        let (outcome, summary) = match self {
            Self::Stopped => ("stopped", String::new()),
            Self::Ineligible(reason) => ("unfit", reason),
            Self::Lost(reason) => ("lost", reason),
            Self::Unreachable(reason) => ("unreachable", reason),
            Self::WrongRole(reason) => ("wrong-role", reason),
        };
        (outcome.to_owned(), summary)
    }
}

/// Follows the leadership of one lease.
#[derive(Debug)]
pub(crate) struct Leader {
    context: Arc<NodeContext>,
    election: Election,
    /// The named lease; `None` for the shared lease.
    lease: Option<String>,
    leading: Option<ActiveTerm>,
    /// The last term that ended, which must not be started again.
    last_term: Option<Term>,
    /// Do not contend before this time, because every plugin was quarantined.
    cool_down: Option<BootInstant>,
    eligible: Option<Result<(), Ineligible>>,
    /// When the current freeze was last logged.
    frozen: Option<BootInstant>,
}

impl Leader {
    pub(crate) fn new(context: Arc<NodeContext>, keeper: Keeper, lease: Option<String>) -> Self {
        Self {
            context,
            election: Election::new(keeper),
            lease,
            leading: None,
            last_term: None,
            cool_down: None,
            eligible: None,
            frozen: None,
        }
    }

    /// Runs until `stop`. On return, the ticks have been joined and the lease is released.
    pub(crate) async fn run(mut self, stop: CancellationToken) {
        let clock = self.context.deps.clock.clone();
        let mut leadership = self.leadership();
        let mut health = self.context.deps.log.health();
        let mut set = self.context.plugins.set.subscribe();
        let mut admission = self.context.admission.decision.subscribe();
        let mut stops = self.context.plugins.stops.subscribe();
        loop {
            self.update_eligibility().await;
            let now = leadership.borrow_and_update().clone();
            self.follow(now).await;
            tokio::select! {
                biased;
                () = stop.cancelled() => break,
                changed = leadership.changed() => if changed.is_err() { break },
                () = health.another() => {}
                () = admission.another() => {}
                () = set.another() => {}
                () = stops.another() => {}
                () = self.ended() => {}
                () = clock.sleep(POLL_INTERVAL) => {}
            }
        }
        self.end_term(EndCause::Stopped).await;
        self.stop().await;
    }

    pub(crate) fn leadership(&self) -> watch::Receiver<Leadership> {
        self.election.keeper.leadership()
    }

    /// Stops the keeper. The term must have ended.
    pub(crate) async fn stop(self) {
        self.election.stop(&self.context).await;
    }

    /// Completes when the term's task ends. Never completes outside a term.
    pub(crate) fn ended(&self) -> impl Future<Output = ()> + use<> {
        let leading = self.leading.as_ref().map(|now| now.done.clone());
        async move {
            match leading {
                Some(done) => done.cancelled().await,
                None => std::future::pending().await,
            }
        }
    }

    pub(crate) fn set_eligible(&mut self, eligible: Result<(), Ineligible>) {
        if self.eligible.as_ref() != Some(&eligible) {
            let lease = self.lease.as_deref().unwrap_or(SHARED_LEASE);
            match &eligible {
                Err(reason @ (Ineligible::VerifyingStore | Ineligible::ComparingWithStore)) => {
                    tracing::info!(lease, "{reason}");
                }
                Err(reason) if self.context.deps.options.contends => {
                    tracing::warn!(lease, %reason, "this node does not contend for the lease");
                }
                Err(reason) => tracing::info!(lease, %reason, "this node runs as a follower only"),
                Ok(()) => {}
            }
            let worded = eligible.clone().map_err(|reason| reason.to_string());
            self.election.keeper.set_eligible(worded);
            self.eligible = Some(eligible);
            self.context.plugins.stats.notify_changed();
        }
    }

    /// Re-evaluates eligibility, and ends the term if this node is no longer eligible.
    pub(crate) async fn update_eligibility(&mut self) {
        let eligible = self
            .relocate()
            .await
            .map_err(Ineligible::Fault)
            .and_then(|()| self.check_eligibility());
        if eligible.is_ok() {
            self.election.occupy(&self.context).await;
        } else {
            self.election.vacate(&self.context).await;
        }
        let ineligible = eligible.as_ref().err().map(Ineligible::to_string);
        self.set_eligible(eligible);
        if let Some(reason) = ineligible {
            self.end_term(EndCause::Ineligible(reason)).await;
        }
    }

    /// Leave `meta_lease` to PicoMQ once the log shows a dialect that needs it.
    async fn relocate(&mut self) -> Result<(), String> {
        if self.election.is_misplaced(&self.context) {
            let reason = "leaving meta_lease to PicoMQ".to_owned();
            self.election.keeper.set_eligible(Err(reason.clone()));
            self.end_term(EndCause::Ineligible(reason)).await;
            self.election.relocate(&self.context).await?;
            self.eligible = None;
        }
        Ok(())
    }

    fn check_eligibility(&mut self) -> Result<(), Ineligible> {
        if !self.context.deps.options.contends {
            return Err(Ineligible::FollowerOnly);
        }
        if let Some(stall) = self.context.watchdog.stall() {
            return Err(Ineligible::Fault(stall));
        }
        let now = self.context.deps.clock.boot();
        self.check_log(now).map_err(Ineligible::Fault)?;
        self.context.admission.eligibility(&self.context.deps.log)?;
        self.context.store_health.access.borrow().eligibility()?;
        if self.lease.is_some()
            && let Leadership::WrongRole { detail } = &*self.context.leases.leadership.borrow()
        {
            return Err(Ineligible::Fault(detail.clone()));
        }
        let lease = self.lease.as_deref();
        let set = self.context.plugins.set.borrow().clone();
        let users = self.context.plugins.stats.lease_users(&set);
        let mut led = users.filter(|loaded| loaded.is_led_by(lease)).peekable();
        if led.peek().is_none() {
            return Err(Ineligible::NoJob);
        }
        // Another node may be able to run plugins that are stopped only here.
        let stops = self.context.plugins.stops.borrow().clone();
        if led.all(|loaded| stops.stops(loaded.name())) {
            return Err(Ineligible::AllStopped);
        }
        if self.cool_down.is_some_and(|until| now < until) {
            return Err(Ineligible::AllQuarantined);
        }
        self.cool_down = None;
        // A leader that can do no work must not keep renewing the lease.
        if self.leading.is_some() && self.context.plugins.stats.all_quarantined(&set, lease) {
            self.cool_down = Some(now + self.context.deps.options.quarantine);
            return Err(Ineligible::AllQuarantined);
        }
        Ok(())
    }

    /// Fails unless the node is up to date with the log, and can write to it.
    fn check_log(&self, now: BootInstant) -> Result<(), String> {
        match &*self.context.deps.log.health().borrow() {
            LogHealth::Healthy => {}
            LogHealth::Unreachable { error, since } => {
                // Lease renewal handles short outages.
                if now.since(*since) > self.context.deps.options.catch_up * 2 {
                    return Err(format!("the metadata log cannot be reached: {error}"));
                }
            }
            LogHealth::Poisoned { index, reason } => {
                return Err(format!(
                    "the metadata log is poisoned at row {index}: {reason}"
                ));
            }
            other => return Err(format!("the metadata log is not usable: {other}")),
        }
        if !self.context.caught_up.load(Ordering::Relaxed) {
            return Err("not caught up with the log".to_owned());
        }
        if let Some(obstacle) = self.context.deps.log.write_obstacle() {
            return Err(obstacle);
        }
        Ok(())
    }

    pub(crate) async fn follow(&mut self, leadership: Leadership) {
        self.log_freeze(&leadership);
        match leadership {
            Leadership::Holder { term, authority } => {
                if let Some(now) = self.leading.as_ref().filter(|now| now.term == term) {
                    if now.done.is_cancelled() {
                        self.end_term(EndCause::Lost("its authority ended".to_owned()))
                            .await;
                    }
                    return;
                }
                let next = format!("the node reacquired the lease at epoch {}", term.epoch);
                self.end_term(EndCause::Lost(next)).await;
                if self.last_term.as_ref() == Some(&term) || !authority.holds() {
                    return;
                }
                self.begin(term, authority);
            }
            other => self.end_term(end_cause(&other)).await,
        }
    }

    /// Logs the start and end of a freeze, with periodic reminders.
    fn log_freeze(&mut self, leadership: &Leadership) {
        let now = self.context.deps.clock.boot();
        let by = match leadership {
            Leadership::Follower { seen: Some(seen) } => seen.frozen(),
            Leadership::Holder { .. } => None,
            _ => return,
        };
        match (by, self.frozen) {
            // A freeze covers all leases, so only the shared lease logs it.
            (Some(by), last)
                if self.lease.is_none()
                    && last.is_none_or(|last| now.since(last) >= FREEZE_REMINDER) =>
            {
                self.frozen = Some(now);
                tracing::warn!(
                    by,
                    "ALL MAINTENANCE IS FROZEN: no node leads, until `aedile lease unfreeze`"
                );
            }
            (None, Some(_)) => {
                self.frozen = None;
                tracing::warn!("the leases are no longer frozen; this node contends again");
            }
            _ => {}
        }
    }

    fn begin(&mut self, term: Term, authority: Authority) {
        let context = &self.context;
        let lease = self.lease.as_deref().unwrap_or(SHARED_LEASE);
        tracing::info!(epoch = term.epoch, holder = %term.holder, lease, "leading");
        context.leases.history.enqueue(self.record(&term));
        let soft = CancellationToken::new();
        let hard = CancellationToken::new();
        let tasks = context.tasks(&term, authority, hard.clone());
        // Forget deferred objects that other leaders have since cleaned.
        let view = context.deps.log.view();
        context
            .deferred
            .retain(|id| view.state.mark(aedile_state::ObjectId(id)).is_some());
        if mutant(Mutant::ForgetsTheQueue) {
            let left = view.state.marks_after(None).map(|(_, id, _)| id.0);
            context.deferred.give_up(left, context.deps.clock.boot());
        }
        context.leases.begin_term(self.lease.clone(), tasks.clone());
        let set = context.plugins.set.borrow().clone();
        let (builtins, loader) = (set.builtins.clone(), set.loader.clone());
        drop(set);
        let leading = Arc::new(TermContext {
            lease: self.lease.clone(),
            clock: context.deps.clock.clone(),
            guards: tasks.guards.clone(),
            tasks,
            identity: Arc::new(LeaderIdentity {
                node: context.deps.options.node.clone(),
                epoch: term.epoch,
            }),
            stats: context.plugins.stats.clone(),
            job_health: context.job_health.clone(),
            watchdog: context.watchdog.clone(),
            wakeups: Arc::default(),
            stops: context.plugins.stops.subscribe(),
            builtins,
            loader,
            roll_back_after: context.deps.options.roll_back_after,
            stop_progress: context.deps.options.stop_progress.clone(),
            soft,
            hard,
            is_stopping: AtomicBool::new(false),
            step_down: OnceLock::new(),
        });
        let done = CancellationToken::new();
        let ended = done.clone().drop_guard();
        let work = run_term(leading.clone(), context.plugins.set.subscribe());
        let task = tokio::spawn(async move {
            work.await;
            drop(ended);
        });
        self.leading = Some(ActiveTerm {
            term,
            tasks: leading,
            task,
            done,
        });
        context.plugins.stats.notify_changed();
    }

    fn record(&self, term: &Term) -> RunRecord {
        let node = &self.context.deps.options.node;
        let now = self.context.deps.clock.unix();
        record(self.lease.as_deref(), node, &term.holder, term.epoch, now)
    }

    /// Stop the ticks, wait for the last to end, then release.
    pub(crate) async fn end_term(&mut self, cause: EndCause) {
        let Some(leading) = self.leading.take() else {
            return;
        };
        let lease = self.lease.as_deref().unwrap_or(SHARED_LEASE);
        let epoch = leading.term.epoch;
        tracing::info!(epoch, lease, "term is ending; stopping its ticks");
        let is_stopping = matches!(cause, EndCause::Stopped);
        (leading.tasks.is_stopping).store(is_stopping, Ordering::Relaxed);
        leading.tasks.soft.cancel();
        if mutant(Mutant::ReleasesEarly) {
            self.election.keeper.release(&leading.term).await;
        }
        if let Err(error) = leading.task.await {
            // Its requests in flight must still finish before the lease is released.
            tracing::error!(%error, "term task failed");
            leading.tasks.hard.cancel();
            leading.tasks.guards.in_flight.close();
            leading.tasks.guards.in_flight.wait().await;
        }
        tracing::info!(epoch, lease, "all ticks have stopped");
        let mut end = self.record(&leading.term);
        (end.outcome, end.summary) = cause.into_history();
        self.election.update_reservation(&self.context);
        match leading.tasks.step_down.get() {
            Some(request) => {
                end.outcome = "stepped-down".to_owned();
                end.summary = format!("asked by {}", request.who);
                let cool_down = request.cool_down;
                self.election
                    .keeper
                    .step_down(&leading.term, cool_down)
                    .await;
            }
            None => self.election.keeper.release(&leading.term).await,
        }
        tracing::info!(epoch, lease, cause = end.outcome, "no longer leading");
        self.context.leases.history.enqueue(end);
        self.last_term = Some(leading.term);
        self.context.leases.end_term(&self.lease);
        self.context.plugins.stats.notify_changed();
    }
}

/// Why a term ended, given the leadership state that replaced it.
fn end_cause(now: &Leadership) -> EndCause {
    match now {
        Leadership::Unreachable { error, .. } => EndCause::Unreachable(error.clone()),
        Leadership::WrongRole { detail } => EndCause::WrongRole(detail.clone()),
        Leadership::Ineligible { reason } => EndCause::Ineligible(reason.clone()),
        _ => EndCause::Lost(
            "the renewal was refused: the lease was taken, frozen or expired".to_owned(),
        ),
    }
}
