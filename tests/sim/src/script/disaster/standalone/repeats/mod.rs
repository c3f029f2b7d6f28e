//! Built-in jobs whose effects must not repeat, under changes, passes, lost replies, crashes and
//! handovers. The README lists the rules as R1 to R7.

mod checks;
mod operator;

use std::ops::Range;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use aedile_engine::{Engine, Plugin};
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use super::checks::OWN_NODES;
use super::nodes::Trouble;
use super::{Action, Jobs};
use crate::effects::{Effect, Effects, Fate, INSERT, SLOW};
use crate::jobs::secs;
use crate::node;
use crate::plan::{Fault, Plan};
use crate::run::Outcome;
use crate::world::Server;

/// The events that a long campaign must include.
pub(crate) const KINDS: [&str; 17] = [
    "R1: a request in doubt was not sent again",
    "R1: a retry sent a request again",
    "R1: a run continued at a later statement",
    "R1: a statement was declared done",
    "R1: a statement was declared not done",
    "R1: an idempotent request was sent again",
    "R2: a change followed a run on an interval",
    "R2: a pass ran a due job",
    "R2: a pass ran a named job",
    "R3: an unfinished run was reported",
    "R4: periods were made up after an outage",
    "R5: a new run was forced",
    "R5: a new run was refused",
    "R5: a pass after a crashed one started no run",
    "R5: a pass after a lost reply started no run",
    "R6: a call outlasted a clean stop",
    "R7: the jobs ran again",
];

/// The interval, and the time between two cron times.
const PERIOD: Duration = secs(30);
const ORIGIN: &str = "http://127.0.0.1:8099";
const STEPS: usize = 14;

const TROUBLED: [(usize, Fate); 6] = [
    (10, Fate::Succeeds),
    (6, Fate::IsSlow),
    (2, Fate::IsDeclined),
    (1, Fate::IsLost),
    (2, Fate::LosesReply),
    (1, Fate::TimesOut),
];

static ENGINE: LazyLock<(Arc<Engine>, Vec<Plugin>)> = LazyLock::new(|| {
    let builtins = node::DEFAULTS.into_iter().filter_map(aedile_builtins::find);
    let jobs = ["http", "sql"]
        .into_iter()
        .filter_map(aedile_builtins::find_job);
    node::engine_with(builtins.chain(jobs).map(|plugin| plugin.bytes))
});

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Post,
    IdempotentPost,
    Autocommit,
    /// The same, with statements that take `scheduled-time`.
    PerPeriod,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Schedule {
    Cron,
    Interval,
    OnDemand,
}

/// A job, and what the operator has done with it. Times are Unix milliseconds.
#[derive(Clone, Debug)]
struct Job {
    name: String,
    kind: Kind,
    schedule: Schedule,
    attempts: &'static str,
    /// The periods in which it was certainly enabled. The last one may not have ended.
    enabled: Vec<Range<i64>>,
    /// The periods in which it was certainly not.
    disabled: Vec<Range<i64>>,
    /// The ids of its accepted requests for a new run.
    requests: Vec<String>,
    /// The run of each accepted retry.
    retries: Vec<String>,
    /// The passes that have named it.
    passes: Vec<Range<i64>>,
}

impl Job {
    fn is_http(&self) -> bool {
        matches!(self.kind, Kind::Post | Kind::IdempotentPost)
    }

    /// The numbers of the calls that a run makes.
    fn steps(&self) -> Range<u32> {
        if self.is_http() { 1..2 } else { 1..4 }
    }

    fn config(&self) -> Value {
        let name = &self.name;
        let statement = |step| match self.kind {
            Kind::PerPeriod => {
                json!({"sql": format!("{INSERT}($${name}$$, {step}, $1, $2)"), "with": ["run-id", "scheduled-time"]})
            }
            _ => json!({"sql": format!("{INSERT}($${name}$$, {step}, $1)"), "with": ["run-id"]}),
        };
        if self.is_http() {
            json!({"method": "POST", "url": format!("{ORIGIN}/{name}")})
        } else {
            json!({"database": "app", "mode": "autocommit", "statements": Vec::from_iter(self.steps().map(statement))})
        }
    }

    fn deploy_line(&self) -> String {
        let (module, instance) = self.name.split_once('.').expect("an instance");
        let grant = if self.is_http() {
            "http.send"
        } else {
            "sql.execute"
        };
        let schedule = match self.schedule {
            Schedule::Cron => "--cron '*/30 * * * * *'",
            Schedule::Interval => "--every 30s",
            Schedule::OnDemand => "--on-demand",
        };
        let idempotent = if self.kind == Kind::IdempotentPost {
            "--idempotent"
        } else {
            ""
        };
        format!(
            "plugin deploy {module} --instance {instance} --force --grant state,commands.put-kv,{grant} \
             {schedule} {idempotent} {} --plugin-config '{}'",
            self.attempts,
            self.config()
        )
    }
}

/// Runs a seed on the cluster of [`super::plan`].
pub(crate) fn run(plan: &Plan) -> Outcome {
    super::super::play(plan, |scenario| {
        scenario.picomq.sim.0.engine = ENGINE.0.clone();
        scenario.picomq.sim.0.shared.lock().acts = Some(Vec::new());
        scenario.declare_standalone().expect("the database is new");
        let config = Some(config_file());
        let mut script = Script {
            cluster: Jobs { scenario, config },
            jobs: Vec::new(),
        };
        script.play();
    })
}

