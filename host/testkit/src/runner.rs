//! Runs a plugin with and without injected faults.

use std::collections::HashSet;
use std::sync::{Arc, Mutex};

use aedile_control::model::entropy::{Entropy, tick_seed};
use aedile_control::model::not_exercised::DataSource;
use aedile_control::{Origin, RuntimeOptions, check_input};
use aedile_engine::Control;
use aedile_guard::backend::{Backend as _, Dry, World};
use aedile_guard::{Guards, StoreTrust};
use aedile_log::View;
use aedile_outbound::http::Responses;
use aedile_outbound::services::Assumptions;
use aedile_outbound::{Services, TestSecrets};
use aedile_picomq::Gc;
use aedile_runtime::host::sql::tally::STATEMENT;
use aedile_runtime::scheduler::status::{TickStatus, Work};
use aedile_runtime::scheduler::{LeaderIdentity, TickResult, left_over, tick_on};
use aedile_runtime::source::{GrantSource, LoadedJob, load};
use aedile_runtime::tasks::TermTasks;
use futures_util::future::BoxFuture;
use tokio_util::sync::CancellationToken;

use super::diff::difference;
use super::journal::{Journal, SharedJournal, Stop, lock};
use super::recording::RecordingHost;
use super::records::TestRecords;
use super::scenario::{Repeat, Scenario, SqlReport, TestReport};
use super::scratch::ScratchDatabases;
use super::{
    CONVERGENCE_TICKS, Divergence, Subject, TestEnvironment, Trial, TrialError, TrialTick,
};

/// Maximum ticks per run.
const TICKS: usize = 10_000;
/// Maximum consecutive retries in a run with a fault.
const RETRIES: usize = 3;
/// Maximum ticks searched to find the one that is unsafe to repeat.
const DOUBLED: usize = 32;

/// Tests a plugin in a scenario.
///
/// # Errors
/// Fails if the plugin cannot be loaded, or a node would refuse the input.
#[inline(never)]
pub fn test_scenario<'a>(
    environment: &'a TestEnvironment,
    subject: &'a Subject,
    attacks: usize,
    services: &'a Services,
    scenario: Scenario,
) -> BoxFuture<'a, Result<TestReport, TrialError>> {
    Box::pin(async move {
        let mut runner = Runner::in_scenario(environment, subject, scenario).await?;
        Arc::make_mut(&mut runner.loaded).is_builtin = services.is_standby(&subject.bytes);
        Ok(runner.with_services(services.clone()).run(attacks).await)
    })
}

/// How a run ended.
#[derive(Debug)]
struct RunResult {
    /// The final cycle of states, usually just one; or those from the last required tick on.
    rest: Vec<World>,
    /// Each with the invented answers on which its report may rest.
    ticks: Vec<(TickResult, Vec<DataSource>)>,
    journal: SharedJournal,
    tasks: Arc<TermTasks<Dry>>,
    /// Why the run did not converge.
    failure: Option<String>,
}

impl RunResult {
    fn changed_rows(&self) -> u64 {
        self.ticks
            .iter()
            .map(|(tick, _)| tick.noted.changed_rows)
            .sum()
    }
}

/// The fault to inject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Nothing,
    /// Start again, but keep what the previous run has committed to the scratch databases.
    Repeat,
    /// No fault, but as many ticks as one could add to a limited run.
    ExtraTicks,
    /// Run each tick twice on the view that it began with.
    Double,
    /// Run only this tick twice.
    DoubleOne(usize),
    /// Interrupt this call.
    At(usize, Stop),
}

/// A plugin loaded in a test environment.
#[derive(Debug)]
pub(crate) struct Runner<'a> {
    environment: &'a TestEnvironment,
    pub(crate) loaded: Arc<LoadedJob>,
    identity: LeaderIdentity,
    start: World,
    services: Services,
    scratch: Option<ScratchDatabases>,
    secrets: TestSecrets,
    pub(crate) input: Option<String>,
    /// The number of scheduled ticks, if the plugin need not converge.
    ticks: Option<usize>,
}

impl<'a> Runner<'a> {
    pub(crate) async fn prepare(
        environment: &'a TestEnvironment,
        subject: &Subject,
    ) -> Result<Self, TrialError> {
        let granting = if subject.grant_wanted {
            GrantSource::Builtin
        } else {
            GrantSource::Settings
        };
        let loaded = load(
            &environment.engine,
            subject.bytes.clone(),
            subject.settings.clone(),
            granting,
            Origin::Other("trial".to_owned()),
        )
        .await
        .map_err(|error| TrialError::Unfit(error.text))?;
        Ok(Self {
            environment,
            loaded,
            services: Services::default(),
            scratch: None,
            secrets: TestSecrets::default(),
            input: None,
            ticks: None,
            identity: LeaderIdentity {
                node: "trial".to_owned(),
                epoch: 1,
            },
            start: World {
                view: Arc::new(environment.view.clone()),
                ..World::default()
            },
        })
    }

