//! Measures how hostile plugins affect built-in plugins and lease renewal.

use std::time::Duration;

use aedile_tests_support::databases::{Database, Kind};
use aedile_tests_support::guests::guests;

use crate::child::Task;
use crate::hostile::{Input, Latencies, Request};
use crate::other::Other;
use crate::{Bar, Context, Measurement, Samples, Unit};

pub(super) const ABOUT: &str = "Two nodes run at the same time, each with its own process and \
database. Each ticks two built-in plugins 10 times per second and renews its lease 20 times per \
second. One also runs all hostile plugins from `tests/support/guests`. The other is the control: it \
shares only the CPU, disk and database server with that load. The idle baseline is the first node \
before the plugins are added. A sample is the 99th percentile over 15 s. Limits are the defaults, \
except that a tick gets 1 s of CPU time and a failed plugin is retried within 15 s, so that \
quarantine does not reduce the load.\n\n\
The ratio to the control is what the plugins cost within a node. There they share the worker \
threads, the address space and the log: a tick first applies their commands, and on SQLite a \
renewal waits for their writes. A window has only 300 ticks and 300 renewals, so expect ratios to \
differ by about 0.3 between runs.";

pub(super) async fn run(context: &Context) -> anyhow::Result<Vec<Measurement>> {
    let mut measurements = Vec::new();
    for (kind, on) in [(Kind::Sqlite, "SQLite"), (Kind::Postgres, "PostgreSQL")] {
        measurements.extend(measure(context, kind, on).await?);
    }
    Ok(measurements)
}

/// One node's 99th percentiles, one per window.
#[derive(Default)]
struct Windows {
    ticks: Samples,
    renewals: Samples,
}

async fn measure(context: &Context, kind: Kind, on: &str) -> anyhow::Result<Vec<Measurement>> {
    let window = Duration::from_millis(context.size(15_000, 10_000, 1_000) as u64);
    let mut guests = guests();
    guests.truncate(context.size(usize::MAX, usize::MAX, 3));
    let start = async |database: &Database| {
        let input = Input {
            url: database.url(),
            retry: window,
        };
        Other::start(&context.binary, Task::Hostile, &input).await
    };
    let databases = [Database::create(kind).await?, Database::create(kind).await?];
    let mut nodes = [start(&databases[0]).await?, start(&databases[1]).await?];

    let [idle, _] = sample(&mut nodes, window, context.size(3, 1, 1)).await?;
    let loading: Latencies = nodes[0].ask(&Request::Load(guests)).await?;
    let [loaded, control] = sample(&mut nodes, window, context.rounds).await?;
    for node in nodes {
        node.stop().await?;
    }

    let mut measurements = Vec::new();
    for (what, loaded, control, idle) in [
        ("built-in tick", loaded.ticks, control.ticks, idle.ticks),
        (
            "lease renewal",
            loaded.renewals,
            control.renewals,
            idle.renewals,
        ),
    ] {
        let measurement =
            Measurement::new(format!("{on}: {what}, p99"), Unit::Microseconds, loaded);
        let controlled = measurement.clone().beside("control", control);
        measurements.push(controlled.must(Bar::RatioAtMost(1.2)));
        measurements.push(measurement.beside("idle", idle));
    }
    measurements.push(Measurement::new(
        format!("{on}: tick while hostile plugins load, p99"),
        Unit::Microseconds,
        Samples::from_iter([loading.tick]),
    ));
    Ok(measurements)
}

/// Measures both nodes over the same `count` windows.
async fn sample(
    nodes: &mut [Other; 2],
    window: Duration,
    count: usize,
) -> anyhow::Result<[Windows; 2]> {
    let mut results: [Windows; 2] = Default::default();
    let request = Request::Measure(window);
    for _ in 0..count {
        let [first, second] = &mut *nodes;
        let both = tokio::try_join!(first.ask(&request), second.ask(&request))?;
        for (windows, latencies) in results.iter_mut().zip(<[Latencies; 2]>::from(both)) {
            windows.ticks.push(latencies.tick);
            windows.renewals.push(latencies.renewal);
        }
    }
    Ok(results)
}
