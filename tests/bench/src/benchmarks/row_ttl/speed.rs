//! A backlog: the plugin beside the best native loop, and beside itself on a smaller table.

use std::time::Duration;

use anyhow::Context as _;

use super::job::{Job, Run};
use super::native::Method;
use super::table::Table;
use super::{Setup, Span};
use crate::measure::{alternate, in_turns, rate};
use crate::{Bar, Measurement, Samples, Unit};

/// How many times larger the table is than the one that it is compared with.
const GROWTH: usize = 10;
const EFFICIENCY: Bar = Bar::RatioAtLeast(0.9);
const RATE: Bar = Bar::RatioAtLeast(0.7);
const TIME_GROWTH: Bar = Bar::RatioAtMost(12.0);
/// The same memory, allowing for the allocator's noise.
const MEMORY_GROWTH: Bar = Bar::RatioAtMost(1.1);

/// How long a deletion took, and how much of the server's CPU time.
#[derive(Clone, Copy)]
struct Cost {
    span: Span,
    cpu: Duration,
}

impl Cost {
    fn elapsed(&self) -> Duration {
        self.span.elapsed()
    }

    fn cpu(&self) -> Duration {
        self.cpu
    }
}

async fn run_job(setup: &Setup<'_>, job: &Job, table: Table) -> anyhow::Result<(Run, Cost)> {
    let (run, cpu) = setup.server.trial(table, async || job.run().await).await?;
    let (deleted, span) = (run.deleted, run.span);
    anyhow::ensure!(
        deleted == table.expired_rows(),
        "the history accounts for {deleted} deleted rows of {table:?}"
    );
    Ok((run, Cost { span, cpu }))
}

async fn run_native(setup: &Setup<'_>, method: Method, table: Table) -> anyhow::Result<Cost> {
    let delete = async || method.run(setup, table).await;
    let (span, cpu) = setup.server.trial(table, delete).await?;
    Ok(Cost { span, cpu })
}

fn rates(table: Table, costs: &[Cost], time: fn(&Cost) -> Duration) -> Samples {
    let each = |cost| rate(table.expired_rows(), time(cost));
    costs.iter().map(each).collect()
}

pub(super) async fn measure(setup: &Setup<'_>, table: Table) -> anyhow::Result<Vec<Measurement>> {
    let Table { shape, rows } = table;
    // The winners are measured again, so that a lucky trial does not count as the baseline.
    let mut trials = Vec::new();
    for method in Method::loops(shape) {
        trials.push((method, run_native(setup, method, table).await?));
    }
    let best = |time: fn(&Cost) -> Duration| {
        let best = trials.iter().min_by_key(|(_, cost)| time(cost));
        best.map(|&(method, _)| method).context("a native loop")
    };
    let (cheapest, fastest) = (best(Cost::cpu)?, best(Cost::elapsed)?);

    let smaller = Table {
        shape,
        rows: rows / GROWTH,
    };
    let (mut large, mut small, mut fast) = (Vec::new(), Vec::new(), Vec::new());
    let plugin = async || {
        small.push(run_job(setup, &setup.job, smaller).await?.0);
        let (run, cost) = run_job(setup, &setup.job, table).await?;
        large.push(run);
        Ok(cost)
    };
    let native = async || {
        let cost = run_native(setup, cheapest, table).await?;
        fast.push(if fastest == cheapest {
            cost
        } else {
            run_native(setup, fastest, table).await?
        });
        Ok(cost)
    };
    let (own, cheap) = in_turns(setup.context.rounds, plugin, native).await?;

    let growth = |what: &str, unit, bar, figure: fn(&Run) -> f64| {
        let samples = |runs: &[Run]| runs.iter().map(figure).collect();
        Measurement::new(format!("{shape}: {what}"), unit, samples(&large))
            .beside("a tenth of the rows", samples(&small))
            .must(bar)
    };
    let per_second = |what: String, time| {
        Measurement::new(what, Unit::PerSecond("rows"), rates(table, &own, time))
    };
    Ok(vec![
        per_second(
            format!("{shape}: deleting {} of {rows}", table.expired_rows()),
            Cost::elapsed,
        )
        .beside(fastest.name(), rates(table, &fast, Cost::elapsed))
        .must(RATE),
        per_second(
            format!("{shape}: per second of the database's CPU"),
            Cost::cpu,
        )
        .beside(cheapest.name(), rates(table, &cheap, Cost::cpu))
        .must(EFFICIENCY),
        growth("time", Unit::Seconds, TIME_GROWTH, |run| {
            run.span.elapsed().as_secs_f64()
        }),
        growth("plugin's memory", Unit::Mebibytes, MEMORY_GROWTH, |run| {
            run.plugin_mebibytes
        }),
        growth("node's memory", Unit::Mebibytes, MEMORY_GROWTH, |run| {
            run.node_mebibytes
        }),
    ])
}

/// What the check for a hold adds to the backlog of a new job with default settings.
pub(super) async fn of_first_run(setup: &Setup<'_>, table: Table) -> anyhow::Result<Measurement> {
    let cpu = async |job: &Job| Ok(run_job(setup, job, table).await?.1.cpu.as_secs_f64());
    let first = async || cpu(&Job::deploy(&setup.server.url(), "").await?).await;
    let later = async || cpu(&setup.job).await;
    let (first, later) = alternate(setup.context.rounds, first, later).await?;
    let what = format!("{}: the database's CPU in a first run", table.shape);
    Ok(Measurement::new(what, Unit::Seconds, first).beside("a later run", later))
}

/// What `max-delete` and `max-overdue` add to a backlog.
pub(super) async fn of_limits(setup: &Setup<'_>, table: Table) -> anyhow::Result<Measurement> {
    let cpu = async |job| Ok(run_job(setup, job, table).await?.1.cpu.as_secs_f64());
    let limited = async || cpu(&setup.limited_job).await;
    let (with, without) = alternate(setup.context.rounds, limited, async || {
        cpu(&setup.job).await
    })
    .await?;
    let what = format!("{}: the database's CPU with limits", table.shape);
    Ok(Measurement::new(what, Unit::Seconds, with).beside("without", without))
}
