//! Sends requested runs through a leader kill, and checks each one's result.

use std::time::Duration;

use aedile_log::Log;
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
of the plugin and its requests before the first request and after the last.";

const NAME: &str = "echo";
/// The timeout of every wait.
const LIMIT: Duration = Duration::from_secs(120);

/// Returns its input: as the summary if it is even, and with `reject` if it is odd.
const ECHO: &str = r#"(import "aedile:maintenance/run@0.1.0" "input" (func $input (param i32)))
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32)
    (call $input (i32.const 2048))
    (if (i32.eqz (i32.load8_u (i32.const 2048))) (then (return (i32.const 1024))))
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

async fn measure(context: &Context, kind: Kind, on: &str) -> anyhow::Result<[Measurement; 3]> {
    let count = context.size(1000, 100, 20);
    let env = Environment::new(kind, 4, 0).await;
    let mut nodes = ["a", "b"].map(|name| env.node(name, &[]));
    let operator = Operator::new(&env).await;
    let log = operator.log();
    let module = Module::of(NAME, "0.1.0", &["run.input"], ECHO);
    operator
        .deploy(&module, |record| record.schedule.on_demand = true)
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
    ])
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
