//! Compares the calls that were carried out with the operator's commands and the history. It uses
//! neither the scheduler nor the keys that the scheduler and the jobs store.

use std::collections::{BTreeMap, BTreeSet};

use aedile_log::RunRecord;
use serde_json::Value;

use super::{Job, Kind, PERIOD, Schedule, Script};
use crate::effects::Effect;

const PERIOD_MS: i64 = PERIOD.as_millis() as i64;
/// How far a node's estimate of the database clock may be off.
const CLOCK_MS: i64 = 500;

/// All that is known of a run.
#[derive(Debug, Default)]
struct Run {
    effects: Vec<Effect>,
    entries: Vec<RunRecord>,
    /// The states of the requests that it has served, including retries.
    requests: Vec<String>,
    /// Whether one of those asked for a new run.
    is_requested: bool,
}

impl Run {
    fn count(&self, step: u32) -> usize {
        self.effects
            .iter()
            .filter(|effect| effect.step == step)
            .count()
    }

    fn has(&self, outcome: &str) -> bool {
        self.entries.iter().any(|entry| entry.outcome == outcome)
    }

    fn is_reported(&self) -> bool {
        let is_failed_pass = |entry: &RunRecord| {
            entry.detail["trigger"] == "pass"
                && ["retry", "reject"].contains(&entry.outcome.as_str())
        };
        self.has("failed")
            || self.has("missed")
            || self.entries.iter().any(is_failed_pass)
            || self
                .requests
                .iter()
                .any(|state| state == "failed" || state == "cancelled")
    }

    /// Its scheduled time, if the schedule has started it.
    fn scheduled_at(&self) -> Option<i64> {
        self.entries
            .iter()
            .find_map(|entry| entry.detail["scheduled_at"].as_i64())
    }
}

type Runs = BTreeMap<String, Run>;

