//! Measures what a job costs in an old or large cluster. `jobs/README.md` has the method.

pub(super) mod apply;
mod cost;
mod cron;
mod crowd;
mod graphile;
mod http;
mod installation;
mod memory;
mod requests;
mod server;

use std::time::Duration;

use aedile_tests_examples::{Language, build};
use aedile_tests_support::wait::clock;
use clap::ValueEnum;

use self::installation::Installation;
use crate::invocation::PARTS_VARIABLE;
use crate::{Context, Measurement};

pub(super) const ABOUT: &str = "A standalone cluster runs on PostgreSQL, with 1,000 recorded runs for \
each job. CPU time is the nodes' plus the database's. The `sql` jobs and pg_cron run the same \
`UPDATE`. The other cron runs increment a counter, which is a key in Aedile and a row for Graphile \
Worker, and a requested run does nothing. The peers have their default settings. \
Memory is the node's peak resident size. See the \
[method and its controls](../../tests/bench/jobs/README.md).";

/// The folder of the job and the scripts.
const SOURCES: &str = "tests/bench/jobs";
const TIMEOUT: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    Statements,
    Cron,
    Requests,
    Writes,
    Handover,
    Memory,
}

/// What all parts share.
struct Workload<'a> {
    context: &'a Context,
    /// The module of `jobs/plugin.c`.
    module: &'a [u8],
    rounds: usize,
    /// The jobs of an ordinary cluster.
    jobs: usize,
    /// The recorded runs of each job, and the requests that warm a product up.
    history: usize,
}

pub(super) async fn run(context: &Context) -> anyhow::Result<Vec<Measurement>> {
    let parts = parts()?;
    let workload = &Workload {
        context,
        module: &build(Language::C, SOURCES, "job"),
        rounds: context.size(3, 1, 1),
        jobs: context.size(100, 100, 3),
        history: context.size(1000, 100, 5),
    };
    let mut measurements = Vec::new();
    if parts.contains(&Part::Statements) {
        measurements.extend(cron::of_statements(workload).await?);
    }
    if parts.contains(&Part::Cron) {
        measurements.extend(cron::of_keys(workload).await?);
    }
    if parts.contains(&Part::Requests) {
        measurements.extend(requests::measure(workload).await?);
    }
    if parts.contains(&Part::Writes) || parts.contains(&Part::Handover) {
        let mut large = Installation::daily(workload, context.size(1000, 1000, 6)).await?;
        if parts.contains(&Part::Writes) {
            measurements.extend(crowd::writes(workload, &large).await?);
        }
        if parts.contains(&Part::Handover) {
            measurements.extend(crowd::handovers(workload, &mut large).await?);
        }
    }
    if parts.contains(&Part::Memory) {
        measurements.extend(memory::measure(workload).await?);
    }
    Ok(measurements)
}

fn parts() -> anyhow::Result<Vec<Part>> {
    let Ok(names) = std::env::var(PARTS_VARIABLE) else {
        return Ok(Part::value_variants().to_vec());
    };
    let parts: Result<_, _> = names
        .split(',')
        .map(|name| Part::from_str(name, false))
        .collect();
    parts.map_err(|error| anyhow::anyhow!("{PARTS_VARIABLE}: {error}"))
}

/// Polls at a fixed rate, so that the harness's own speed does not change a measurement.
async fn until(
    what: &str,
    mut holds: impl AsyncFnMut() -> anyhow::Result<bool>,
) -> anyhow::Result<()> {
    let clock = clock();
    let deadline = clock.boot() + TIMEOUT;
    while !holds().await? {
        anyhow::ensure!(clock.boot() < deadline, "timed out waiting until {what}");
        clock.sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
