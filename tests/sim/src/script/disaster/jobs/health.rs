//! Makes jobs and leaders fail, and samples the health that [`crate::jobs::health`] checks.

use std::time::Duration;

use aedile_ops::{Edit, Grants, runs};
use serde_json::Value;

use super::Script;
use super::views::{self, Apis};
use crate::jobs::health::{self, GRACE, Observations, PATIENCE, Sample, VISIBLE};
use crate::jobs::probe::{End, Reply, SLOWEST};
use crate::jobs::{Findings, Harm, Job, Schedule, secs};
use crate::plan::Plan;
use crate::run::Outcome;
use crate::world::LOST;

const EPISODES: usize = 5;
/// How often a node reads the health that others have stored.
const POLL: Duration = secs(15);
const FAILURES: [End; 5] = [
    End::Retry,
    End::Reject,
    End::Trap,
    End::Limit,
    End::AllItemsFailed,
];
const SUCCESSES: [End; 3] = [End::Done, End::Idle, End::SomeItemsFailed];

/// Runs a seed on the cluster of [`crate::script::disaster::standalone::plan`].
pub(crate) fn run(plan: &Plan) -> Outcome {
    super::play_and_check(plan, |scenario| {
        let watch = Watch {
            script: Script::start(scenario, Vec::new()),
            apis: Apis::default(),
            seen: Observations::default(),
        };
        watch.play()
    })
}

struct Watch<'a> {
    script: Script<'a>,
    apis: Apis,
    seen: Observations,
}

type Episode<'a> = fn(&mut Watch<'a>, &Job);

