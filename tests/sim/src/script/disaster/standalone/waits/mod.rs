//! Keyed SQL jobs that wait, or whose outcome is unknown. The README lists the rules as W1 to W7.
//!
//! The checks read the application's tables, the trace of ticks, and what commands return. They use
//! neither the scheduler nor the keys that it stores.

mod connections;
mod retries;
mod schedules;
mod store;

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use aedile_engine::{Engine, Plugin};
use aedile_log::RunRecord;
use chrono::{DateTime, Timelike as _};
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use super::nodes::Trouble;
use super::{Action, GUEST, Jobs};
use crate::application::{Application, CHARGE, Claim};
use crate::jobs::secs;
use crate::node;
use crate::plan::Plan;
use crate::run::Outcome;
use crate::world::{Nanos, nanos};

/// The events that a long campaign must include.
pub(crate) const KINDS: [&str; 28] = [
    "W1: a queue outlasted a crash",
    "W1: a queue outlasted a handover",
    "W1: a queued run became late",
    "W1: a queued run missed its deadline",
    "W1: a run waited for a dead leader's key",
    "W1: a run waited for the store",
    "W1: a single pass failed instead of waiting",
    "W1: queued runs started in order",
    "W2: a new leader wrote during an outage",
    "W3: a copy ran no job without its store",
    "W3: a moved database ran its jobs once it was trusted",
    "W3: a restarted node ran its jobs without its store",
    "W4: a change advised a retry",
    "W4: a crashed request was cancelled and settled",
    "W4: a crashed run was not repeated without its key",
    "W4: a job dropped its key between two attempts",
    "W4: a removed job's run was settled",
    "W4: a request was retried",
    "W4: a retry applied a run",
    "W4: a retry found a run applied",
    "W4: an unapplied run went on without a key",
    "W4: the doubt outlasted a cancel or a new schedule",
    "W4: the doubt outlasted another failure",
    "W5: a lost request was applied by a retry",
    "W5: a lost scheduled run was applied by a retry",
    "W6: a failing job kept its schedule",
    "W6: a module went back, and its schedule stayed",
    "W7: missed cron times shared an entry",
];

/// A cron schedule that is not due during a seed.
const NEVER: &str = "--cron '0 3 29 2 *'";

const GRANTS: &str = "--grant state,commands.put-kv,sql.execute";

static ENGINE: LazyLock<(Arc<Engine>, Vec<Plugin>)> = LazyLock::new(|| {
    let builtins = node::DEFAULTS.into_iter().chain(["sql"]);
    let builtins = builtins.filter_map(|name| Some(aedile_builtins::find(name)?.bytes));
    node::engine_with(builtins.chain(schedules::MODULES.iter().map(Vec::as_slice)))
});

/// Runs a seed on the cluster of [`super::plan`].
pub(crate) fn run(plan: &Plan) -> Outcome {
    let with_guest = Plan {
        nodes: GUEST + 1,
        ..plan.clone()
    };
    super::super::play(&with_guest, |scenario| {
        scenario.picomq.sim.0.engine = ENGINE.0.clone();
        scenario.picomq.sim.0.shared.lock().acts = Some(Vec::new());
        scenario.declare_standalone().expect("the database is new");
        let connections = 1 + scenario.random.below(2) as usize;
        let config = Some(config_file(connections));
        let mut script = Script {
            cluster: Jobs { scenario, config },
            connections,
            deployed: 0,
        };
        script.play();
    })
}

fn config_file(connections: usize) -> NamedTempFile {
    let file = NamedTempFile::new().expect("a file");
    let entry = format!(
        "[databases.app]\nurl = 'postgres://jobs@127.0.0.1/app'\nplugins = ['sql.*']\n\
         max-connections = {connections}\n"
    );
    std::fs::write(file.path(), entry).expect("a written file");
    file
}

struct Script<'a> {
    cluster: Jobs<'a>,
    /// The `max-connections` of each node.
    connections: usize,
    deployed: usize,
}

/// A time of day, as a schedule.
struct CronTime {
    flag: String,
    at: Nanos,
}

/// The configuration of a job that charges, and then takes this long.
fn config(seconds: u64, mode: &str) -> Value {
    let statements = [CHARGE, &format!("SELECT pg_sleep({seconds})")];
    json!({"database": "app", "mode": mode, "statements": statements})
}

/// The command that deploys a job whose transaction takes this long, with little time to spare.
fn deploy_line(job: &str, seconds: u64, flags: &str) -> String {
    let (instance, wall) = (job.trim_start_matches("sql."), seconds + seconds / 8 + 3);
    let config = config(seconds, "transaction");
    format!(
        "plugin deploy sql --instance {instance} {GRANTS} \
         --limit cpu=1s --limit wall={wall}s --plugin-config '{config}' {flags}"
    )
}

