//! Runs one tick of one plugin.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use aedile_clock::UnixMillis;
use aedile_control::model::entropy::tick_seed;
use aedile_control::model::run_id::RunIdentity;
use aedile_control::model::schedule::Failure;
use aedile_control::model::tick::{TickOutcome, describe};
use aedile_control::model::totals::Totals;
use aedile_control::revisions::rollback::is_withdrawn;
use aedile_control::revisions::state_version;
use aedile_control::runs::run_mark::RunMark;
use aedile_control::{Items, Reclaimed, RunOutcome, RunTrigger};
use aedile_engine::{Control, Host, TRACES, TickEnd, TickInput, Usage, can_act_on_age};
use aedile_guard::Guards;
use aedile_guard::backend::{Backend, BackendError};
use aedile_log::View;
use tracing::field::Empty;
use tracing::{Instrument as _, Span};

use super::status::{TickStatus, Work};
use crate::host::PluginHost;
use crate::host::notes::TickRecord;
use crate::host::run::IdUse;
use crate::source::LoadedJob;
use crate::tasks::TermTasks;
use crate::tasks::files::file_bytes;
use crate::tasks::handover::Reprieve;

/// The node and epoch of the current term.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderIdentity {
    /// Name of this node.
    pub node: String,
    /// Epoch of the lease.
    pub epoch: u64,
}

/// The run of a live tick, and the requests that it serves. The default is that of a dry run.
#[derive(Clone, Debug, Default)]
pub(crate) struct RunContext {
    /// Why it ran.
    pub(crate) trigger: Option<RunTrigger>,
    pub(crate) run: Option<RunIdentity>,
    pub(crate) id_use: IdUse,
    /// Who requested the tick; empty for a scheduled tick.
    pub(crate) asked: Vec<String>,
    /// The ids of those requests.
    pub(crate) requests: Vec<String>,
    /// Whether it had a request's input.
    pub(crate) had_input: bool,
    /// Whether it ran an earlier run again, at an operator's request.
    pub(crate) is_retry: bool,
}

/// The result of a tick.
#[derive(Clone, Debug)]
pub struct TickResult {
    pub(crate) started: UnixMillis,
    /// The database time given to the plugin; `None` if it was unavailable.
    pub(crate) now: Option<UnixMillis>,
    /// The run that it belongs to.
    pub(crate) context: RunContext,
    /// How long it took.
    pub took: Duration,
    /// How it ended.
    pub end: TickOutcome,
    /// Whether it had been asked to stop by the time it ended.
    pub(crate) was_stopped: bool,
    /// The items that it reported as done.
    pub done: u64,
    /// The items that it reported as failed.
    pub failed: u64,
    /// Objects deleted plus commands that changed the state.
    pub effects: u64,
    pub(crate) reclaimed: Reclaimed,
    /// Whether it made progress on work that spans several ticks.
    pub(crate) advanced: bool,
    /// The resources that it used.
    pub usage: Usage,
    /// The increments of its counters.
    pub counters: BTreeMap<String, u64>,
    /// The values of its gauges.
    pub gauges: BTreeMap<String, f64>,
    /// The tick's log lines and call results.
    pub noted: TickRecord,
}

impl TickResult {
    /// How it ended, as far as scheduling is concerned.
    pub fn status(&self) -> TickStatus {
        match self.end.failure {
            Some(Failure::Retry(_)) if self.now.is_none() => TickStatus::NotStarted,
            Some(Failure::Retry(after)) => TickStatus::Retry(after),
            Some(Failure::Reject | Failure::Fault) => TickStatus::Failed,
            None if self.end.is_pause() => TickStatus::Paused(self.work()),
            None if self.end.wait.is_some() => TickStatus::Waiting,
            None if self.end.is_lost() => TickStatus::Interrupted,
            None if !self.end.wants_more() => TickStatus::Finished,
            None if self.was_stopped => TickStatus::Interrupted,
            None => TickStatus::More(self.work()),
        }
    }

    fn work(&self) -> Work {
        if self.effects > 0 || self.advanced || self.noted.changed_rows > 0 {
            Work::Seen
        } else if self.done > 0 {
            Work::Reported
        } else {
            Work::None
        }
    }

