//! Runs jobs on a standalone cluster, and records what [`crate::jobs`] checks.

mod episodes;
mod faults;
pub(crate) mod health;
mod views;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use aedile_engine::{Engine, Plugin};
use aedile_ops::{Author, Change, Deploy, Edit, ErrorKind, Report, Settings, rollout, runs};
use serde_json::json;

use super::Scenario;
use crate::jobs::probe::{End, MODULES, Reply, SOUND};
use crate::jobs::{
    self, Disturbances, Era, Findings, Harm, Job, Journal, Revision, Schedule, Wait, secs,
};
use crate::node;
use crate::plan::Plan;
use crate::random::Random;
use crate::run::Outcome;
use crate::script::{OPERATOR, Sim};

const JOBS: usize = 3;
/// No episode begins after this time.
const LENGTH: Duration = secs(120);

static ENGINE: LazyLock<(Arc<Engine>, Vec<Plugin>)> = LazyLock::new(|| {
    let builtins = node::DEFAULTS
        .into_iter()
        .filter_map(|name| Some(aedile_builtins::find(name)?.bytes));
    node::engine_with(builtins.chain(MODULES.values().map(Vec::as_slice)))
});

/// Runs a seed on the cluster of [`super::standalone::plan`].
pub(crate) fn run(plan: &Plan) -> Outcome {
    play_and_check(plan, |scenario| {
        let all: Vec<_> = (0..JOBS)
            .map(|number| Job::random(&mut scenario.random, number))
            .collect();
        jobs::check(&Script::start(scenario, all).play())
    })
}

fn play_and_check(plan: &Plan, script: impl FnOnce(&mut Scenario) -> Findings) -> Outcome {
    let mut violation = None;
    let mut outcome = super::play(plan, |scenario| {
        let findings = script(scenario);
        let mut world = scenario.picomq.sim.0.shared.lock();
        findings
            .events
            .into_iter()
            .for_each(|event| world.fired(event));
        for violation in &findings.violations {
            world.note("violation", violation);
        }
        violation = findings.violations.into_iter().next();
    });
    outcome.violation = outcome.violation.or(violation);
    outcome
}

/// The ids of three cron times and three intervals, in clusters that differ only in their seed.
///
/// # Panics
/// If the cluster does not start.
pub fn first_run_ids(seed: u64) -> BTreeSet<String> {
    let mut ids = BTreeSet::new();
    let outcome = super::play(&super::standalone::plan(seed), |scenario| {
        let jobs = vec![
            Job::reader(0, Schedule::Cron(secs(10))),
            Job::reader(1, Schedule::Interval(secs(12))),
        ];
        let mut script = Script::start(scenario, jobs);
        script.sim().advance(secs(32));
        script.end_era();
        ids.extend(script.eras.iter().flat_map(Era::run_ids));
    });
    assert_eq!(outcome.violation, None);
    ids
}

/// Makes a new cluster standalone, and ready for the probes.
pub(super) fn prepare(scenario: &mut Scenario) {
    let cluster = &mut scenario.picomq.sim.0;
    cluster.confirmed = false;
    cluster.engine = ENGINE.0.clone();
    cluster.shared.lock().journal = Some(Journal::default());
    scenario.declare_standalone().expect("the database is new");
}

struct Script<'a> {
    scenario: &'a mut Scenario,
    jobs: Vec<Job>,
    /// The last number that has made a configuration or an input unique.
    serial: u64,
    disturbances: Disturbances,
    waits: BTreeMap<String, Vec<Wait>>,
    era_began: Duration,
    eras: Vec<Era>,
}

fn author() -> Author {
    Author::new(OPERATOR, "")
}

impl<'a> Script<'a> {
    fn start(scenario: &'a mut Scenario, jobs: Vec<Job>) -> Self {
        prepare(scenario);
        let mut script = Self {
            jobs: Vec::new(),
            scenario,
            serial: 0,
            disturbances: Disturbances::default(),
            waits: BTreeMap::new(),
            era_began: Duration::ZERO,
            eras: Vec::new(),
        };
        script.boot();
        for job in jobs {
            script.add(job, End::Done);
        }
        script
    }

    fn add(&mut self, job: Job, end: End) {
        self.serve(&job, Reply::at_once(end));
        self.deploy(&job, SOUND[0], job.settings(), None)
            .expect("a first deploy");
        self.jobs.push(job);
    }

    fn play(mut self) -> Vec<Era> {
        while self.now() < LENGTH {
            self.pause(secs(4));
            let job = self
                .scenario
                .random
                .pick(&self.jobs)
                .expect("a job")
                .clone();
            self.episode(&job);
        }
        self.sim().advance(secs(15));
        self.end_era();
        self.eras
    }

    fn boot(&mut self) {
        let sim = self.sim();
        (0..sim.0.plan.nodes).for_each(|node| sim.boot(node));
        sim.leader();
        self.disturb(self.era_began, Duration::ZERO, Harm::Delay);
    }

    /// Kills all nodes.
    fn end_era(&mut self) {
        let period = self.era_began..self.now();
        self.disturbances
            .add(period.end..period.end + secs(1), Harm::Loss);
        let sim = self.sim();
        (0..sim.0.plan.nodes).for_each(|node| sim.crash(node));
        // Requests that were on their way still arrive.
        sim.advance(secs(1));
        for job in self.jobs.clone() {
            let (dry_runs, ticks) = self.journal(|journal| journal.take(&job.name));
            let mut history = self.sim().runs();
            history.retain(|entry| entry.plugin == job.name);
            let revisions = Revision::all(&self.scenario.picomq.state(), &job.name);
            revisions
                .iter()
                .for_each(|revision| self.note(format!("{} had {revision:?}", job.name)));
            for entry in &history {
                let (ended, id) = (
                    entry.ended.0 - crate::clock::EPOCH_MS,
                    &entry.detail["run_id"],
                );
                self.note(format!(
                    "{} recorded {} at {ended} ms, {id}: {}",
                    job.name, entry.outcome, entry.summary
                ));
            }
            self.eras.push(Era {
                period: period.clone(),
                ticks,
                dry_runs,
                revisions,
                history,
                waits: self.waits.remove(&job.name).unwrap_or_default(),
                disturbances: self.disturbances.clone(),
                job,
            });
        }
        self.era_began = self.now();
    }
}

