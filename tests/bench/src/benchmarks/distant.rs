//! Measures appends from a distant client while a local writer keeps the log busy.

use std::time::Duration;

use aedile_log::{Answer, Log, LogOptions};
use aedile_state::{Command, ObjectId};
use aedile_tests_support::databases::{Database, Kind, Raw};
use aedile_tests_support::logs::busy::BusyWriter;
use aedile_tests_support::logs::put;
use aedile_tests_support::proxy::Proxy;

use crate::measure::rate;
use crate::{Bar, Context, Measurement, Samples, Unit};

pub(super) const ABOUT: &str = "A client reaches the database through a relay that adds 20 ms to \
each round trip, while a local writer inserts 500 rows/s as PicoMQ does, without snapshots. The \
client proposes one command at a time and waits for the result; every fifth is a clean of 10 000 \
ids. One round trip commits the row, and one reads the rows before it. The 99th percentile covers \
all proposals after the first, which opens a connection. The baseline is the median of `SELECT 1` \
through the same relay, sent between the proposals.";

const ROUND_TRIP: Duration = Duration::from_millis(20);
/// The interval between the local writer's rows.
const PACE: Duration = Duration::from_millis(2);

pub(super) async fn run(context: &Context) -> anyhow::Result<Vec<Measurement>> {
    let mut measurements = measure(context, "PostgreSQL", Kind::Postgres).await?;
    measurements.extend(measure(context, "MariaDB", Kind::Mariadb).await?);
    Ok(measurements)
}

async fn measure(context: &Context, name: &str, kind: Kind) -> anyhow::Result<Vec<Measurement>> {
    let database = Database::create(kind).await?;
    let (_proxy, distant) = Proxy::distant(&database, ROUND_TRIP).await?;
    let log = Log::open(
        &distant.parse()?,
        LogOptions::default(),
        context.clock.clone(),
    )
    .await?;
    let mut bare = Raw::connect(&distant).await?;
    let writer = BusyWriter::start(database.raw().await?, PACE, None);
    let started = context.now();
    log.propose(vec![put("/bench/distant", "first")]).await?;

    let (mut latencies, mut round_trips) = (Samples::default(), Samples::default());
    for number in 0..context.size(350, 100, 5) {
        let command = command(number);
        let began = context.now();
        let answers = log.propose(vec![command]).await?;
        latencies.push(context.since(began).as_secs_f64() * 1000.0);
        let [Answer::Applied(_) | Answer::Redundant(_)] = &answers[..] else {
            anyhow::bail!("answered {answers:?}");
        };
        if number.is_multiple_of(4) {
            let began = context.now();
            bare.run("SELECT 1").await?;
            round_trips.push(context.since(began).as_secs_f64() * 1000.0);
        }
    }
    let written = rate(writer.stop().await?, context.since(started));
    log.close().await;

    let single = |value| Samples::from_iter([value]);
    let p99 = single(latencies.quantile(0.99));
    Ok(vec![
        Measurement::new(
            format!("{name}: p99 from propose to result"),
            Unit::Milliseconds,
            p99,
        )
        .beside("bare round trip", round_trips.clone())
        .must(Bar::RatioAtMost(5.0)),
        Measurement::new(
            format!("{name}: propose to result"),
            Unit::Milliseconds,
            latencies,
        )
        .beside("bare round trip", round_trips),
        Measurement::new(
            format!("{name}: local writer"),
            Unit::PerSecond("rows"),
            single(written),
        )
        .must(Bar::AtLeast(475.0, "95% of the intended load")),
    ])
}

fn command(number: usize) -> Command {
    if number.is_multiple_of(5) {
        let objects = (0..10_000).map(ObjectId).collect();
        return Command::CleanDestroyedObjects { objects };
    }
    put("/bench/distant", &number.to_string())
}
