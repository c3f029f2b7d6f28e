//! Runs the loop of a live pass on a scratch copy of the state.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aedile_control::model::entropy::Entropy;
use aedile_control::model::millis;
use aedile_control::node::stop_file;
use aedile_control::{
    ListedService, Reclaimed, RuntimeError, RuntimeOptions, WithReclaimed, held_key, shown_result,
};
use aedile_engine::{Control, Engine};
use aedile_guard::backend::{Backend as _, ClockGuard, DatabaseTime, Dry, Effects};
use aedile_guard::{Guards, StoreTrust};
use aedile_log::{Reader, View};
use aedile_outbound::Services;
use aedile_outbound::services::Assumptions;
use aedile_picomq::sweeps::orphans::SweepTotals;
use aedile_picomq::{Gc, Window};
use aedile_state::State;
use aedile_storage::{Store, object_key};
use futures_util::future::BoxFuture;
use tokio_util::sync::CancellationToken;

use super::{
    NotExercised, Plan, PlanTotals, PlannedOrphan, PlannedOrphans, PlannedTicks, TickReport,
};
use crate::scheduler::{JobPass, LeaderIdentity, TickResult, Ticker, drain, left_over, tick};
use crate::source::{DeploySource, LoadedJob, Sources, load_timeout};
use crate::tasks::TermTasks;

/// The adapters of a dry run, which only reads from them.
#[derive(Debug)]
pub struct PlanParts {
    /// The clock.
    pub clock: aedile_clock::SharedClock,
    /// The Wasm engine.
    pub engine: Arc<Engine>,
    /// The metadata log, read only.
    pub reader: Reader,
    /// The object store.
    pub store: Store,
}

/// A plan, with the reports of the plugins whose work it cannot describe.
#[derive(Debug, serde::Serialize)]
pub struct PlannedPass {
    /// What the host has seen.
    #[serde(flatten)]
    pub plan: WithReclaimed<Plan>,
    /// What the plugins that use outside services say.
    pub reports: Vec<TickReport>,
}

/// Computes what a pass would do on `view`. It only reads from the services, and prepares SQL writes.
///
/// # Errors
/// The database or the store cannot be read, or a built-in plugin does not load.
pub async fn plan_pass(
    view: View,
    options: RuntimeOptions,
    parts: PlanParts,
    services: &Services,
) -> Result<PlannedPass, RuntimeError> {
    options.validate()?;
    let PlanParts {
        clock,
        engine,
        reader,
        store,
    } = parts;
    let reader = Arc::new(reader);
    let planned = dry_run(view, &options, services, clock, engine, &reader, store).await;
    close(reader).await;
    planned
}

/// Close the reader of a dry run that has ended. If an interrupted call still
/// shares it, its connections are dropped with that call.
pub(super) async fn close(reader: Arc<Reader>) {
    if let Some(reader) = Arc::into_inner(reader) {
        reader.close().await;
    }
}

#[inline(never)]
fn dry_run<'a>(
    view: View,
    options: &'a RuntimeOptions,
    services: &'a Services,
    clock: aedile_clock::SharedClock,
    engine: Arc<Engine>,
    reader: &'a Arc<Reader>,
    store: Store,
) -> BoxFuture<'a, Result<PlannedPass, RuntimeError>> {
    Box::pin(async move {
        let mut run = DryRun::begin(
            view,
            options,
            services,
            Assumptions::default(),
            clock.clone(),
            reader,
            store.clone(),
        )
        .await?;
        let origin = DeploySource {
            state: &run.tasks.guards.backend.latest().state,
            store,
            standby: &services.standby,
            bound: load_timeout(&engine),
            follows: false,
        };
        let (_, mut set) = Sources::open(options, engine, clock, origin).await?;
        // A live pass on this node would skip these too.
        let stops = stop_file::read(options.stop_file.as_deref());
        set.plugins.retain(|name, _| !stops.stops(name));
        let gc = run.tasks.gc.clone();
        let result = drain(&gc.guards, &set, &mut run)
            .await
            .map_err(|_| RuntimeError::LeaseLost)?;
        let loaded = result.iter().map(|pass| &pass.loaded);
        let reports = loaded
            .filter(|loaded| !ListedService::needed_by(&loaded.manifest().grants).is_empty())
            .filter_map(|loaded| run.reports.remove(loaded.name()))
            .collect();
        let (mut report, _) = run.end(&result).await;
        report.problems = set.problems;
        // The ledger of a dry run has only the removals that need no mark.
        let mut reclaimed = gc.ledger.take_report();
        let marked = report
            .deletes
            .iter()
            .filter(|delete| delete.operation != "orphan" && delete.bytes.is_some())
            .map(|delete| Reclaimed::object(delete.bytes))
            .sum();
        reclaimed += gc.freed_by(marked).await;
        let plan = WithReclaimed { report, reclaimed };
        Ok(PlannedPass { plan, reports })
    })
}