/// Time and observations.
impl Script<'_> {
    fn sim(&mut self) -> &mut Sim {
        &mut self.scenario.picomq.sim
    }

    fn random(&mut self) -> &mut Random {
        &mut self.scenario.random
    }

    fn now(&self) -> Duration {
        Duration::from_nanos(self.scenario.picomq.sim.0.shared.lock().now)
    }

    fn note(&mut self, step: String) {
        self.sim().0.shared.lock().note("step", &step);
    }

    fn journal<T>(&mut self, act: impl FnOnce(&mut Journal) -> T) -> T {
        act(self
            .sim()
            .0
            .shared
            .lock()
            .journal
            .as_mut()
            .expect("a journal"))
    }

    fn pause(&mut self, longest: Duration) {
        let time = self.random().between(Duration::ZERO, longest);
        self.sim().advance(time);
    }

    fn revision(&mut self, job: &Job) -> Revision {
        Revision::all(&self.scenario.picomq.state(), &job.name)
            .pop()
            .expect("a revision")
    }

    /// Waits for a job's next tick, and causes one if its schedule is too slow.
    fn await_tick(&mut self, job: &Job) {
        const PATIENCE: Duration = secs(30);
        let since = self.now();
        match job.schedule {
            Schedule::OnDemand => self.request(job),
            Schedule::Interval(interval) if interval > PATIENCE => drop(self.configure(job)),
            Schedule::Interval(_) | Schedule::Cron(_) => {}
        }
        while self.now() < since + PATIENCE
            && self.journal(|journal| journal.latest(&job.name, since).is_none())
        {
            self.sim().advance(Duration::from_millis(20));
        }
    }
}

/// The service, and the operator's commands.
impl Script<'_> {
    fn serve(&mut self, job: &Job, reply: Reply) {
        self.note(format!("{} gets {reply:?}", job.name));
        let (key, contents) = reply.file(&job.name);
        self.scenario.picomq.store(&key, Some(contents));
    }

    /// A change can lose a race with the leader, or find nothing to act on.
    fn apply(&mut self, change: Change) -> Option<Report> {
        let result = self
            .scenario
            .command(async move |cluster| cluster.apply(change, &author()).await);
        if let Err(error) = &result {
            assert_ne!(error.kind(), ErrorKind::Internal, "{error}");
            self.note(format!("refused: {error}"));
        }
        result.ok()
    }

    fn deploy(
        &mut self,
        job: &Job,
        module: u8,
        settings: Settings,
        canary: Option<u32>,
    ) -> Option<Report> {
        self.note(format!("{} deploy {module}, canary {canary:?}", job.name));
        let mut deploy = Deploy::new(MODULES[&(job.kind, module)].clone(), "a probe");
        deploy.instance = Some(job.name.clone());
        deploy.grants.names = job.kind.grants();
        (deploy.settings, deploy.canary) = (settings, canary);
        self.apply(Change::Deploy(deploy))
    }

    fn edit(&mut self, job: &Job, edit: Edit) {
        self.note(format!("{} {edit:?}", job.name));
        self.apply(Change::Edit(job.name.clone(), edit));
    }

    fn new_config(&mut self) -> Settings {
        self.serial += 1;
        Settings {
            config: json!({"command": self.serial}).as_object().cloned(),
            ..Settings::default()
        }
    }

    fn configure(&mut self, job: &Job) -> Option<Report> {
        self.note(format!("{} set", job.name));
        let settings = self.new_config();
        self.apply(Change::Set(job.name.clone(), settings))
    }

    fn move_lease(&mut self, job: &Job) {
        let current = self.revision(job).lease;
        let mut leases = vec!["shared", "east", "west"];
        leases.retain(|lease| *lease != current.as_deref().unwrap_or("shared"));
        let settings = Settings {
            lease: self.random().pick(&leases).map(ToString::to_string),
            ..Settings::default()
        };
        self.note(format!("{} moves to {:?}", job.name, settings.lease));
        self.apply(Change::Set(job.name.clone(), settings));
    }

    fn wait(&mut self, report: Report) {
        let (job, revision) = (report.plugin.clone(), report.revision.expect("a revision"));
        let wait = async move |cluster| rollout::wait(&cluster, &report, secs(10)).await;
        let verdict = self.scenario.command(wait).expect("a rollout").verdict;
        let wait = Wait {
            revision,
            ended: self.now(),
            verdict,
        };
        self.waits.entry(job).or_default().push(wait);
    }

    /// Only a job that reads its run shows which ticks without an input were requested.
    fn request(&mut self, job: &Job) {
        self.serial += 1;
        let is_plain = job.kind.reads_run && self.random().in_thousand(400);
        let (name, input) = (
            job.name.clone(),
            (!is_plain).then(|| self.serial.to_string()),
        );
        self.note(format!("{name} run {input:?}"));
        let request = async move |cluster| {
            runs::follow_request(
                &cluster,
                runs::RunTarget::New {
                    plugin: &name,
                    input: input.as_deref(),
                    author: &author(),
                    force: false,
                },
                Duration::ZERO,
                &|_| {},
            )
            .await
        };
        if let Err(error) = self.scenario.command(request) {
            self.note(format!("refused: {error}"));
        }
    }
}
