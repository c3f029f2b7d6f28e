//! Sends requested runs through a leader kill, and checks each one's result.

use std::collections::BTreeSet;
use std::time::Duration;

use aedile_log::{Log, RUNS_KEPT};
use aedile_ops::runs::{RunQueue, RunState};
use aedile_ops::{Author, Editor};
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::{Environment, leader};
use aedile_tests_support::guests::modules::Module;
use aedile_tests_support::operator::Operator;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};

use crate::{Bar, Context, Measurement, Samples, Unit};

pub(super) const ABOUT: &str = "Two node processes serve requested runs for one author, who keeps \
up to 100 waiting. Each has its own input, which the plugin returns; odd inputs fail. Halfway, the \
leader gets SIGKILL. The rate includes the takeover, with a 10 s TTL. Growth compares all keys \
of the plugin and its requests before the first request and after the last. Then the \
plugin gets a 1 s interval, and its scheduled runs are counted for 20 s, first alone and then beside \
such requests without a kill.";

const NAME: &str = "echo";
/// The timeout of every wait.
const LIMIT: Duration = Duration::from_secs(120);

/// The interval of the schedule that runs beside the requests.
const INTERVAL: Duration = Duration::from_secs(1);

/// Returns its input: as the summary if it is even, and with `reject` if it is odd. Without one it
/// reports an item as done, so that the history has the run.
const ECHO: &str = r#"(import "aedile:maintenance/run@0.1.0" "input" (func $input (param i32)))
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32)
    (call $input (i32.const 2048))
    (if (i32.eqz (i32.load8_u (i32.const 2048))) (then
        (i64.store (i32.const 1040) (i64.const 1))
        (return (i32.const 1024))))
    (if (i32.and (i32.const 1) (i32.load8_u
            (i32.sub (i32.add (i32.load (i32.const 2052)) (i32.load (i32.const 2056))) (i32.const 1))))
        (then
            (i32.store8 (i32.const 1024) (i32.const 1))
            (i32.store8 (i32.const 1032) (i32.const 1))
            (i64.store (i32.const 1040) (i64.load (i32.const 2052))))
        (else
            (i64.store (i32.const 1032) (i64.load (i32.const 2052)))
            (i64.store (i32.const 1040) (i64.const 1))))
    (i32.const 1024))"#;

pub(super) async fn run(context: &Context) -> anyhow::Result<Vec<Measurement>> {
    let mut measurements = Vec::new();
    for (kind, on) in [(Kind::Sqlite, "SQLite"), (Kind::Postgres, "PostgreSQL")] {
        measurements.extend(Box::pin(measure(context, kind, on)).await?);
    }
    Ok(measurements)
}

async fn measure(context: &Context, kind: Kind, on: &str) -> anyhow::Result<[Measurement; 4]> {
    let count = context.size(1000, 100, 20);
    let env = Environment::new(kind, 4, 0).await;
    let mut nodes = ["a", "b"].map(|name| env.node(name, &[]));
    let operator = Operator::new(&env).await;
    let log = operator.log();
    let module = Module::of(NAME, "0.1.0", &["run.input"], ECHO);
    operator
        .deploy(&module, |record| record.spec.schedule.on_demand = true)
        .await;
    // The first run also marks the revision as healthy, which the second waits for.
    for _ in 0..2 {
        anyhow::ensure!(
            has_own_result(context, log, 0).await?,
            "the plugin does not run"
        );
    }
    let before = settled_bytes(context, log).await;
    let (leading, ..) = leader(&mut env.raw().await, &nodes.each_ref(), LIMIT).await;

    let began = context.now();
    let results = stream::iter(1..=count).map(|input| {
        if input == count / 2 {
            nodes[leading].crash();
        }
        has_own_result(context, log, input)
    });
    let results: Vec<bool> = results.buffer_unordered(count / 10).try_collect().await?;
    let seconds = context.since(began).as_secs_f64();
    let correct = results.iter().filter(|is_own| **is_own).count();
    let growth = settled_bytes(context, log).await.saturating_sub(before);
    let scheduled = schedule_beside_requests(context, &operator, &module, count / 10).await?;

    let measurement = |what: &str, unit, value| {
        let mut samples = Samples::default();
        samples.push(value);
        Measurement::new(format!("{what}, {count} requests, {on}"), unit, samples)
    };
    let count = count as f64;
    Ok([
        measurement(
            "own result reported",
            Unit::Percent,
            100.0 * correct as f64 / count,
        )
        .must(Bar::AtLeast(100.0, "")),
        measurement(
            "growth of the replicated state",
            Unit::Bytes("request"),
            growth as f64 / count,
        )
        .must(Bar::AtMost(0.0, "")),
        measurement("rate", Unit::PerSecond("runs"), count / seconds),
        scheduled.measurement(on),
    ])
}

