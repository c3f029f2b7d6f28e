//! A single live pass: acquire the lease, drain the backlog, release the lease.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use aedile_control::leases::lease_history::{add_problems, record};
use aedile_control::leases::open_terms::SINCE;
use aedile_control::runs::requested::queue::runnable_runs;
use aedile_control::{Outcome, PassTotals, Reclaimed, RuntimeError, StopProgress, WithReclaimed};
use aedile_engine::Control;
use aedile_guard::backend::{Backend as _, BackendError, Live};
use aedile_lease::{Authority, Keeper, Leadership, Term};
use aedile_picomq::update_parked;
use tokio_util::sync::CancellationToken;

use crate::node::context::NodeContext;
use crate::node::election::Election;
use crate::node::lease_state::{PICOMQ_HOLDER_HINT, frozen_message};
use crate::node::{admission_monitor, presence, truncation};
use crate::scheduler::{Leader, LeaderIdentity, Pass, left_over};
use crate::tasks::TermTasks;
use crate::tasks::handover::RECORDING_LIMIT;

/// The result of a single pass, with details beyond its [`Outcome`].
#[derive(Debug)]
pub struct PassReport {
    /// How it ended.
    pub outcome: WithReclaimed<Outcome>,
    /// The plugins that were not ticked again, although they may have more work.
    pub stopped: Vec<String>,
}

/// Runs the pass once the node is admitted, and for as long as it stays so.
pub(crate) async fn run(
    context: &Arc<NodeContext>,
    election: &mut Election,
    wait: Option<Duration>,
    stop: &CancellationToken,
) -> Result<PassReport, RuntimeError> {
    if let Some(reason) = context.deps.log.write_obstacle() {
        return Err(RuntimeError::Unavailable { reason });
    }
    let work = async {
        let admitted = stop
            .run_until_cancelled(admission_monitor::first_decision(context, wait))
            .await;
        if let Some(refusal) = admitted.ok_or(RuntimeError::Stopped)?? {
            return Ok(refused(&refusal.reason));
        }
        let stop = stop.child_token();
        let mut pass = Box::pin(run_admitted(context, election, wait, &stop));
        tokio::select! {
            biased;
            outcome = &mut pass => outcome,
            refusal = admission_monitor::until_refused(context) => {
                stop.cancel();
                let _ = pass.await;
                Ok(refused(&refusal.reason))
            }
        }
    };
    let outcome = tokio::select! {
        biased;
        outcome = work => outcome,
        never = Box::pin(admission_monitor::follow(context)) => match never {},
    };
    presence::release(context).await;
    outcome
}

/// The outcome of a pass that may not use the store.
fn refused(reason: &str) -> PassReport {
    let report = Outcome::LeftOver {
        totals: PassTotals::default(),
        parked: Vec::new(),
        conflicts: Vec::new(),
        failed: Vec::new(),
        plugins: Vec::new(),
        store_suspect: Some(reason.to_owned()),
    };
    let reclaimed = Reclaimed::default();
    PassReport {
        outcome: WithReclaimed { report, reclaimed },
        stopped: Vec::new(),
    }
}

/// Acquire the lease, drain, release.
async fn run_admitted(
    context: &Arc<NodeContext>,
    election: &mut Election,
    wait: Option<Duration>,
    stop: &CancellationToken,
) -> Result<PassReport, RuntimeError> {
    check_selection(context)?;
    // A pass that cannot use the store must not displace PicoMQ.
    if election.keeper.options().take_over
        && let Some(reason) = aedile_guard::store::verify_objects(
            &context.deps.log,
            &context.deps.store,
            &context.deps.options,
        )
        .await?
        .refusal()
    {
        return Ok(refused(reason));
    }
    election
        .relocate(context)
        .await
        .map_err(|reason| RuntimeError::Unavailable { reason })?;
    election.occupy(context).await;
    let keeper = &election.keeper;
    let held = AcquiredTerm::begin(context, keeper, wait, stop).await?;
    let node = &context.deps.options.node;
    let clock = &context.deps.clock;
    let term = held.term.clone();
    let new_record = || record(None, node, &term.holder, term.epoch, clock.unix());
    // A pass has no heartbeat, so this shows a command which changes it has seen.
    let mut began = new_record();
    if let Ok(now) = context.deps.log.database_now().await {
        began.detail[SINCE] = now.0.into();
    }
    context.leases.history.enqueue(began);
    context.leases.history.write(&context.deps.log, clock).await;
    let work = Box::pin(lead(context, &held.tasks, &held.term, stop));
    let work = async {
        let outcome = truncation::during_pass(context, &held.tasks, stop, work).await;
        context.job_health.flush().await;
        outcome
    };
    let outcome = tokio::select! {
        biased;
        never = held.follow_stop(stop, &context.deps.options.stop_progress) => match never {},
        outcome = work => outcome,
        never = context.job_health.sync() => match never {},
    };
    if let Err(BackendError::Unavailable(reason)) = held.tasks.guards.record_fork().await {
        tracing::warn!(%reason, "failed to note the fork in the database");
    }
    let reclaimed = held.tasks.gc.ledger.take_report();
    election.update_reservation(context);
    held.end(keeper).await;
    let mut end = new_record();
    (end.outcome, end.summary) = match &outcome {
        Err(RuntimeError::LeaseLost) => ("lost".to_owned(), String::new()),
        _ => ("stopped".to_owned(), "a single pass".to_owned()),
    };
    if let Ok((Outcome::LeftOver { plugins, .. }, _)) = &outcome {
        add_problems(&mut end, plugins);
    }
    context.leases.history.enqueue(end);
    context.leases.history.write(&context.deps.log, clock).await;
    outcome.map(|(report, stopped)| PassReport {
        outcome: WithReclaimed { report, reclaimed },
        stopped,
    })
}

