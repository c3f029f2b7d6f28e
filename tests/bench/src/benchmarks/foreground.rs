//! Measures how cleaning a backlog affects another client's append latency.

use std::num::NonZeroU32;
use std::time::Duration;

use aedile_log::{Answer, Log, LogOptions};
use aedile_state::{Command, ObjectId, State};
use aedile_tests_support::databases::{Database, Kind};

use crate::child::Task;
use crate::cleaning::Queue;
use crate::node::Endpoints;
use crate::numbers::Numbers;
use crate::other::Other;
use crate::{Bar, Context, Measurement, Samples, Unit, database};

pub(super) const ABOUT: &str = "A writer appends one command every 5 ms on PostgreSQL and waits \
for the result. Another process cleans 1 000 000 objects at 3500 keys per second, with 30 ms of \
store latency. It is started or stopped every 1000 appends, so machine noise affects both cases. \
A sample is one run's 99th percentile. Cleaning another database shows the cost of sharing only \
the CPU and server. On the same log, a clean can also take the writer's position; that append is \
resent and waits for the clean to be applied.";

/// The interval between appends.
const PACE: Duration = Duration::from_millis(5);
/// The number of appends before the cleaner is switched on or off. They take a few seconds,
/// which covers several clean commands.
const TURN: usize = 1000;
const LATENCY: Duration = Duration::from_millis(30);
/// The timeout when waiting for the first clean.
const LIMIT: Duration = Duration::from_secs(60);

pub(super) async fn run(context: &Context) -> anyhow::Result<Vec<Measurement>> {
    // The backlog must outlast all runs, each of which cleans tens of thousands of marks.
    let backlog = context.size(1_000_000, 200_000, 50_000);
    let queue = Queue::new(context, backlog).await?;
    let numbers = Numbers::start(queue.issued, LATENCY, None, &context.clock).await?;
    let (own, other) = (
        Database::create(Kind::Postgres).await?,
        Database::create(Kind::Postgres).await?,
    );
    let mut logs = Vec::new();
    for database in [&own, &other] {
        let url = database::on_server(&database.url(), &queue.payload, &context.clock).await?;
        let log = Log::open(&url, LogOptions::default(), context.clock.clone()).await?;
        let endpoints = Endpoints {
            url: url.expose(),
            storage: numbers.uri(),
            rate: NonZeroU32::new(3500),
        };
        logs.push((log, endpoints));
    }
    let writer = logs[0].0.clone();
    append(context, &writer, TURN / 5, &mut Appends::default()).await?;
    let mut measured = Vec::new();
    // One run's percentile rests on ten appends, so the comparison with a target gets more runs.
    let rounds = [context.more_rounds(), context.rounds];
    for ((cleaned, endpoints), rounds) in logs.iter().zip(rounds) {
        measured.push(beside(context, &writer, cleaned, endpoints, rounds).await?);
    }
    for (log, _) in logs {
        log.close().await;
    }
    let [ours, theirs] = &measured[..] else {
        anyhow::bail!("two were measured");
    };
    let title = |what: &str| format!("append p99 while cleaning {what} of {backlog}");
    let mut measurements = vec![
        Measurement::new(title("a backlog"), Unit::Milliseconds, ours.beside.clone())
            .beside("alone", ours.alone.clone())
            .must(Bar::RatioAtMost(1.2)),
        Measurement::new(
            title("another database's backlog"),
            Unit::Milliseconds,
            theirs.beside.clone(),
        )
        .beside("alone", theirs.alone.clone()),
        Measurement::new(
            "applying a clean of 1000 marks",
            Unit::Milliseconds,
            applied(context, &queue)?,
        ),
    ];
    // A small backlog may drain before any append collides with a clean command.
    if ours.twice.runs() > 0 {
        let what = "append that collides with a clean";
        measurements.push(Measurement::new(
            what,
            Unit::Milliseconds,
            ours.twice.clone(),
        ));
    }
    Ok(measurements)
}

/// The 99th percentiles of each run, and the appends that were sent twice.
#[derive(Default)]
struct Measured {
    beside: Samples,
    alone: Samples,
    twice: Samples,
}

/// Appends latencies, in milliseconds.
#[derive(Default)]
struct Appends {
    all: Samples,
    /// Appends that were resent because another writer took their index.
    twice: Samples,
}

/// Measures appends to `log` with and without a node draining the backlog of `cleaned`.
async fn beside(
    context: &Context,
    log: &Log,
    cleaned: &Log,
    endpoints: &Endpoints,
    rounds: usize,
) -> anyhow::Result<Measured> {
    let appends = context.size(TURN, 400, 5);
    let mut measured = Measured::default();
    let marks = || cleaned.view().state.counts().marks;
    for _ in 0..rounds {
        let (mut with, mut without) = (Appends::default(), Appends::default());
        let before = marks();
        let node = Other::start(&context.binary, Task::Clean, endpoints).await?;
        let begins = async {
            while marks() == before {
                context.clock.sleep(PACE).await;
            }
        };
        context.clock.timeout(LIMIT, begins).await?;
        append(context, log, appends, &mut with).await?;
        node.stop().await?;
        append(context, log, appends, &mut without).await?;
        measured.beside.push(with.all.quantile(0.99));
        measured.alone.push(without.all.quantile(0.99));
        with.twice.iter().for_each(|took| measured.twice.push(took));
    }
    Ok(measured)
}

/// Measures applying a clean of 1000 marks while the previous view is still in use. An append
/// that follows the clean must wait this long.
fn applied(context: &Context, queue: &Queue) -> anyhow::Result<Samples> {
    let mut state = State::decode_snapshot(&queue.payload)?;
    let mut took = Samples::default();
    for chunk in queue.marked.chunks(1000).take(100) {
        let objects = chunk.iter().copied().map(ObjectId).collect();
        let before = state.clone();
        let began = context.now();
        state.apply(&Command::CleanDestroyedObjects { objects })?;
        took.push(context.since(began).as_secs_f64() * 1000.0);
        drop(before);
    }
    Ok(took)
}

/// Appends `count` commands and records their latencies.
async fn append(
    context: &Context,
    log: &Log,
    count: usize,
    appends: &mut Appends,
) -> anyhow::Result<()> {
    for _ in 0..count {
        context.clock.sleep(PACE).await;
        let before = log.view().index;
        let began = context.now();
        let command = Command::PutKv {
            key: "/bench/foreground".to_owned(),
            value: format!("{began:?}").into_bytes(),
        };
        let answers = log.propose(vec![command]).await?;
        let [Answer::Applied(_)] = &answers[..] else {
            anyhow::bail!("answered {answers:?}");
        };
        let took = context.since(began).as_secs_f64() * 1000.0;
        appends.all.push(took);
        if log.view().index > before + 1 {
            appends.twice.push(took);
        }
    }
    Ok(())
}