    /// Whether it has asked for another tick of its attempt, with or without a pause.
    pub(crate) fn continues_run(&self) -> bool {
        match self.status() {
            TickStatus::More(Work::None) => self.context.requests.is_empty(),
            TickStatus::Paused(_) => true,
            _ => self.end.wants_more(),
        }
    }

    /// Whether it has neither succeeded nor failed. A tick that pauses is judged by its items.
    pub(crate) fn is_inconclusive(&self) -> bool {
        match self.status() {
            TickStatus::Paused(_) => self.items() == Items::default(),
            _ => self.end.is_lost() || self.end.wait.is_some(),
        }
    }

    /// The items that the plugin reported.
    pub(crate) fn items(&self) -> Items {
        Items {
            done: self.done,
            failed: self.failed,
        }
    }

    /// What it adds to its run's totals. A tick without a report has not counted its work. If it has
    /// returned an error, its keys are taken for bookkeeping.
    pub(crate) fn totals(&self) -> Totals {
        let has_changed = self.may_have_changed_data();
        Totals {
            done: self.done,
            failed: self.failed,
            changed_rows: self.noted.changed_rows,
            at_least: match self.end.outcome {
                RunOutcome::Done | RunOutcome::More | RunOutcome::Waiting => {
                    self.noted.has_unknown_commit
                }
                // Its job may know of changes that the host cannot see, as in a table without transactions.
                RunOutcome::Retry | RunOutcome::Reject => has_changed || self.noted.is_given_up,
                _ => has_changed || self.noted.has_changed_keys(),
            },
        }
    }

    /// Whether it has, or may have, changed more than keys.
    pub(crate) fn may_have_changed_data(&self) -> bool {
        self.noted.may_have_changed_data() || !self.reclaimed.is_empty()
    }

    /// Whether it rejected a request's input. That fails the request, but is no fault of the plugin.
    pub(crate) fn rejects_input(&self) -> bool {
        self.context.had_input && self.end.failure == Some(Failure::Reject)
    }

    /// This tick as part of a live run, whose `mark` may settle a commit that was in doubt.
    pub(super) fn in_run(
        mut self,
        context: RunContext,
        is_idempotent: bool,
        mark: Option<&RunMark>,
    ) -> Self {
        self.noted.conclude(is_idempotent, mark);
        Self { context, ..self }
    }

    /// This tick with a text that accounts for its whole run.
    pub(super) fn described_as(self, text: String) -> Self {
        let end = TickOutcome { text, ..self.end };
        Self { end, ..self }
    }

    /// A result with no work done.
    pub(super) fn ended(started: UnixMillis, end: &TickEnd) -> Self {
        Self::with_outcome(started, describe(end))
    }

    pub(super) fn with_outcome(started: UnixMillis, end: TickOutcome) -> Self {
        Self {
            started,
            now: None,
            context: RunContext::default(),
            took: Duration::ZERO,
            end,
            was_stopped: false,
            done: 0,
            failed: 0,
            effects: 0,
            reclaimed: Reclaimed::default(),
            advanced: false,
            usage: Usage::default(),
            counters: BTreeMap::new(),
            gauges: BTreeMap::new(),
            noted: TickRecord::default(),
        }
    }

    #[cfg(test)]
    pub(super) fn for_test(text: &str, failure: Option<Failure>, lost: bool) -> Self {
        let mut ticked = Self::ended(UnixMillis(0), &TickEnd::LeaseLost);
        text.clone_into(&mut ticked.end.text);
        ticked.end.failure = failure;
        ticked.end.outcome = match failure {
            _ if lost => RunOutcome::LeaseLost,
            Some(_) => RunOutcome::Trap,
            None => RunOutcome::Done,
        };
        ticked
    }

    /// The result of a tick that could not start.
    pub(super) fn not_started(started: UnixMillis, error: BackendError) -> Self {
        match error {
            BackendError::LeaseLost => Self::ended(started, &TickEnd::LeaseLost),
            // Not the plugin's fault, so it does not count towards quarantine.
            BackendError::Unavailable(reason) => Self::ended(
                started,
                &TickEnd::Retry {
                    after: Duration::ZERO,
                    reason,
                },
            ),
        }
    }