impl Script<'_> {
    fn play(&mut self) {
        self.cluster.start();
        let episodes: [(usize, Action<Self>); 12] = [
            (4, Self::fill_pool),
            (1, Self::queue_for_minutes),
            (2, Self::kill_leader_in_statement),
            (2, Self::change_leader_without_store),
            (2, Self::restart_without_store),
            (2, Self::start_copy_without_store),
            (5, Self::lose_reply_to_commit),
            (2, Self::crash_after_commit),
            (3, Self::lose_success),
            (1, Self::fail_after_new_schedule),
            (1, Self::deploy_broken_module_with_schedule),
            (2, Self::miss_cron_times),
        ];
        for _ in 0..=self.cluster.scenario.random.below(2) {
            self.cluster.scenario.random.weighted(&episodes)(self);
            self.cluster.pause(secs(10));
        }
        let most = self.application(|application| application.most_connections);
        assert!(
            most <= self.connections,
            "W1: a node had {most} connections"
        );
    }

    fn application<T>(&mut self, act: impl FnOnce(&mut Application) -> T) -> T {
        act(&mut self.cluster.sim().0.shared.lock().application)
    }

    fn seconds(&mut self, least: u64, most: u64) -> u64 {
        least + self.cluster.scenario.random.below(most - least + 1)
    }

    fn cron_in(&mut self, seconds: u64) -> CronTime {
        let now = self.cluster.sim().now().0;
        let due = DateTime::from_timestamp(now / 1000 + seconds as i64, 0).expect("a time");
        let delay = Duration::from_millis((due.timestamp_millis() - now) as u64);
        CronTime {
            flag: format!(
                "--cron '{} {} {} * * *'",
                due.second(),
                due.minute(),
                due.hour()
            ),
            at: self.cluster.now() + nanos(delay),
        }
    }

    fn advance_to(&mut self, time: Nanos) {
        let left = time.saturating_sub(self.cluster.now());
        self.cluster.advance(Duration::from_nanos(left));
    }

    /// Deploys a new job, and returns its name.
    fn deploy(&mut self, seconds: u64, flags: &str) -> String {
        self.deployed += 1;
        let job = format!("sql.job{}", self.deployed);
        self.cluster.aedile(0, &deploy_line(&job, seconds, flags));
        job
    }

    fn warnings(&mut self) -> String {
        self.cluster.json("status")["warnings"].to_string()
    }

    fn health(&mut self, job: &str) -> Value {
        self.cluster.json(&format!("plugin show {job}"))["health"].take()
    }

    fn charges(&mut self, job: &str) -> Vec<Claim> {
        let mut charges = self.application(|application| application.data.charges.clone());
        charges.retain(|charge| charge.job == job);
        charges
    }

    fn await_that(
        &mut self,
        violation: &str,
        limit: Duration,
        condition: impl Fn(&mut Self) -> bool,
    ) {
        let end = self.cluster.now() + nanos(limit);
        while !condition(self) {
            assert!(self.cluster.now() < end, "{violation} within {limit:?}");
            self.cluster.advance(Duration::from_millis(250));
        }
    }

    /// The job's first entry with one of these outcomes.
    fn entry(&mut self, job: &str, outcomes: &[&str]) -> Option<RunRecord> {
        let mut entries = self.cluster.history(job).into_iter();
        entries.find(|entry| outcomes.contains(&entry.outcome.as_str()))
    }

    /// Waits for such an entry, and returns it.
    fn await_entry(
        &mut self,
        rule: &str,
        job: &str,
        outcomes: &[&str],
        limit: Duration,
    ) -> RunRecord {
        let violation = format!("{rule}: {job} has no entry of {outcomes:?}");
        self.await_that(&violation, limit, |script| {
            script.entry(job, outcomes).is_some()
        });
        self.entry(job, outcomes).expect("an entry")
    }

    /// Checks that each job's only run is applied once, and that none has failed.
    fn assert_applied(&mut self, rule: &str, jobs: &[String], limit: Duration) {
        let violation = format!("{rule}: not all of {jobs:?} were applied");
        self.await_that(&violation, limit, |script| {
            jobs.iter().all(|job| !script.charges(job).is_empty())
        });
        self.cluster.advance(secs(5));
        for job in jobs {
            assert_eq!(self.charges(job).len(), 1, "{rule}: the charges of {job}");
            self.assert_no_failure(rule, job);
        }
    }

    fn assert_no_failure(&mut self, rule: &str, job: &str) {
        for RunRecord {
            outcome, summary, ..
        } in self.cluster.history(job)
        {
            let is_failure = !["done", "waiting", "lease-lost"].contains(&outcome.as_str());
            assert!(!is_failure, "{rule}: {job} has `{outcome}`: {summary}");
        }
    }

    /// Checks that the job shows its wait, and no failure.
    fn assert_waits_for(&mut self, job: &str, cause: &str) {
        let violation = format!("W1: {job} shows no wait for {cause}");
        self.await_that(&violation, secs(10), |script| {
            let shown = script.cluster.json(&format!("plugin show {job}"));
            assert_ne!(shown["health"]["state"], "failing", "W1: {shown}");
            shown["cluster"]["waits_for"]["kind"] == cause
        });
    }

    /// Causes a change of leader, or nothing.
    fn trouble(&mut self, troubles: &[Trouble]) -> Trouble {
        let trouble = self.cluster.pick(troubles);
        if trouble != Trouble::Nothing {
            self.cluster.endure(trouble, &[]);
        }
        trouble
    }
}