impl<'a> Watch<'a> {
    fn play(mut self) -> Findings {
        // The log has no record of this job's runs.
        let mut unrecorded = Job::reader(0, Schedule::Interval(secs(5)));
        unrecorded.kind.reads_run = false;
        self.script.add(unrecorded, End::Idle);
        if self.script.random().in_thousand(100) {
            self.stay_idle();
        }
        for number in 1..super::JOBS {
            let job = Job::random(self.script.random(), number);
            self.script.add(job, End::Done);
        }
        self.settle();
        let long = self.script.random().below(EPISODES as u64) as usize;
        for number in 0..EPISODES {
            let episodes: &[(usize, Episode<'a>)] = if number == long {
                &[
                    (7, Self::shutdown),
                    (1, Self::long_freeze),
                    (1, Self::missing_grant),
                    (1, Self::long_disable),
                ]
            } else {
                &[
                    (6, Self::failure),
                    (2, Self::success),
                    (2, Self::request),
                    (1, Self::slow_tick),
                    (1, Self::incident),
                ]
            };
            let random = &mut self.script.scenario.random;
            let job = random.pick(&self.script.jobs).expect("a job").clone();
            random.weighted(episodes)(&mut self, &job);
            self.settle();
        }
        let requests = async |cluster| runs::list(&cluster, None, usize::MAX).await;
        self.seen.requests = self.script.scenario.command(requests).expect("a list");
        self.script.end_era();
        health::check(&self.script.eras, &self.seen)
    }

    /// Lasts longer than the period in which health is stored.
    fn stay_idle(&mut self) {
        self.wait(secs(15));
        let before = self.script.scenario.tables().last();
        self.wait(secs(70));
        assert_eq!(
            self.script.scenario.tables().last(),
            before,
            "H1: idle ticks appended to the log"
        );
        self.script
            .scenario
            .fired("H1: idle ticks appended nothing");
    }

    fn serve_one_of(&mut self, job: &Job, ends: &[End]) {
        let end = *self.script.random().pick(ends).expect("an end");
        self.script.serve(job, Reply::at_once(end));
    }

    fn failure(&mut self, job: &Job) {
        self.serve_one_of(job, &FAILURES);
        self.script.await_tick(job);
        self.maybe_incident(job);
        if self.script.random().in_thousand(500) {
            self.settle();
            self.success(job);
        }
    }

    fn success(&mut self, job: &Job) {
        self.serve_one_of(job, &SUCCESSES);
        // This ends a backoff.
        self.script.configure(job);
        self.script.requests(job);
        self.maybe_incident(job);
    }

    /// A request gets another reply than the scheduled ticks around it.
    fn request(&mut self, job: &Job) {
        self.serve_one_of(job, &FAILURES);
        self.script.request(job);
        self.script.sim().advance(secs(1));
        self.serve_one_of(job, &SUCCESSES);
    }

    fn slow_tick(&mut self, job: &Job) {
        let reply = self.script.random().weighted(&[
            (2, Reply::slow(End::Done, SLOWEST)),
            (1, Reply::slow(End::Trap, 4)),
            (1, Reply::slow(End::More, 2)),
        ]);
        self.script.serve(job, reply);
        self.script.await_tick(job);
        self.incident(job);
        self.settle();
        self.script.serve(job, Reply::at_once(End::Done));
    }

    fn maybe_incident(&mut self, job: &Job) {
        if self.script.random().in_thousand(600) {
            self.incident(job);
        }
    }

    fn incident(&mut self, job: &Job) {
        self.script.pause(secs(4));
        match self.script.random().below(10) {
            0 => self.disable(job, VISIBLE),
            1 => self.lose_connection(job),
            _ => self.script.one_of(
                job,
                &[
                    (3, Script::crash),
                    (3, Script::restart),
                    (2, Script::step_down),
                    (2, Script::move_lease),
                    (1, Script::freeze_for_a_while),
                    (1, Script::swap),
                ],
            ),
        }
    }

    fn lose_connection(&mut self, job: &Job) {
        let began = self.script.now();
        self.script.lose_connection(job);
        self.script.sim().advance(LOST);
        self.seen.outages.push(began..self.script.now());
    }

    fn disable(&mut self, job: &Job, length: Duration) {
        self.script.edit(job, Edit::Disable);
        self.wait(length);
        self.script.edit(job, Edit::Enable);
        self.sample();
    }

    fn long_disable(&mut self, job: &Job) {
        self.disable(job, GRACE + secs(20));
    }

    fn missing_grant(&mut self, job: &Job) {
        let grants = Grants {
            names: vec!["bucket.get".to_owned()],
            ..Grants::default()
        };
        self.script.edit(job, Edit::Revoke(grants.clone()));
        self.wait(GRACE / 2);
        if self.script.random().in_thousand(500) {
            self.script.restart(job);
        }
        self.wait(GRACE / 2 - secs(10));
        self.wait(secs(50));
        self.script.edit(job, Edit::Grant(grants));
    }

    fn long_freeze(&mut self, _: &Job) {
        self.script.freeze(GRACE + secs(42));
        self.wait(GRACE - secs(10));
        self.wait(secs(50));
        self.script.sim().leader();
    }

    /// All nodes stop or crash. Only commands can then show the health.
    fn shutdown(&mut self, job: &Job) {
        let (began, nodes) = (self.script.now(), 0..self.script.sim().0.plan.nodes);
        let is_clean = self.script.random().in_thousand(500);
        self.script
            .note(format!("all nodes end, clean: {is_clean}"));
        if is_clean {
            let sim = self.script.sim();
            nodes.clone().for_each(|node| sim.stop(node));
            sim.wait_until("all nodes have stopped", |sim| {
                nodes.clone().all(|node| sim.status(node).is_none())
            });
        } else {
            nodes.clone().for_each(|node| self.script.sim().crash(node));
            self.script.disturb(began, secs(1), Harm::Loss);
        }
        if job.schedule == Schedule::OnDemand {
            self.script.request(job);
        }
        let rest = self
            .script
            .random()
            .weighted(&[(3, PATIENCE - GRACE), (1, secs(3600))]);
        for time in [GRACE - secs(10), secs(50), rest] {
            self.wait(time);
        }
        nodes.for_each(|node| self.script.sim().boot(node));
        self.script.sim().leader();
        self.script.disturb(began, Duration::ZERO, Harm::Delay);
    }

    fn settle(&mut self) {
        self.wait(VISIBLE + secs(1));
    }

    fn wait(&mut self, time: Duration) {
        self.script.sim().advance(time);
        self.sample();
    }

    /// Asks one command, and the API of every node that is running.
    fn sample(&mut self) {
        let (line, path, field) = self.script.random().weighted(&[
            (5, ("status", "/api/v1/jobs", "jobs")),
            (1, ("plugin list", "/api/v1/plugins", "plugins")),
        ]);
        let began = self.script.now();
        let shown = views::command(self.script.scenario, line);
        self.record(began, line, &shown["jobs"]);
        for machine in 0..self.script.sim().0.plan.nodes {
            if self.script.sim().status(machine).is_some() {
                let began = self.oldest_poll();
                let shown = self.apis.get(self.script.sim(), machine, path);
                self.record(
                    began,
                    &format!("{path} on machine {machine}"),
                    &shown[field],
                );
            }
        }
    }

    /// Every node has read the database since this time.
    fn oldest_poll(&self) -> Duration {
        let mut oldest = self.script.now().saturating_sub(POLL);
        for outage in self.seen.outages.iter().rev() {
            if oldest <= outage.end {
                oldest = outage.start.saturating_sub(POLL);
            }
        }
        oldest
    }

    fn record(&mut self, began: Duration, source: &str, list: &Value) {
        for job in self.script.jobs.clone() {
            let entries = list.as_array().into_iter().flatten();
            let mut all = entries.map(|entry| entry.get("health").unwrap_or(entry));
            let shown = all.find(|health| health["plugin"] == job.name);
            let shown = shown.unwrap_or_else(|| panic!("H4: {source} lacks {}: {list}", job.name));
            let sample = Sample {
                period: began..self.script.now(),
                source: source.to_owned(),
                health: serde_json::from_value(shown.clone()).expect("the documented fields"),
            };
            self.script.note(format!("{} {sample}", job.name));
            self.seen.samples.push(sample);
        }
    }
}
