//! The plugin's rate beside the fastest native loop, and its time and memory beside a smaller table's.

use anyhow::Context as _;

use super::job::Run;
use super::native::Method;
use super::table::Table;
use super::{Setup, Span};
use crate::measure::{in_turns, rate};
use crate::{Bar, Measurement, Samples, Unit};

/// How many times larger the table is than the one that it is compared with.
const GROWTH: usize = 10;
const RATE: Bar = Bar::RatioAtLeast(0.9);
const TIME_GROWTH: Bar = Bar::RatioAtMost(12.0);
/// The same memory, allowing for the allocator's noise.
const MEMORY_GROWTH: Bar = Bar::RatioAtMost(1.1);
const ROWS_PER_SECOND: Unit = Unit::PerSecond("rows");

pub(super) async fn measure(setup: &Setup<'_>, table: Table) -> anyhow::Result<Vec<Measurement>> {
    let Setup { server, job, .. } = setup;
    let Table { shape, rows } = table;
    let native = async |method: Method| server.trial(table, async || method.run(setup).await).await;
    let plugin = async |table| server.trial(table, async || job.run(table).await).await;
    let rates = |spans: &[Span]| -> Samples {
        let each = |span: &Span| rate(table.expired_rows(), span.elapsed());
        spans.iter().map(each).collect()
    };

    // The winner is measured again, so that a lucky trial does not count as the baseline.
    let mut trials = Vec::new();
    for method in Method::loops(shape) {
        trials.push((method, native(method).await?));
    }
    let fastest = trials.iter().min_by_key(|(_, span)| span.elapsed());
    let &(fastest, _) = fastest.context("a native loop")?;

    let smaller = Table {
        shape,
        rows: rows / GROWTH,
    };
    let (mut large, mut small) = (Vec::new(), Vec::new());
    let both_sizes = async || {
        small.push(plugin(smaller).await?);
        let run = plugin(table).await?;
        let span = run.span;
        large.push(run);
        Ok(span)
    };
    let (spans, baseline) =
        in_turns(setup.rounds, both_sizes, async || native(fastest).await).await?;

    let growth = |what: &str, unit, bar, figure: fn(&Run) -> f64| {
        let samples = |runs: &[Run]| runs.iter().map(figure).collect();
        Measurement::new(format!("{shape}: {what}"), unit, samples(&large))
            .beside("a tenth of the rows", samples(&small))
            .must(bar)
    };
    let deleting = format!("{shape}: deleting {} of {rows}", table.expired_rows());
    let mut measurements = vec![
        Measurement::new(deleting, ROWS_PER_SECOND, rates(&spans))
            .beside(fastest.name(), rates(&baseline))
            .must(RATE),
        growth("time", Unit::Seconds, TIME_GROWTH, |run| {
            run.span.elapsed().as_secs_f64()
        }),
        growth("plugin's memory", Unit::Mebibytes, MEMORY_GROWTH, |run| {
            run.plugin_mebibytes
        }),
        growth("node's memory", Unit::Mebibytes, MEMORY_GROWTH, |run| {
            run.node_mebibytes
        }),
    ];
    measurements.extend(trials.iter().map(|&(method, span)| {
        let what = format!("{shape}: trial of native {}", method.name());
        Measurement::new(what, ROWS_PER_SECOND, rates(&[span]))
    }));
    Ok(measurements)
}
