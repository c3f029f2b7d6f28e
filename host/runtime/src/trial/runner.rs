//! Runs a plugin with and without injected faults.

use std::sync::{Arc, Mutex};

use aedile_engine::Control;
use aedile_log::View;
use futures_util::future::BoxFuture;
use tokio_util::sync::CancellationToken;

use super::diff::difference;
use super::recording::{Journal, RecordingHost, SharedJournal, Stop, lock};
use super::records::TestRecords;
use super::{
    CONVERGENCE_TICKS, Divergence, Subject, TestEnvironment, Trial, TrialError, TrialTick,
};
use crate::backend::services::Services;
use crate::backend::{Backend as _, Dry, World};
use crate::capability::Capabilities;
use crate::control::check_input;
use crate::guard::{DeferredDeletes, Guards, RetryPolicy, StoreTrust};
use crate::model::entropy::{Entropy, tick_seed};
use crate::scheduler::status::{TickStatus, Work};
use crate::scheduler::{LeaderIdentity, TickResult, left_over, tick_on};
use crate::source::{GrantSource, LoadedPlugin, load};

/// Maximum ticks per run.
const TICKS: usize = 10_000;
/// Maximum consecutive retries in a run with a fault.
const RETRIES: usize = 3;
/// Maximum ticks searched to find the one that is unsafe to repeat.
const DOUBLED: usize = 32;

/// Tests a plugin with an input and records, if they are given.
///
/// # Errors
/// Fails if the plugin cannot be loaded, or a node would refuse the input.
#[inline(never)]
pub fn trial_with_records<'a>(
    environment: &'a TestEnvironment,
    subject: &'a Subject,
    attacks: usize,
    services: &'a Services,
    input: Option<&'a str>,
    records: Option<TestRecords>,
) -> BoxFuture<'a, Result<Trial, TrialError>> {
    Box::pin(async move {
        input
            .map(check_input)
            .transpose()
            .map_err(TrialError::Unfit)?;
        let mut runner = Runner::prepare(environment, subject).await?;
        runner.input = input.map(str::to_owned);
        if let Some(TestRecords(world)) = records {
            runner.start = world;
        }
        Ok(runner.with_services(services.clone()).run(attacks).await)
    })
}

/// How a run ended.
#[derive(Debug)]
struct RunResult {
    /// The final cycle of states, usually just one.
    rest: Vec<World>,
    ticks: Vec<TickResult>,
    journal: SharedJournal,
    capabilities: Arc<Capabilities<Dry>>,
    /// Why the run did not converge.
    failure: Option<String>,
}

/// The fault to inject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Nothing,
    /// Run each tick twice on the view that it began with.
    Double,
    /// Run only this tick twice.
    DoubleOne(usize),
    /// Interrupt this call.
    At(usize, Stop),
}

/// A plugin loaded in a test environment.
#[derive(Debug)]
pub(super) struct Runner<'a> {
    environment: &'a TestEnvironment,
    pub(super) loaded: Arc<LoadedPlugin>,
    identity: LeaderIdentity,
    start: World,
    services: Services,
    pub(super) input: Option<String>,
}

