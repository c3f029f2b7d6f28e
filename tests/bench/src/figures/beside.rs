//! Measures how hostile plugins affect built-in plugins and lease renewal.

use std::time::Duration;

use aedile_tests_engine::guests;
use aedile_tests_support::databases::{Database, Kind};
use sqlx::{Connection as _, SqliteConnection};

use crate::child::Task;
use crate::hostile::{INTERVAL, Input, Node};
use crate::other::Other;
use crate::overheard::Overheard;
use crate::{Bar, Context, Figure, Samples, Unit};

pub(super) const ABOUT: &str = "A node ticks two built-in plugins 10 times per second each and \
renews its lease 20 times per second. Runs alternate with and without all hostile plugins from \
`tests/engine/guests`, under production limits except for 1 s of CPU time. A sample is the 99th \
percentile over 20 s, after all plugins have loaded and ticked. Running them on another node and \
database shows the cost of sharing only the CPU, disk and server. A plain client that updates its \
own row at the renewal rate shows the cost of SQLite's single writer.";

/// The placements of the hostile plugins: absent, in another process, or on the measured node.
const PLACES: usize = 3;
const NOWHERE: usize = 0;
const ELSEWHERE: usize = 1;
const HERE: usize = 2;

pub(super) async fn run(context: &Context) -> anyhow::Result<Vec<Figure>> {
    let mut figures = Vec::new();
    for (kind, on) in [(Kind::Sqlite, "SQLite"), (Kind::Postgres, "PostgreSQL")] {
        figures.extend(measure(context, kind, on).await?);
    }
    Ok(figures)
}

async fn measure(context: &Context, kind: Kind, on: &str) -> anyhow::Result<Vec<Figure>> {
    let heard = Overheard::start()?;
    let round = Duration::from_millis(context.size(20_000, 10_000, 500) as u64);
    let mut guests = guests();
    guests.truncate(context.size(usize::MAX, usize::MAX, 3));
    let (own, theirs) = (Database::create(kind).await?, Database::create(kind).await?);
    let node = Node::start(&context.clock, &own.url()).await?;
    let mut ticks: [Samples; PLACES] = Default::default();
    let mut leases: [Samples; PLACES] = Default::default();
    let mut bare: [Samples; PLACES] = Default::default();
    let mut loading = Samples::default();
    let mut writer = match kind {
        Kind::Sqlite => Some(Writer::new(&own.url()).await?),
        _ => None,
    };
    for number in 0..PLACES * context.rounds {
        let place = number % PLACES;
        let mut other = None;
        if place == ELSEWHERE {
            let input = Input {
                url: theirs.url(),
                guests: guests.clone(),
            };
            other = Some(Other::start(&context.binary, Task::Hostile, &input).await?);
        }
        heard.take();
        node.have(if place == HERE { &guests } else { &[] }).await?;
        let (ticked, _) = heard.take();
        if place == HERE {
            loading.push(ticked.quantile(0.99));
        }
        match &mut writer {
            Some(writer) => bare[place].push(writer.write(context, round).await?),
            None => context.clock.sleep(round).await,
        }
        let (ticked, renewed) = heard.take();
        anyhow::ensure!(ticked.runs() > 0 && renewed.runs() > 0, "nothing was heard");
        ticks[place].push(ticked.quantile(0.99));
        leases[place].push(renewed.quantile(0.99));
        if let Some(other) = other {
            other.stop().await?;
        }
    }
    node.stop().await;
    let mut figures = Vec::new();
    for (what, samples) in [("built-in tick", ticks), ("lease renewal", leases)] {
        let figure = |title: String, place: usize| {
            Figure::new(title, Unit::Microseconds, samples[place].clone())
                .beside("alone", samples[NOWHERE].clone())
        };
        figures.push(figure(format!("{on}: {what}, p99"), HERE).must(Bar::RatioAtMost(1.1)));
        let elsewhere = format!("{on}: {what}, hostile plugins on another node, p99");
        figures.push(figure(elsewhere, ELSEWHERE));
    }
    let until_then = format!("{on}: tick while hostile plugins load, p99");
    figures.push(Figure::new(until_then, Unit::Microseconds, loading));
    if writer.is_some() {
        let what = format!("{on}: plain client update, p99");
        let [alone, _, beside] = bare;
        figures.push(Figure::new(what, Unit::Microseconds, beside).beside("alone", alone));
    }
    Ok(figures)
}

/// A client that does nothing but change a row of a SQLite file.
struct Writer(SqliteConnection);

impl Writer {
    async fn new(url: &str) -> anyhow::Result<Self> {
        let mut connection = SqliteConnection::connect(url).await?;
        sqlx::raw_sql(
            "PRAGMA busy_timeout = 5000; PRAGMA synchronous = FULL; \
             CREATE TABLE bare (id INTEGER PRIMARY KEY, changes INTEGER NOT NULL); \
             INSERT INTO bare VALUES (0, 0)",
        )
        .execute(&mut connection)
        .await?;
        Ok(Self(connection))
    }

    /// Updates the row at the lease renewal interval. Returns the p99 latency in microseconds.
    async fn write(&mut self, context: &Context, long: Duration) -> anyhow::Result<f64> {
        let end = context.now() + long;
        let mut took = Samples::default();
        while context.now() < end {
            context.clock.sleep(INTERVAL).await;
            let began = context.now();
            sqlx::query("UPDATE bare SET changes = changes + 1 WHERE id = 0")
                .execute(&mut self.0)
                .await?;
            took.push(context.since(began).as_secs_f64() * 1e6);
        }
        Ok(took.quantile(0.99))
    }
}