/// The rates of scheduled runs.
struct Scheduled {
    alone: f64,
    beside_requests: f64,
}

impl Scheduled {
    fn measurement(&self, on: &str) -> Measurement {
        let what = format!("scheduled runs beside requests, {on}");
        let samples = Samples::from_iter([self.beside_requests]);
        Measurement::new(what, Unit::PerSecond("runs"), samples)
            .beside("alone", Samples::from_iter([self.alone]))
            .must(Bar::RatioAtLeast(0.9))
    }
}

async fn schedule_beside_requests(
    context: &Context,
    operator: &Operator,
    module: &Module,
    waiting: usize,
) -> anyhow::Result<Scheduled> {
    let log = operator.log();
    let window = INTERVAL * u32::try_from(context.size(20, 5, 2))?;
    let deploy = operator.deploy(module, |record| {
        record.spec.schedule.on_demand = false;
        record.spec.schedule.interval_ms = Some(INTERVAL.as_millis() as u64);
    });
    deploy.await;
    // A request waits for the new revision.
    anyhow::ensure!(has_own_result(context, log, 0).await?, "no new revision");
    let alone = scheduled_rate(context, log, window).await?;
    let requests = stream::iter(1..)
        .map(|input| has_own_result(context, log, input))
        .buffer_unordered(waiting)
        .try_all(std::future::ready);
    let beside_requests = tokio::select! {
        biased;
        rate = scheduled_rate(context, log, window) => rate?,
        ended = requests => anyhow::bail!("a request did not get its own result: {ended:?}"),
    };
    Ok(Scheduled {
        alone,
        beside_requests,
    })
}

/// The scheduled runs per second in the coming `window`.
async fn scheduled_rate(context: &Context, log: &Log, window: Duration) -> anyhow::Result<f64> {
    let from = context.clock.unix().0;
    let within = from..from + window.as_millis() as i64;
    let mut started = BTreeSet::new();
    let began = context.now();
    // The history keeps only a plugin's latest runs, so it is read meanwhile.
    while context.since(began) < window + INTERVAL {
        context.clock.sleep(INTERVAL).await;
        for run in log.records().runs(RUNS_KEPT).await? {
            if run.plugin == NAME && run.detail["asked_by"].is_null() {
                started.insert(run.started.0);
            }
        }
    }
    Ok(started.range(within).count() as f64 / window.as_secs_f64())
}

/// Does what `plugin run --input --wait` does.
async fn has_own_result(context: &Context, log: &Log, input: usize) -> anyhow::Result<bool> {
    let expected = if input.is_multiple_of(2) {
        RunState::Succeeded
    } else {
        RunState::Failed
    };
    let input = input.to_string();
    let author = Author::new("bench", "");
    let request = Editor::new(log, NAME, &author, None)?
        .submit_run(&context.clock, Some(&input))
        .await?;
    let result = RunQueue::new(log)
        .wait(&context.clock, request, LIMIT)
        .await?;
    Ok(result.request.state == expected && result.run.is_some_and(|run| run.summary == input))
}

/// The size of the plugin keys, once the leader has moved the outcomes to the history.
async fn settled_bytes(context: &Context, log: &Log) -> usize {
    let mut views = log.views();
    let moved = views.wait_for(|view| {
        view.state
            .kv_scan("aedile/plugin-run/", None)
            .next()
            .is_none()
    });
    // After a timeout, whatever remains counts as growth.
    drop(context.clock.timeout(LIMIT, moved).await);
    let view = log.view();
    let keys = view
        .state
        .kv_scan("aedile/", None)
        .filter(|(key, _)| key.contains(NAME));
    keys.map(|(key, value)| key.len() + value.len()).sum()
}