impl<'a> Runner<'a> {
    pub(super) async fn prepare(
        environment: &'a TestEnvironment,
        subject: &Subject,
    ) -> Result<Self, TrialError> {
        let granting = match subject.grant_wanted {
            true => GrantSource::Builtin,
            false => GrantSource::Settings,
        };
        let loaded = load(
            &environment.engine,
            subject.bytes.clone(),
            subject.settings.clone(),
            granting,
            "trial".to_owned(),
        )
        .await
        .map_err(|error| TrialError::Unfit(error.text))?;
        Ok(Self {
            environment,
            loaded,
            services: Services::default(),
            input: None,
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

    pub(super) fn with_services(mut self, services: Services) -> Self {
        self.services = services;
        self
    }

    /// Creates the capabilities of a new leader, with empty caches.
    pub(super) fn holder(&self, world: World) -> Arc<Capabilities<Dry>> {
        let environment = self.environment;
        let backend = Dry::of(
            world,
            environment.now,
            environment.store.clone(),
            environment.clock.clone(),
        );
        let guards = Guards::new(
            backend,
            Arc::new(DeferredDeletes::new(RetryPolicy::Once)),
            StoreTrust::new(environment.confirm_empty_store),
            Arc::new(Entropy::new(Some(1))),
        );
        let services = self.services.clone().assuming_configured();
        Arc::new(Capabilities::new(
            guards.with_services(services),
            environment.orphans,
        ))
    }

    pub(super) fn start(&self) -> World {
        self.start.clone()
    }

    /// One tick of a holder on a view.
    pub(super) async fn tick(
        &self,
        capabilities: &Arc<Capabilities<Dry>>,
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
            capabilities,
            &self.loaded,
            &self.identity,
            control,
            (view, seed),
            |mut host| {
                host.input.clone_from(&self.input);
                Box::new(RecordingHost { host, journal })
            },
        )
        .await
    }

    /// Tick until nothing changes any more.
    async fn converge(&self, fault: Fault) -> RunResult {
        let journal = match fault {
            Fault::Nothing => Journal::default(),
            Fault::Double | Fault::DoubleOne(_) => Journal::quiet(),
            Fault::At(at, how) => Journal::stopping(at, how),
        };
        let mut ended = RunResult {
            rest: Vec::new(),
            ticks: Vec::new(),
            journal: Arc::new(Mutex::new(journal)),
            capabilities: self.holder(self.start()),
            failure: None,
        };
        let mut seen = vec![self.start()];
        let mut retries = 0;
        let mut disturbed = false;
        while ended.ticks.len() < TICKS {
            let number = ended.ticks.len();
            let view = ended.capabilities.guards.backend.latest();
            let mut ticked = self
                .tick(&ended.capabilities, &ended.journal, view.clone())
                .await;
            if fault == Fault::Double || fault == Fault::DoubleOne(number) {
                let twin = self.holder(ended.capabilities.guards.backend.world());
                ticked = self.tick(&twin, &ended.journal, view).await;
                ended.capabilities = twin;
            }
            ended.ticks.push(ticked.clone());
            if lock(&ended.journal).stopped && !disturbed {
                // Continue as a new leader. This applies after a lost response too, since
                // the old leader may have deferred an object.
                disturbed = true;
                ended.capabilities = self.holder(ended.capabilities.guards.backend.world());
                continue;
            }
            if ticked.end.outcome == "retry" && fault != Fault::Nothing && retries < RETRIES {
                retries += 1;
                ended.capabilities = self.holder(ended.capabilities.guards.backend.world());
                continue;
            }
            retries = 0;
            if ticked.end.failure.is_some() || ticked.end.lost {
                ended.failure = Some(format!("{}: {}", ticked.end.outcome, ticked.end.text));
                return ended;
            }
            if ticked.status() == TickStatus::More(Work::Seen) {
                continue;
            }
            let world = ended.capabilities.guards.backend.world();
            if let Some(at) = seen
                .iter()
                .position(|past| difference(past, &world).is_none())
            {
                ended.rest = seen.split_off(at);
                return ended;
            }
            if seen.len() > CONVERGENCE_TICKS {
                let last = seen.last().and_then(|last| difference(last, &world));
                ended.failure = Some(format!(
                    "the plugin does not converge: {CONVERGENCE_TICKS} ticks with the same timestamp \
                     each changed the state; last change: {}",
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

    pub(super) async fn run(&self, most: usize) -> Trial {
        let manifest = self.loaded.manifest();
        let mut trial = Trial {
            plugin: manifest.name.clone(),
            version: manifest.version.to_string(),
            digest: self.loaded.plugin.digest().to_owned(),
            index: self.environment.view.index,
            now: self.environment.now.0,
            ..Trial::default()
        };
        let until = self.start.view.state.next_mark_seq();
        let baseline = self.converge(Fault::Nothing).await;
        self.report(&baseline, until, &mut trial);
        if trial.failure.is_some() {
            return trial;
        }
        let points = points(&trial);
        trial.attacks = points.len() + 1;
        if most == 0 {
            return trial;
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
        trial
    }

    /// Adds the baseline run's results to the report.
    fn report(&self, baseline: &RunResult, until: u64, trial: &mut Trial) {
        let guards = &baseline.capabilities.guards;
        let noted = guards.backend.take_effects();
        let state = guards.backend.latest().state.clone();
        let left = left_over(guards, &state, until);
        trial.ticks = baseline.ticks.iter().map(tick_report).collect();
        trial.commands = noted.commands;
        trial.deletes = noted.deletes;
        trial.cleans = noted.cleans;
        trial.expires = noted.expires;
        trial.refused = left.refused;
        trial.refused.extend(left.conflicts);
        trial.store_suspect = guards.store_problem(&state);
        trial.failure = baseline.failure.clone();
        let journal = lock(&baseline.journal);
        trial.sent = journal.sent.clone();
        trial.boundary = journal.boundary.clone();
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

/// Every call with every way to stop it.
fn points(trial: &Trial) -> Vec<(usize, Stop)> {
    let calls = trial.sent.iter().enumerate();
    calls
        .flat_map(|(at, sent)| {
            let half = (sent.items > 1).then_some(Stop::Half);
            [
                Some(Stop::Before),
                half,
                Some(Stop::After),
                Some(Stop::AnswerLost),
            ]
            .into_iter()
            .flatten()
            .map(move |how| (at, how))
        })
        .collect()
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
    let same = |world: &World| {
        baseline
            .rest
            .iter()
            .any(|rest| difference(rest, world).is_none())
    };
    if other.rest.iter().any(same) {
        return None;
    }
    let expected = baseline.rest.first()?;
    let found = other.rest.first()?;
    difference(expected, found)
}

fn tick_report(ticked: &TickResult) -> TrialTick {
    TrialTick {
        outcome: ticked.end.outcome.to_owned(),
        text: ticked.end.text.clone(),
        more: ticked.more,
        done: ticked.done,
        failed: ticked.failed,
        effects: ticked.effects,
        counters: ticked.counters.clone(),
        gauges: ticked.gauges.clone(),
    }
}