    pub(crate) fn with_services(mut self, services: Services) -> Self {
        self.services = services;
        self
    }

    /// Creates the tasks of a new leader, with empty caches.
    pub(crate) fn holder(&self, world: World) -> Arc<TermTasks<Dry>> {
        let environment = self.environment;
        let backend = Dry::of(
            world,
            environment.now,
            environment.store.clone(),
            environment.clock.clone(),
        )
        .with_secrets(self.secrets.clone())
        .with_databases(
            self.scratch
                .as_ref()
                .map(|scratch| scratch.databases.clone()),
        );
        let guards = Guards::new(
            backend,
            StoreTrust::new(environment.options.confirm_empty_store),
            Arc::new(Entropy::new(Some(1))),
        );
        let RuntimeOptions { gc, quotas, .. } = environment.options;
        let guards = guards
            .with_services(self.services.clone())
            .with_quotas(quotas)
            .assuming(Assumptions::of_missing_settings());
        Arc::new(TermTasks::new(Gc::new(guards, gc)))
    }

    pub(crate) fn start(&self) -> World {
        self.start.clone()
    }

    /// Loads a plugin, and gives it a scenario.
    pub(crate) async fn in_scenario(
        environment: &'a TestEnvironment,
        subject: &Subject,
        scenario: Scenario,
    ) -> Result<Self, TrialError> {
        (scenario.input.as_deref())
            .map(check_input)
            .transpose()
            .map_err(TrialError::Unfit)?;
        let mut runner = Self::prepare(environment, subject).await?;
        runner.input = scenario.input;
        runner.scratch = scenario.databases;
        runner.secrets = scenario.secrets.unwrap_or_default();
        runner.ticks = scenario.ticks;
        if let Some(name) = scenario.name {
            Arc::make_mut(&mut runner.loaded).name = name;
        }
        if let Some(TestRecords(world)) = scenario.records {
            runner.start = world;
        }
        runner.start.responses = scenario.responses.map(|responses| responses.0);
        Ok(runner)
    }

    /// One tick of a holder on a view.
    pub(crate) async fn tick(
        &self,
        tasks: &Arc<TermTasks<Dry>>,
        journal: &SharedJournal,
        view: Arc<View>,
    ) -> TickResult {
        let control = Control {
            authority: Arc::new(|| true),
            stop: CancellationToken::new(),
        };
        let journal = journal.clone();
        let seed = tick_seed(self.loaded.plugin.digest(), view.index);
        tick_on(
            tasks,
            &self.loaded,
            &self.identity,
            control,
            (view, seed),
            |mut host| {
                host.input.clone_from(&self.input);
                Ok(Box::new(RecordingHost { host, journal }))
            },
        )
        .await
    }