/// A dry run needs no lease, so only resource limits interrupt its ticks.
fn control() -> Control {
    Control {
        authority: Arc::new(|| true),
        stop: CancellationToken::new(),
    }
}

/// A dry run on the current state.
pub(super) struct DryRun {
    tasks: Arc<TermTasks<Dry>>,
    identity: LeaderIdentity,
    index: u64,
    now: i64,
    /// The next mark sequence number at the start.
    until: u64,
    /// What each plugin's first tick has said.
    reports: BTreeMap<String, TickReport>,
}

impl Ticker for DryRun {
    async fn tick(&mut self, loaded: &LoadedJob) -> TickResult {
        let (tasks, identity) = (&self.tasks, &self.identity);
        let ticked = tick(tasks, loaded, identity, control(), |_| Ok(())).await;
        if !self.reports.contains_key(loaded.name()) {
            let report = self.report_of(loaded, &ticked);
            self.reports.insert(loaded.name().to_owned(), report);
        }
        ticked
    }
}

impl DryRun {
    pub(super) async fn begin(
        view: View,
        options: &RuntimeOptions,
        services: &Services,
        assumptions: Assumptions,
        clock: aedile_clock::SharedClock,
        reader: &Arc<Reader>,
        store: Store,
    ) -> Result<Self, RuntimeError> {
        let DatabaseTime { now, jump } = ClockGuard::default()
            .check(&clock, &view.state, reader.database_now())
            .await?;
        let index = view.index;
        let until = view.state.next_mark_seq();
        let window = Window::new(options.min_age);
        if jump.is_none() {
            window.update(&view.state, now.0);
        }
        let guards = Guards::new(
            Dry::new(view, now, store, clock)
                .with_catalog(Some(reader.clone()))
                .with_clock_jump(jump),
            StoreTrust::new(options.confirm_empty_store),
            Arc::new(Entropy::new(options.seed)),
        )
        .with_services(services.clone())
        .with_quotas(options.quotas)
        .assuming(assumptions);
        let gc = Gc::new(guards, options.gc).with_window(window);
        let identity = LeaderIdentity {
            node: options.node.clone(),
            epoch: 0,
        };
        Ok(Self {
            tasks: Arc::new(TermTasks::new(gc)),
            identity,
            index,
            now: now.0,
            until,
            reports: BTreeMap::new(),
        })
    }

    /// Reports the tick that a plugin has just ended.
    pub(super) fn report_of(&self, loaded: &LoadedJob, ticked: &TickResult) -> TickReport {
        let backend = &self.tasks.guards.backend;
        let unseen = backend.unseen(loaded.name(), loaded.is_builtin);
        TickReport {
            plugin: loaded.name().to_owned(),
            summary: match ticked.end.failure {
                None => shown_result(&ticked.end.text, &unseen),
                Some(_) => String::new(),
            },
            unseen,
            log: ticked.noted.clone().into_detail().log,
        }
    }

    /// What the operator should know of a plugin's calls so far.
    pub(super) fn take_remarks(&self, plugin: &str) -> Vec<String> {
        let mut remarks = Vec::new();
        let backend = &self.tasks.guards.backend;
        backend.note_answers(plugin, |answers| remarks.append(&mut answers.remarks));
        remarks
    }

    /// The value with which a plugin has announced that a live run would be held.
    pub(super) fn announced_hold(&self, plugin: &str) -> Option<Vec<u8>> {
        self.tasks.guards.backend.written_value(&held_key(plugin))
    }