    fn record_in_span(&self, span: &Span) {
        span.record("outcome", self.end.outcome.as_str());
        span.record("says", self.end.text.as_str());
        // Trace collectors have no unsigned type and would receive strings.
        span.record("cpu_us", self.usage.cpu.as_micros() as i64);
        span.record("peak_memory", self.usage.peak_memory as i64);
        span.record("commands", self.usage.commands as i64);
        span.record("storage_operations", self.usage.storage_operations as i64);
        if self.end.failure.is_some() {
            span.record("otel.status_code", "error");
        }
    }

    /// Whether the host or the plugin says that the tick did something.
    pub(crate) fn did_work(&self) -> bool {
        self.effects > 0 || !self.reclaimed.is_empty() || self.noted.has_work() || self.done > 0
    }

    /// Whether the tick belongs in the run history.
    pub(crate) fn should_record(&self) -> bool {
        self.did_work()
            || self.failed > 0
            || self.noted.has_failure
            || self.noted.sql_warnings > 0
            || self.end.failure.is_some()
            || self.end.wait.is_some()
            || !self.context.asked.is_empty()
    }
}

/// Runs one traced tick on a view that has caught up with the log. `prepare` can adjust its host,
/// or keep it from starting.
pub(crate) async fn tick<B: Backend + std::fmt::Debug>(
    tasks: &Arc<TermTasks<B>>,
    loaded: &LoadedJob,
    identity: &LeaderIdentity,
    control: Control,
    prepare: impl FnOnce(&mut PluginHost<B>) -> Result<(), BackendError>,
) -> TickResult {
    let span = tracing::info_span!(
        target: TRACES,
        "tick",
        otel.name = %format_args!("tick {}", loaded.name()),
        plugin = loaded.name(),
        version = loaded.plugin.manifest().version,
        epoch = identity.epoch as i64,
        outcome = Empty,
        says = Empty,
        cpu_us = Empty,
        peak_memory = Empty,
        commands = Empty,
        storage_operations = Empty,
        otel.status_code = Empty,
    );
    let guards = &tasks.guards;
    let clock = guards.backend.clock();
    let (began, started) = (clock.boot(), clock.unix());
    let view = async {
        let view = guards.backend.fresh().await?;
        if loaded.handles_marks() {
            tasks.gc.load_held_streams(&view.state).await?;
        }
        Ok(view)
    };
    let ticked = match view.instrument(span.clone()).await {
        Ok(view) => {
            let seed = tick_seed(loaded.plugin.digest(), view.index);
            let wrap = |mut host| {
                prepare(&mut host)?;
                Ok(Box::new(host) as Box<dyn Host>)
            };
            tick_on(tasks, loaded, identity, control, (view, seed), wrap)
                .instrument(span.clone())
                .await
        }
        Err(error) => TickResult {
            took: clock.boot().since(began),
            ..TickResult::not_started(started, error)
        },
    };
    ticked.record_in_span(&span);
    ticked
}

