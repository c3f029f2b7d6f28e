//! Measures appends from concurrent proposers.

use std::time::Duration;

use aedile_clock::BootInstant;
use aedile_log::{Answer, Log, LogOptions};
use aedile_state::{Command, Outcome};
use aedile_tests_support::databases::{Database, Kind};
use tokio::task::JoinSet;

use crate::measure::{alternate, rate};
use crate::waiting::Waiting;
use crate::{Bar, Context, Measurement, Samples, Unit, raw};

pub(super) const ABOUT: &str = "Each proposer appends one command and waits for the result. \
Concurrent commands share rows. The serial client waits for each row to be applied before sending \
the next; it uses the same SQL crate, a warm pool, its own database and no safety checks. Raw \
inserts commit one row at a time. With 1, 16 and 256 proposers, PicoMQ reaches 1 990, 15 400 and \
132 000 commands/s on SQLite, and 1 530, 12 400 and 99 000 on PostgreSQL.";

pub(super) async fn run(context: &Context) -> anyhow::Result<Vec<Measurement>> {
    let mut measurements = Vec::new();
    for (name, kind) in [
        ("SQLite", Kind::Sqlite),
        ("PostgreSQL", Kind::Postgres),
        ("MariaDB", Kind::Mariadb),
    ] {
        measurements.push(beside_inserts(context, name, kind).await?);
        for (proposers, each, bar) in [
            (1, context.size(500, 200, 3), 1.0),
            (16, context.size(250, 100, 3), 1.3),
            (256, context.size(160, 60, 2), 1.0),
        ] {
            let count = proposers * each;
            let (mut own, mut theirs) = (Samples::default(), Samples::default());
            let (product, baseline) = alternate(
                context.rounds,
                async || {
                    let database = Database::create(kind).await?;
                    let took = ours(context, &database, proposers, each, &mut own).await?;
                    Ok(rate(count, took))
                },
                async || {
                    let database = Database::create(kind).await?;
                    let took = waiting(context, &database, proposers, each, &mut theirs).await?;
                    Ok(rate(count, took))
                },
            )
            .await?;
            measurements.push(
                Measurement::new(
                    format!("{name}, concurrency {proposers}"),
                    Unit::PerSecond("commands"),
                    product,
                )
                .beside("serial client", baseline)
                .must(Bar::RatioAtLeast(bar)),
            );
            let what = format!("{name}, concurrency {proposers}: latency");
            measurements.push(
                Measurement::new(what, Unit::Milliseconds, own).beside("serial client", theirs),
            );
        }
    }
    Ok(measurements)
}

async fn beside_inserts(context: &Context, name: &str, kind: Kind) -> anyhow::Result<Measurement> {
    let count = context.size(500, 200, 3);
    let (product, baseline) = alternate(
        context.rounds,
        async || {
            let database = Database::create(kind).await?;
            let took = ours(context, &database, 1, count, &mut Samples::default()).await?;
            Ok(rate(count, took))
        },
        async || {
            let database = Database::create(kind).await?;
            Ok(rate(
                count,
                raw::insert(context, &database.url(), count).await?,
            ))
        },
    )
    .await?;
    let what = format!("{name}, concurrency 1");
    Ok(
        Measurement::new(what, Unit::PerSecond("commands"), product)
            .beside("raw inserts", baseline),
    )
}

/// A command that changes the state.
fn command(proposer: usize, number: usize) -> Command {
    Command::PutKv {
        key: format!("/bench/{proposer}/{}", number % 100),
        value: number.to_le_bytes().to_vec(),
    }
}

/// Returns the total time for all appends, and records each latency in `one`, in milliseconds.
async fn ours(
    context: &Context,
    database: &Database,
    proposers: usize,
    each: usize,
    one: &mut Samples,
) -> anyhow::Result<Duration> {
    let url = database.url().parse()?;
    let log = Log::open(&url, LogOptions::default(), context.clock.clone()).await?;
    // The first append opens the connections.
    log.propose(vec![command(proposers, 0)]).await?;
    let began = context.now();
    let mut tasks = JoinSet::new();
    for proposer in 0..proposers {
        let (log, context) = (log.clone(), context.clone());
        tasks.spawn(async move {
            let mut took = Vec::with_capacity(each);
            for number in 0..each {
                let began = context.now();
                let answers = log.propose(vec![command(proposer, number)]).await?;
                let [Answer::Applied(_)] = &answers[..] else {
                    anyhow::bail!("answered {answers:?}");
                };
                took.push(context.since(began));
            }
            anyhow::Ok(took)
        });
    }
    let took = ended(context, tasks, one).await?.since(began);
    log.close().await;
    Ok(took)
}

/// Returns the time at which the last proposer finished, and records each append's latency in
/// `one`.
async fn ended(
    context: &Context,
    mut tasks: JoinSet<anyhow::Result<Vec<Duration>>>,
    one: &mut Samples,
) -> anyhow::Result<BootInstant> {
    let mut all = Vec::new();
    while let Some(task) = tasks.join_next().await {
        all.push(task??);
    }
    let now = context.now();
    for took in all.into_iter().flatten() {
        one.push(took.as_secs_f64() * 1000.0);
    }
    Ok(now)
}

async fn waiting(
    context: &Context,
    database: &Database,
    proposers: usize,
    each: usize,
    one: &mut Samples,
) -> anyhow::Result<Duration> {
    let client = Waiting::open(&database.url()).await?;
    client.proposer().propose(command(proposers, 0)).await?.ok();
    let began = context.now();
    let mut tasks = JoinSet::new();
    for proposer in 0..proposers {
        let (client, context) = (client.proposer(), context.clone());
        tasks.spawn(async move {
            let mut took = Vec::with_capacity(each);
            for number in 0..each {
                let began = context.now();
                let outcome: Outcome = client.propose(command(proposer, number)).await?;
                anyhow::ensure!(outcome.is_ok(), "answered {outcome:?}");
                took.push(context.since(began));
            }
            anyhow::Ok(took)
        });
    }
    let took = ended(context, tasks, one).await?.since(began);
    client.close().await?;
    Ok(took)
}