    pub(super) async fn end(self, result: &[JobPass]) -> (Plan, Vec<NotExercised>) {
        let mut gaps = Vec::new();
        let guards = &self.tasks.guards;
        let end = guards.backend.latest();
        let left = left_over(&self.tasks.gc, &end.state, self.until).await;
        let mut noted = guards.backend.take_effects();
        let plugins = result
            .iter()
            .map(|pass| planned_ticks(pass, &mut noted, &mut gaps))
            .collect();
        let mut plan = Plan {
            index: self.index,
            now: self.now,
            deletes: noted.deletes,
            cleans: noted.cleans,
            expires: noted.expires,
            commands: noted.commands,
            parked: left.parked,
            conflicts: left.conflicts,
            refused: left.refused,
            held: left.held,
            store_suspect: self.tasks.gc.store_problem(&end.state),
            orphans: orphans(&self.tasks),
            plugins,
            problems: Vec::new(),
            totals: PlanTotals::default(),
        };
        plan.refused.extend(left.failed);
        plan.totals = totals(&plan);
        plan.totals.waiting = left.waiting;
        (plan, gaps)
    }
}

/// Reports a plugin's ticks. After an invented answer, a failure is only a warning, because a correct
/// plugin may fail on one.
fn planned_ticks(
    pass: &JobPass,
    effects: &mut Effects,
    gaps: &mut Vec<NotExercised>,
) -> PlannedTicks {
    let name = pass.loaded.name();
    let mut failure = pass.failure.clone();
    let answers = effects.answers.remove(name).unwrap_or_default();
    gaps.extend(answers.not_exercised(failure.as_deref()));
    if let Some(excused) = failure.take_if(|_| answers.excuse_failure()) {
        answers.annotate(&excused, &mut effects.commands);
    }
    PlannedTicks {
        plugin: name.to_owned(),
        version: pass.loaded.manifest().version.clone(),
        digest: pass.loaded.plugin.digest().to_owned(),
        ticks: pass.ticks,
        failure,
    }
}

/// The orphans that the last sweep left, and why.
fn orphans(tasks: &TermTasks<Dry>) -> Option<PlannedOrphans> {
    let guards = &tasks.guards;
    let found = tasks.orphans.found()?;
    let grace = tasks.orphans.delay(&tasks.gc);
    let state = &guards.backend.latest().state;
    let orphans = tasks
        .orphans
        .left()
        .into_iter()
        .map(|orphan| PlannedOrphan {
            id: orphan.id.0,
            key: object_key(orphan.id.0),
            bytes: orphan.size,
            first_seen: orphan.age.first_seen,
            age_ms: millis(orphan.age.counted),
            reason: tasks
                .orphans
                .spared(orphan.id)
                .unwrap_or_else(|| why_left(&found, state, orphan.age.counted, grace)),
        })
        .collect();
    Some(PlannedOrphans {
        listed: found.listed,
        objects: found.objects,
        left: found.candidates,
        bytes: found.bytes,
        grace_ms: millis(grace),
        held: found.held.clone(),
        orphans,
    })
}

/// Why the sweep has left an orphan of this `age` that nothing protects.
fn why_left(sweep: &SweepTotals, state: &State, age: Duration, grace: Duration) -> String {
    match &sweep.held {
        Some(_) if !state.is_dialect_confirmed() => {
            "waits for the dialect to be verified".to_owned()
        }
        Some(_) => "blocked by the circuit breaker".to_owned(),
        None if age < grace => format!(
            "orphaned for {} of the {} grace period",
            humantime::format_duration(Duration::from_secs(age.as_secs())),
            humantime::format_duration(grace)
        ),
        None => "the job did not request its deletion".to_owned(),
    }
}

fn totals(plan: &Plan) -> PlanTotals {
    PlanTotals {
        deletes: plan.deletes.len() as u64,
        bytes: plan.deletes.iter().filter_map(|delete| delete.bytes).sum(),
        cleans: plan.cleans.len() as u64,
        expires: plan.expires.len() as u64,
        commands: plan.commands.len() as u64,
        parked: plan.parked.len() as u64,
        conflicts: plan.conflicts.len() as u64,
        refused: plan.refused.len() as u64,
        held: plan.held.len() as u64,
        waiting: 0,
    }
}