fn config_file() -> NamedTempFile {
    let file = NamedTempFile::new().expect("a file");
    let text = format!(
        "http-allow = ['http.*={ORIGIN}']\n\
         [databases.app]\nurl = 'postgres://jobs@127.0.0.1/app'\nplugins = ['sql.*']\n"
    );
    std::fs::write(file.path(), text).expect("a written file");
    file
}

struct Script<'a> {
    cluster: Jobs<'a>,
    jobs: Vec<Job>,
}

impl Script<'_> {
    fn play(&mut self) {
        self.cluster.start();
        for number in 1..=3 {
            let job = self.random_job(number);
            self.jobs.push(job);
            self.deploy(number - 1);
        }
        self.stop_during_call();
        self.effects(|effects| effects.fates = TROUBLED.into());
        let steps: [(usize, Action<Self>); 9] = [
            (3, Self::change),
            (2, Self::pause_job),
            (1, Self::remove_and_deploy),
            (3, Self::request),
            (4, Self::retry),
            (3, Self::disturb),
            (3, Self::disturb_call),
            (2, Self::run_passes),
            (1, Self::repeat_failed_pass),
        ];
        for _ in 0..STEPS {
            self.cluster.scenario.random.weighted(&steps)(self);
            self.cluster.pause(secs(15));
        }
        self.effects(|effects| effects.fates.clear());
        // The longest delay of a request, and then two undisturbed periods.
        self.cluster.advance(secs(100));
        let calm = self.now();
        self.cluster.advance(2 * PERIOD + secs(5));
        self.cluster.terminate(OWN_NODES);
        for job in self.jobs.clone() {
            self.check(&job, calm);
        }
    }

    fn random_job(&mut self, number: usize) -> Job {
        use Kind::{Autocommit, IdempotentPost, PerPeriod, Post};
        use Schedule::{Cron, Interval, OnDemand};
        let random = &mut self.cluster.scenario.random;
        let kind = random.weighted(&[
            (4, Post),
            (1, IdempotentPost),
            (3, Autocommit),
            (2, PerPeriod),
        ]);
        let schedule = match kind {
            PerPeriod => Cron,
            _ => random.weighted(&[(2, Cron), (3, Interval), (1, OnDemand)]),
        };
        let module = if matches!(kind, Post | IdempotentPost) {
            "http"
        } else {
            "sql"
        };
        Job {
            name: format!("{module}.job{number}"),
            kind,
            schedule,
            attempts: random.weighted(&[(4, ""), (1, "--attempts 1"), (1, "--attempts 2")]),
            enabled: Vec::new(),
            disabled: Vec::new(),
            requests: Vec::new(),
            retries: Vec::new(),
            passes: Vec::new(),
        }
    }

    fn now(&mut self) -> i64 {
        self.cluster.sim().now().0
    }

    fn effects<T>(&mut self, act: impl FnOnce(&mut Effects) -> T) -> T {
        act(&mut self.cluster.sim().0.shared.lock().effects)
    }

    /// Waits for the next call that is carried out, if one comes within a period.
    fn await_call(&mut self) -> Option<Effect> {
        let (known, end) = (
            self.effects(|effects| effects.all.len()),
            self.now() + 32_000,
        );
        while self.now() < end {
            self.cluster.advance(Duration::from_millis(100));
            if let Some(effect) = self.effects(|effects| effects.all.get(known).cloned()) {
                return Some(effect);
            }
        }
        None
    }

    /// R6: the leader stops or steps down while a slow call is in flight.
    fn stop_during_call(&mut self) {
        self.effects(|effects| effects.fates = vec![(1, Fate::IsSlow)]);
        if self.await_call().is_none() {
            return;
        }
        let trouble =
            self.cluster
                .pick(&[Trouble::StepDown, Trouble::RollingRestart, Trouble::Restart]);
        self.cluster.endure(trouble, &[]);
        self.cluster.advance(3 * SLOW + secs(10));
        for job in self.jobs.clone() {
            for entry in self.cluster.history(&job.name) {
                let is_failure = !["done", "more", "lease-lost"].contains(&entry.outcome.as_str());
                assert!(!is_failure, "R6: after {trouble:?}, {entry:?}");
            }
        }
        self.cluster.fired("R6: a call outlasted a clean stop");
    }

    fn disturb(&mut self) {
        let leader = self.cluster.sim().leader();
        let time = self.cluster.scenario.random.between(secs(1), secs(8));
        let trouble = match self.cluster.scenario.random.below(7) {
            0 => return self.suffer(Fault::Freeze(leader, time), time),
            1 => return self.suffer(Fault::Lossy(leader, Server::Database, time), time),
            2 => return self.suffer(Fault::Cut(leader, Server::Lease, time), time),
            3 => Trouble::StepDown,
            4 => Trouble::RollingRestart,
            _ => Trouble::Crash,
        };
        self.cluster.endure(trouble, &[]);
    }

    fn suffer(&mut self, fault: Fault, time: Duration) {
        self.cluster.sim().inject(fault);
        self.cluster.advance(time + secs(1));
    }

    /// Disturbs the leader just after a call has arrived.
    fn disturb_call(&mut self) {
        self.await_call();
        self.disturb();
    }
}