/// Fails if the pass is limited to a plugin that it would not run.
fn check_selection(context: &NodeContext) -> Result<(), RuntimeError> {
    let only = &context.deps.options.only_jobs;
    let set = (context.plugins).for_single_pass(&context.deps.log.view().state, only);
    match only.iter().find(|name| {
        set.plugins
            .get(*name)
            .is_none_or(|job| !job.settings.enabled)
    }) {
        None => Ok(()),
        Some(name) => Err(RuntimeError::Option {
            option: "only",
            reason: format!(
                "a single pass cannot run `{}`: it is unknown, disabled or stopped, lacks a grant, or \
                 has a named lease. See `aedile plugin list`; an optional built-in plugin also \
                 needs --enable",
                name.escape_debug()
            ),
        }),
    }
}

/// An acquired term and its tasks.
#[derive(Debug)]
pub(crate) struct AcquiredTerm {
    pub(crate) tasks: Arc<TermTasks<Live>>,
    term: Term,
    /// Nothing is sent once it is cancelled.
    hard: CancellationToken,
}

impl AcquiredTerm {
    /// Catch up, contend and wait for the term.
    pub(crate) async fn begin(
        context: &NodeContext,
        keeper: &Keeper,
        wait: Option<Duration>,
        stop: &CancellationToken,
    ) -> Result<Self, RuntimeError> {
        let stopped = || stop.cancelled();
        tokio::select! {
            biased;
            () = stopped() => return Err(RuntimeError::Stopped),
            caught_up = context.deps.log.catch_up(context.deps.options.catch_up) => {
                caught_up.map_err(RuntimeError::Log)?;
            }
        }
        keeper.set_eligible(Ok(()));
        let (term, authority) = acquire(context, wait, stop).await?;
        let hard = CancellationToken::new();
        let tasks = context.tasks(&term, authority, hard.clone());
        Ok(Self { tasks, term, hard })
    }

    /// Once asked to stop, the pass sends no further requests, unless a tick is in a call that cannot be
    /// repeated. That one may finish, and record its outcome.
    async fn follow_stop(&self, stop: &CancellationToken, progress: &StopProgress) -> Infallible {
        stop.cancelled().await;
        let (handover, guards) = (&self.tasks.handover, &self.tasks.guards);
        let clock = &guards.backend.clock;
        handover.begin();
        if handover.finish_calls(clock, progress).await {
            clock.sleep(RECORDING_LIMIT).await;
        }
        self.hard.cancel();
        std::future::pending().await
    }

    /// Stop, join what is in flight, then release.
    pub(crate) async fn end(self, keeper: &Keeper) {
        self.hard.cancel();
        self.tasks.guards.in_flight.close();
        self.tasks.guards.in_flight.wait().await;
        keeper.release(&self.term).await;
    }
}

/// Wait for the lease.
async fn acquire(
    context: &NodeContext,
    wait: Option<Duration>,
    stop: &CancellationToken,
) -> Result<(Term, Authority), RuntimeError> {
    let mut leadership = context.leases.leadership.clone();
    let began = context.deps.clock.boot();
    let mut warned = None;
    loop {
        let now = leadership.borrow_and_update().clone();
        let reason = match now {
            Leadership::Holder { term, authority } if authority.holds() => {
                return Ok((term, authority));
            }
            Leadership::Holder { .. } => "the authority has just ended".to_owned(),
            Leadership::Ineligible { reason } => reason,
            Leadership::Follower { seen: Some(seen) } if seen.frozen().is_some() => {
                frozen_message(seen.frozen().unwrap_or_default())
            }
            Leadership::Follower { seen: Some(seen) } if !seen.holder.is_empty() => {
                let native = if seen.native { PICOMQ_HOLDER_HINT } else { "" };
                format!("{} holds it{native}", seen.holder)
            }
            Leadership::Follower { .. } => "the lease is free; acquiring it".to_owned(),
            Leadership::Unreachable { error, .. } => error,
            Leadership::WrongRole { detail } => detail,
        };
        if warned.as_ref() != Some(&reason) {
            tracing::info!(%reason, "waiting for the lease");
            warned = Some(reason.clone());
        }
        let waited = context.deps.clock.boot().since(began);
        let left = match wait {
            Some(wait) if waited >= wait => return Err(RuntimeError::NoLease { waited, reason }),
            Some(wait) => wait - waited,
            None => Duration::from_secs(3600),
        };
        tokio::select! {
            biased;
            () = stop.cancelled() => return Err(RuntimeError::Stopped),
            changed = leadership.changed() => if changed.is_err() {
                return Err(RuntimeError::NoLease { waited, reason: "the lease keeper has stopped".to_owned() });
            },
            () = context.deps.clock.sleep(left) => {}
        }
    }
}