    /// Tick until nothing changes any more.
    async fn converge(&self, fault: Fault) -> RunResult {
        let journal = match fault {
            Fault::Nothing => Journal::default(),
            Fault::Repeat | Fault::ExtraTicks | Fault::Double | Fault::DoubleOne(_) => {
                Journal::quiet()
            }
            Fault::At(at, how) => Journal::stopping(at, how),
        };
        let mut ended = RunResult {
            rest: Vec::new(),
            ticks: Vec::new(),
            journal: Arc::new(Mutex::new(journal)),
            tasks: self.holder(self.start()),
            failure: None,
        };
        if let Some(scratch) = &self.scratch
            && !matches!(fault, Fault::Nothing | Fault::Repeat)
            && let Err(reason) = scratch.reset().await
        {
            ended.failure = Some(reason);
            return ended;
        }
        let last_tick = self.ticks.map(|ticks| match fault {
            Fault::ExtraTicks => 2 * ticks + 1,
            _ => ticks,
        });
        // The state after each scheduled tick, which includes those that continue it.
        let mut seen = vec![self.start()];
        let mut retries = 0;
        let mut disturbed = false;
        while ended.ticks.len() < TICKS {
            let number = ended.ticks.len();
            lock(&ended.journal).tick = number + 1;
            let backend = &ended.tasks.guards.backend;
            let (view, responses) =
                backend.with_world(|world| (world.view.clone(), world.responses.clone()));
            let mut ticked = self.tick(&ended.tasks, &ended.journal, view.clone()).await;
            if fault == Fault::Double || fault == Fault::DoubleOne(number) {
                ended.tasks = self.repeating(&ended.tasks, responses.as_ref());
                let twin = self.tick(&ended.tasks, &ended.journal, view).await;
                // It is right for the slower of two leaders to give way.
                if !matches!(twin.status(), TickStatus::Retry(_)) {
                    ticked = twin;
                }
            }
            let backend = &ended.tasks.guards.backend;
            let unseen = backend.unseen(self.loaded.name(), self.loaded.is_builtin);
            ended.ticks.push((ticked.clone(), unseen));
            if lock(&ended.journal).stopped && !disturbed {
                // Continue as a new leader. This applies after a lost response too, since
                // the old leader may have deferred an object.
                disturbed = true;
                ended.tasks = self.repeating(&ended.tasks, responses.as_ref());
                continue;
            }
            if let TickStatus::Retry(_) = ticked.status() {
                let world = ended.tasks.guards.backend.world();
                if consumed(&world) > responses.as_ref().map(Responses::consumed) {
                    // The script has other responses for the next attempt.
                    continue;
                }
                if fault != Fault::Nothing && retries < RETRIES {
                    retries += 1;
                    ended.tasks = self.holder(world);
                    continue;
                }
            }
            retries = 0;
            if ticked.end.failure.is_some() || ticked.end.is_lost() {
                ended.failure = Some(format!("{}: {}", ticked.end.outcome, ticked.end.text));
                return ended;
            }
            if ticked.status() == TickStatus::More(Work::Seen) {
                continue;
            }
            let world = ended.tasks.guards.backend.world();
            let is_same = |past: &World| {
                consumed(past) == consumed(&world) && difference(past, &world).is_none()
            };
            if let Some(at) = seen.iter().position(is_same) {
                ended.rest.extend(seen.split_off(at));
                return ended;
            }
            if self.ticks.is_some_and(|ticks| seen.len() >= ticks) {
                ended.rest.push(world.clone());
            }
            if last_tick == Some(seen.len()) {
                return ended;
            }
            if last_tick.is_none() && seen.len() > CONVERGENCE_TICKS + consumed(&world).unwrap_or(0)
            {
                let last = seen.last().and_then(|last| difference(last, &world));
                ended.failure = Some(format!(
                    "the plugin does not converge: {CONVERGENCE_TICKS} ticks with the same timestamp \
                     each changed the state; last change: {}. If every tick is meant to do new work, \
                     add --ticks 3",
                    last.unwrap_or_default()
                ));
                return ended;
            }
            seen.push(world);
        }
        ended.failure = Some(format!(
            "the plugin still reports more work after {TICKS} ticks"
        ));
        ended
    }

    /// A new leader that repeats a tick, and gets the responses from `earlier` on again.
    fn repeating(
        &self,
        before: &TermTasks<Dry>,
        earlier: Option<&Responses>,
    ) -> Arc<TermTasks<Dry>> {
        let mut world = before.guards.backend.world();
        if let (Some(current), Some(earlier)) = (&mut world.responses, earlier) {
            current.rewind(earlier);
        }
        self.holder(world)
    }

    async fn run(&self, most: usize) -> TestReport {
        let baseline = self.converge(Fault::Nothing).await;
        let mut report = self.report(&baseline).await;
        if report.trial.failure.is_none() {
            if let Some(sql) = report.sql.as_mut().filter(|_| most > 0) {
                sql.repeat = Some(self.repeat().await);
            }
            // Runs can be compared only if they start from the same rows.
            let keeps_changes = report.sql.as_ref().is_some_and(|sql| sql.keeps_changes);
            let most = if keeps_changes { 0 } else { most };
            self.inject_faults(baseline, most, &mut report.trial).await;
        }
        report
    }

    /// Finds what the ticks change again if their leader has saved none of its progress.
    async fn repeat(&self) -> Repeat {
        let repeated = self.converge(Fault::Repeat).await;
        let mut calls = repeated.tasks.guards.backend.take_effects().commands;
        let mut seen = HashSet::new();
        calls.retain(|call| call.command == STATEMENT && seen.insert(call.detail.clone()));
        Repeat {
            changed_rows: repeated.changed_rows(),
            statements: calls.into_iter().map(|call| call.detail).collect(),
            failure: repeated.failure,
        }
    }

    /// Compares up to `most` runs that have a fault with the baseline.
    async fn inject_faults(&self, mut baseline: RunResult, most: usize, trial: &mut Trial) {
        let points = points(trial);
        trial.attacks = points.len() + 1;
        if most == 0 {
            return;
        }
        if self.ticks.is_some() {
            let longer = self.converge(Fault::ExtraTicks).await;
            baseline.rest.extend(longer.rest);
        }
        let doubled = self.converge(Fault::Double).await;
        trial.tried = 1;
        if let Some(text) = compare_runs(&baseline, &doubled) {
            let divergence = self.doubled(&baseline, text).await;
            trial.divergences.push(divergence);
        }
        // Spread evenly where there are too many.
        let most = most.saturating_sub(1).min(points.len());
        for nth in 0..most {
            let (at, how) = points[nth * points.len() / most];
            let ended = self.converge(Fault::At(at, how)).await;
            trial.tried += 1;
            if let Some(difference) = compare_runs(&baseline, &ended) {
                trial.divergences.push(Divergence {
                    attack: describe(how).to_owned(),
                    at: Some(at + 1),
                    call: trial.sent.get(at).cloned(),
                    stop: Some(how),
                    difference,
                });
            }
        }
    }