/// Runs one tick on a view, with this seed. `wrap` can intercept its host calls.
pub async fn tick_on<B: Backend + std::fmt::Debug>(
    tasks: &Arc<TermTasks<B>>,
    loaded: &LoadedJob,
    identity: &LeaderIdentity,
    control: Control,
    (view, seed): (Arc<View>, u64),
    wrap: impl FnOnce(PluginHost<B>) -> Result<Box<dyn Host>, BackendError>,
) -> TickResult {
    let guards = &tasks.guards;
    let clock = guards.backend.clock().clone();
    let began = clock.boot();
    let started = clock.unix();
    if let Err(reason) =
        state_version::check(&view.state, loaded.name(), loaded.manifest().state_version)
    {
        return TickResult::ended(started, &TickEnd::Reject { reason });
    }
    let now = async {
        let now = if loaded.manifest().grants.iter().any(can_act_on_age) {
            guards.backend.now().await?
        } else {
            guards.backend.time().await?.now
        };
        raise_state_version(guards, loaded, &view).await?;
        Ok(now)
    };
    let now = match now.await {
        Ok(now) => now,
        Err(error) => {
            return TickResult {
                took: clock.boot().since(began),
                ..TickResult::not_started(started, error)
            };
        }
    };
    let name = loaded.name();
    guards.append_budgets.begin_tick(name, began);
    let input = TickInput {
        now: now.0,
        plugin: name.to_owned(),
        node: identity.node.clone(),
        epoch: identity.epoch,
        config: loaded.config.clone(),
        seed,
    };
    let mut host = PluginHost::new(tasks, name, &loaded.settings, view, now.0);
    let stop = control.stop.clone();
    host.stop = stop.clone();
    host.is_idempotent = loaded.is_idempotent();
    host.reprieve = Reprieve::new(&tasks.handover, loaded.is_idempotent());
    let control = host.reprieve.confine(control);
    host.file_bytes = file_bytes(guards.quotas.file_bytes, &loaded.manifest().grants);
    host.mask_listed_secrets().await;
    let effects = host.effects.clone();
    let advanced = host.advanced.clone();
    let notes = host.notes.clone();
    let account = host.account.clone();
    let limits = &loaded.settings.limits.applied();
    let tick = match wrap(host) {
        Ok(host) => loaded.plugin.tick(input, host, limits, control).await,
        Err(error) => return TickResult::not_started(started, error),
    };
    drop(tick.host);
    let end = account.settle(&tick.end).await;
    if let dropped @ 1.. = tick.usage.log_dropped {
        let text =
            format!("lines dropped because the tick exceeded its log-bytes limit: {dropped}");
        notes.line(clock.unix().0, "warn", &text);
    }
    let noted = notes.take();
    let (end, items) = reported(&tick.end, end, &noted);
    let mut counters = tick.metrics.counters;
    if tick.metrics.dropped > 0 {
        counters.insert("aedile_dropped".to_owned(), tick.metrics.dropped);
    }
    TickResult {
        started,
        now: Some(now),
        context: RunContext::default(),
        took: clock.boot().since(began),
        end,
        was_stopped: stop.is_cancelled(),
        done: items.done,
        failed: items.failed,
        effects: effects.load(Ordering::Relaxed),
        reclaimed: tasks.gc.ledger.take_tick(name),
        advanced: advanced.load(Ordering::Relaxed),
        usage: tick.usage,
        counters,
        gauges: tick.metrics.gauges,
        noted,
    }
}

/// The outcome and the items that count, given how the plugin has ended and how the host has `settled` that.
fn reported(end: &TickEnd, settled: TickOutcome, noted: &TickRecord) -> (TickOutcome, Items) {
    // As a failed item it causes no backoff, so the next interval tries again.
    if let (Some(reason), RunOutcome::Done) = (&noted.failed_backup, settled.outcome) {
        let text = reason.clone();
        return (
            TickOutcome { text, ..settled },
            Items { done: 0, failed: 1 },
        );
    }
    match end {
        TickEnd::Done(report) | TickEnd::More(report)
            if settled.outcome.is_success() || settled.is_pause() =>
        {
            let (done, failed) = (report.done, report.failed);
            (settled, Items { done, failed })
        }
        _ => (settled, Items::default()),
    }
}

/// Records the module's state version before the module can write state of that version.
async fn raise_state_version<B: Backend>(
    guards: &Guards<B>,
    loaded: &LoadedJob,
    view: &View,
) -> Result<(), BackendError> {
    let name = loaded.name();
    let version = loaded.manifest().state_version;
    if guards.backend.is_dry_run() || state_version::read(&view.state, name) >= version {
        return Ok(());
    }
    // A version that was just rolled back must not lock out the restored one.
    if is_withdrawn(&view.state, name, loaded.revision) {
        return Err(BackendError::LeaseLost);
    }
    let write = state_version::write(name, version);
    guards.write_own_keys(vec![write]).await?;
    tracing::info!(plugin = name, version, "raised the state version");
    Ok(())
}