async fn lead(
    context: &Arc<NodeContext>,
    tasks: &Arc<TermTasks<Live>>,
    term: &Term,
    stop: &CancellationToken,
) -> Result<(Outcome, Vec<String>), RuntimeError> {
    let guards = &tasks.guards;
    let only = &context.deps.options.only_jobs;
    // A plugin may have been disabled during the wait for the lease.
    let view = guards.backend.fresh().await;
    let view = view.unwrap_or_else(|_| context.deps.log.view());
    let set = context.plugins.for_single_pass(&view.state, only);
    let all = context.plugins.set.borrow().clone();
    for (name, loaded) in &all.plugins {
        if let Some(lease) = loaded.settings.lease.as_ref()
            && loaded.settings.enabled
            && only.is_empty()
        {
            tracing::info!(
                plugin = name,
                lease,
                "skipping job: a single pass does not acquire named leases"
            );
            if let requests @ 1.. = runnable_runs(&context.deps.log.view().state, name) {
                let text = "requested runs wait for a node that holds the job's lease";
                tracing::warn!(plugin = name, lease, requests, "{text}");
            }
        }
    }
    let identity = Arc::new(LeaderIdentity {
        node: context.deps.options.node.clone(),
        epoch: term.epoch,
    });
    let control = || {
        let authority = guards.backend.authority.clone();
        let hard = guards.backend.stop.clone();
        Control {
            authority: Arc::new(move || !hard.is_cancelled() && authority.holds()),
            stop: stop.clone(),
        }
    };
    if let Err(error) = update_parked(&tasks.gc)
        .await
        .and(tasks.gc.refresh_retention(0).await)
    {
        match error {
            BackendError::LeaseLost => return Err(interruption(stop)),
            BackendError::Unavailable(reason) => {
                tracing::warn!(%reason, "failed to update parked and held objects");
            }
        }
    }
    let interrupted = |_| interruption(stop);
    let leader = Leader {
        tasks: tasks.clone(),
        identity,
        stats: context.plugins.stats.clone(),
        job_health: context.job_health.clone(),
        lease: None,
        stop: stop.clone(),
    };
    let mut pass = Pass::new(leader, &set, !only.is_empty(), control);
    Box::pin(pass.serve_requests()).await.map_err(interrupted)?;
    Box::pin(pass.follow_schedules())
        .await
        .map_err(interrupted)?;
    // Unless every plugin runs, none is expected to handle the marks.
    let until = if only.is_empty() {
        context.deps.log.view().state.next_mark_seq()
    } else {
        0
    };
    let drained = Box::pin(pass.drain()).await;
    // The last tick can end normally even though its write was fenced out.
    let over = guards.backend.stop.is_cancelled() && !stop.is_cancelled();
    match drained {
        Ok(()) if over => return Err(RuntimeError::LeaseLost),
        drained => drained.map_err(interrupted)?,
    }
    let counters = &tasks.gc.counters;
    let view = context.deps.log.view();
    let left = left_over(&tasks.gc, &view.state, until).await;
    let totals = PassTotals {
        held: left.held.len() as u64,
        waiting: left.waiting,
        ticks: pass.ticks,
        deleted: counters.deleted.load(Ordering::Relaxed),
        parts: counters.parts.load(Ordering::Relaxed),
        cleaned: counters.cleaned.load(Ordering::Relaxed),
        expired: counters.expired.load(Ordering::Relaxed),
        commands: guards.applied_commands.load(Ordering::Relaxed),
    };
    let plugins: Vec<(String, String)> = pass
        .failures
        .into_iter()
        .chain(
            set.problems
                .iter()
                .map(|problem| (problem.origin.to_string(), problem.text.clone())),
        )
        .chain(tasks.orphans.blocked().map(|reason| {
            (
                set.responsible_for("storage.find-orphans"),
                format!("orphan deletion is blocked: {reason}"),
            )
        }))
        .chain(
            tasks
                .parts
                .blocked()
                .map(|text| (set.responsible_for("storage.reclaim-parts"), text)),
        )
        .collect();
    let store_suspect = tasks.gc.store_problem(&view.state);
    let nothing = left.parked.is_empty()
        && left.conflicts.is_empty()
        && left.failed.is_empty()
        && plugins.is_empty()
        && store_suspect.is_none();
    let outcome = if nothing {
        Outcome::Idle { totals }
    } else {
        Outcome::LeftOver {
            totals,
            parked: left.parked,
            conflicts: left.conflicts,
            failed: left.failed,
            plugins,
            store_suspect,
        }
    };
    Ok((outcome, pass.stopped))
}

/// Why a pass has lost its authority.
fn interruption(stop: &CancellationToken) -> RuntimeError {
    if stop.is_cancelled() {
        RuntimeError::Stopped
    } else {
        RuntimeError::LeaseLost
    }
}