    /// Reports the baseline run.
    async fn report(&self, baseline: &RunResult) -> TestReport {
        let guards = &baseline.tasks.guards;
        let mut noted = guards.backend.take_effects();
        let state = guards.backend.latest().state.clone();
        let left = left_over(
            &baseline.tasks.gc,
            &state,
            self.start.view.state.next_mark_seq(),
        )
        .await;
        let answers = noted.answers.remove(self.loaded.name()).unwrap_or_default();
        let unscripted = (noted.unscripted.first())
            .map(|request| format!("--responses has no response for {request}"));
        let failed_tick = baseline
            .ticks
            .last()
            .map(|(tick, _)| tick)
            .filter(|tick| tick.end.failure.is_some());
        let journal = lock(&baseline.journal);
        TestReport {
            trial: Trial {
                plugin: self.loaded.name().to_owned(),
                version: self.loaded.manifest().version.clone(),
                digest: self.loaded.plugin.digest().to_owned(),
                index: self.environment.view.index,
                now: self.environment.now.0,
                ticks: baseline.ticks.iter().map(tick_report).collect(),
                sent: journal.sent.clone(),
                commands: noted.commands,
                deletes: noted.deletes,
                cleans: noted.cleans,
                expires: noted.expires,
                refused: [left.refused, left.conflicts].concat(),
                store_suspect: baseline.tasks.gc.store_problem(&state),
                failure: unscripted.or(baseline.failure.clone()),
                boundary: journal.boundary.clone(),
                ..Trial::default()
            },
            output: journal.output.iter().cloned().collect(),
            not_exercised: answers.not_exercised(failed_tick.map(|tick| &*tick.end.text)),
            unscripted_requests: noted.unscripted.into_iter().collect(),
            sql: self.scratch.as_ref().map(|scratch| SqlReport {
                changed_rows: baseline.changed_rows(),
                keeps_changes: scratch.keeps_changes(),
                repeat: None,
            }),
        }
    }

    /// Finds the tick that is unsafe to repeat.
    async fn doubled(&self, baseline: &RunResult, text: String) -> Divergence {
        let mut divergence = Divergence {
            attack: "each tick run twice on the same view".to_owned(),
            at: None,
            call: None,
            stop: None,
            difference: text,
        };
        for number in 0..baseline.ticks.len().min(DOUBLED) {
            let one = self.converge(Fault::DoubleOne(number)).await;
            if let Some(text) = compare_runs(baseline, &one) {
                divergence.attack = format!("tick {} run twice on the same view", number + 1);
                divergence.difference = text;
                break;
            }
        }
        divergence
    }
}

/// How far a run has got in its scripted responses.
fn consumed(world: &World) -> Option<usize> {
    world.responses.as_ref().map(Responses::consumed)
}

/// Every call with every way to stop it.
fn points(trial: &Trial) -> Vec<(usize, Stop)> {
    let mut points = Vec::new();
    for (at, sent) in trial.sent.iter().enumerate() {
        points.push((at, Stop::Before));
        if sent.items > 1 {
            points.push((at, Stop::Half));
        }
        points.extend([(at, Stop::After), (at, Stop::AnswerLost)]);
    }
    points
}

fn describe(how: Stop) -> &'static str {
    match how {
        Stop::Before => "stopped before the call had any effect",
        Stop::After => "stopped right after the call took effect",
        Stop::Half => "stopped in the middle of the call, with the first half of its items done",
        Stop::AnswerLost => "the call took effect but its response was lost",
    }
}

/// Describes how a run's final state differs from the baseline, if it does.
fn compare_runs(baseline: &RunResult, other: &RunResult) -> Option<String> {
    if let Some(failure) = &other.failure {
        return Some(failure.clone());
    }
    for world in &other.rest {
        if baseline
            .rest
            .iter()
            .any(|rest| difference(rest, world).is_none())
        {
            return None;
        }
    }
    let expected = baseline.rest.first()?;
    let found = other.rest.first()?;
    difference(expected, found)
}

fn tick_report((ticked, unseen): &(TickResult, Vec<DataSource>)) -> TrialTick {
    TrialTick {
        outcome: ticked.end.outcome,
        text: ticked.end.text.clone(),
        more: ticked.end.wants_more(),
        done: ticked.done,
        failed: ticked.failed,
        effects: ticked.effects,
        counters: ticked.counters.clone(),
        gauges: ticked.gauges.clone(),
        unseen: match ticked.end.failure {
            None => unseen.clone(),
            Some(_) => Vec::new(),
        },
    }
}