impl Script<'_> {
    /// Checks a job after its last run. Nothing has disturbed it since `calm`.
    pub(super) fn check(&mut self, job: &Job, calm: i64) {
        let runs = self.runs(job);
        let end = calm + 2 * PERIOD_MS;
        for (id, run) in &runs {
            self.check_repeats(job, id, run);
            self.check_end(job, id, run, end);
        }
        if job.kind != Kind::IdempotentPost {
            check_causes(job, &runs);
        }
        if job.kind == Kind::PerPeriod {
            self.check_periods(job, &runs, end);
        }
        let is_recent = |run: &&Run| run.effects.first().is_some_and(|effect| effect.at >= calm);
        let recent = runs.values().filter(is_recent).count();
        if job.schedule == Schedule::OnDemand {
            assert_eq!(recent, 0, "R2: nobody asked for a run of {job:?}");
        } else {
            assert!(
                (2..=3).contains(&recent),
                "R7: {recent} runs in two periods of {job:?}"
            );
            self.cluster.fired("R7: the jobs ran again");
        }
    }

    fn runs(&mut self, job: &Job) -> Runs {
        let mut runs = Runs::new();
        for effect in self.effects(|effects| effects.all.clone()) {
            if effect.job == job.name {
                runs.entry(effect.run_id.clone())
                    .or_default()
                    .effects
                    .push(effect);
            }
        }
        for entry in self.cluster.history(&job.name) {
            if let Some(id) = entry.detail["run_id"].as_str() {
                runs.entry(id.to_owned())
                    .or_default()
                    .entries
                    .push(entry.clone());
            }
        }
        let listed = self
            .cluster
            .json(&format!("runs requested --plugin {} --all", job.name));
        let requests: &[Value] = listed["requests"].as_array().expect("a list");
        for id in &job.requests {
            assert!(
                requests.iter().any(|request| request["id"] == *id),
                "R3: {id} is lost"
            );
        }
        for request in requests {
            let state = request["state"].as_str().expect("a state");
            assert!(
                ["succeeded", "failed", "cancelled"].contains(&state),
                "R3: {request} has not ended"
            );
            if let Some(id) = request["run_id"].as_str() {
                let run = runs.entry(id.to_owned()).or_default();
                run.requests.push(state.to_owned());
                run.is_requested |= request["retry"] == false;
            }
        }
        runs
    }

    /// R1: only a retry sends a request again, and nothing repeats a statement.
    fn check_repeats(&mut self, job: &Job, id: &str, run: &Run) {
        let retries = job.retries.iter().filter(|retried| *retried == id).count();
        let allowed = match job.kind {
            Kind::IdempotentPost => usize::MAX,
            Kind::Post => 1 + retries,
            Kind::Autocommit | Kind::PerPeriod => 1,
        };
        for step in job.steps() {
            let count = run.count(step);
            assert!(
                count <= allowed,
                "R1: step {step} happened {count} times in {run:#?}"
            );
        }
        let is_in_order = run
            .effects
            .iter()
            .zip(1..)
            .all(|(effect, step)| effect.step == step);
        assert!(
            job.is_http() || is_in_order,
            "R1: a statement was skipped in {run:#?}"
        );
        let was_continued =
            run.effects
                .first()
                .zip(run.effects.last())
                .is_some_and(|(first, last)| {
                    (run.entries.iter()).any(|entry| {
                        entry.outcome == "retry" && (first.at..last.at).contains(&entry.ended.0)
                    })
                });
        let event = match (job.kind, run.count(1)) {
            (Kind::IdempotentPost, 2..) if retries == 0 => {
                "R1: an idempotent request was sent again"
            }
            (Kind::Post, 2..) => "R1: a retry sent a request again",
            (Kind::Post, 1) if run.has("failed") => "R1: a request in doubt was not sent again",
            (Kind::Autocommit, _) if was_continued => "R1: a run continued at a later statement",
            _ => return,
        };
        self.cluster.fired(event);
    }

    /// R3: a success has all its effects, and any other run is reported.
    fn check_end(&mut self, job: &Job, id: &str, run: &Run, end: i64) {
        let is_last = run.effects.first().is_some_and(|effect| effect.at >= end);
        if is_last || job.steps().all(|step| run.count(step) > 0) {
            return;
        }
        let has_succeeded =
            run.has("done") || run.requests.iter().any(|state| state == "succeeded");
        assert!(
            !has_succeeded,
            "R3: {id} has succeeded without its effects: {run:#?}"
        );
        // A later run of an idempotent job does the same work.
        if job.kind != Kind::IdempotentPost {
            // A crash just after a run's end can lose its `failed` entry, but not its error or its warning.
            let mut is_named = || {
                let warnings = self.cluster.json("status")["warnings"].to_string();
                run.has("reject") && warnings.contains(id)
            };
            assert!(
                run.is_reported() || is_named(),
                "R3: {id} was dropped in silence: {run:#?}"
            );
            self.cluster.fired("R3: an unfinished run was reported");
        }
    }

    /// R4: each cron time at which the job was enabled has one run, oldest first.
    fn check_periods(&mut self, job: &Job, runs: &Runs, end: i64) {
        let warnings = self.cluster.json("status")["warnings"].to_string();
        for period in &job.enabled {
            let first = (period.start / PERIOD_MS + 1) * PERIOD_MS;
            for time in (first..period.end.min(end)).step_by(PERIOD_MS as usize) {
                let is_own = |run: &&Run| {
                    run.scheduled_at() == Some(time)
                        || run.effects.iter().any(|effect| effect.period == Some(time))
                };
                let own: Vec<_> = runs.iter().filter(|(_, run)| is_own(run)).collect();
                let [(id, run)] = own[..] else {
                    panic!("R4: the runs for {time} of {job:?}: {own:#?}");
                };
                let is_applied = job.steps().all(|step| run.count(step) > 0);
                let is_named = warnings.contains(id) || !run.requests.is_empty();
                assert!(
                    is_applied || is_named,
                    "R4: `status` hides {id}: {warnings}"
                );
                let began = run.effects.first().map_or(time, |effect| effect.at);
                if began > time + 2 * PERIOD_MS && run.entries.len() == 1 {
                    self.cluster
                        .fired("R4: periods were made up after an outage");
                }
            }
        }
        let scheduled = runs
            .values()
            .filter_map(|run| Some((run.scheduled_at()?, run.entries[0].id)));
        let entries = Vec::from_iter(BTreeMap::from_iter(scheduled).into_values());
        assert!(
            entries.is_sorted(),
            "R4: {} ran out of order: {entries:?}",
            job.name
        );
    }
}

/// R2: only the schedule, a request or a pass that names the job starts a run.
fn check_causes(job: &Job, runs: &Runs) {
    let mut times = BTreeSet::new();
    for (id, run) in runs {
        for effect in &run.effects {
            let is_stopped = job
                .disabled
                .iter()
                .any(|period| period.contains(&effect.at));
            assert!(
                !is_stopped,
                "R2: {effect:?} while the job was stopped: {job:?}"
            );
        }
        let Some(time) = run.scheduled_at() else {
            let is_named =
                |effect: &Effect| job.passes.iter().any(|pass| pass.contains(&effect.at));
            // A crash can lose a run's only entry.
            let is_unknown = run.entries.is_empty() && job.schedule != Schedule::OnDemand;
            let has_cause = run.is_requested
                || run.effects.first().is_none_or(is_named)
                || run.entries.iter().any(|entry| {
                    entry.detail["trigger"] == "pass"
                        && job
                            .passes
                            .iter()
                            .any(|pass| pass.contains(&entry.started.0))
                });
            assert!(
                has_cause || is_unknown,
                "R2: nobody asked for {id} of {job:?}: {run:#?}"
            );
            continue;
        };
        assert!(times.insert(time), "R2: {time} has two runs of {job:?}");
        let is_due = match job.schedule {
            Schedule::Cron => {
                time % PERIOD_MS == 0 && !job.disabled.iter().any(|period| period.contains(&time))
            }
            Schedule::Interval => runs
                .values()
                .filter_map(Run::scheduled_at)
                .all(|other| other >= time || other + PERIOD_MS - CLOCK_MS <= time),
            Schedule::OnDemand => false,
        };
        assert!(is_due, "R2: {id} was not due at {time}: {job:?}");
    }
}
