//! A writer's latency beside the plugin, beside one large `DELETE`, and alone.

use std::time::Duration;

use super::native::Method;
use super::table::Table;
use super::writer::latencies_during;
use super::{Setup, Span};
use crate::measure::in_turns;
use crate::{Bar, Measurement, Samples, Unit};

const QUANTILES: [(&str, f64, Option<Bar>); 2] = [
    ("p99", 0.99, Some(Bar::RatioAtMost(0.02))),
    ("maximum", 1.0, None),
];

pub(super) async fn measure(setup: &Setup<'_>, table: Table) -> anyhow::Result<Vec<Measurement>> {
    let Setup {
        context,
        server,
        job,
        ..
    } = setup;
    let idle_time = Duration::from_millis(context.size(4000, 1000, 50).try_into()?);
    let idle = async || {
        let started = context.clock.unix();
        context.clock.sleep(idle_time).await;
        let ended = context.clock.unix();
        Ok(Span { started, ended })
    };

    let mut alone = Vec::new();
    server.reset(table).await?;
    for _ in 0..context.rounds {
        alone.push(latencies_during(setup, table, idle()).await?);
    }
    let plugin = async || {
        let expiry = async { Ok(job.run().await?.span) };
        let writing = async || latencies_during(setup, table, expiry).await;
        Ok(server.trial(table, writing).await?.0)
    };
    let statement = async || {
        let expiry = Method::OneStatement.run(setup, table);
        let writing = async || latencies_during(setup, table, expiry).await;
        Ok(server.trial(table, writing).await?.0)
    };
    let (beside_plugin, beside_statement) = in_turns(context.rounds, plugin, statement).await?;

    let mut measurements = Vec::new();
    for (name, share, bar) in QUANTILES {
        let quantiles = |rounds: &[Samples]| {
            rounds
                .iter()
                .map(|samples| samples.quantile(share))
                .collect()
        };
        for (baseline, rounds, bar) in [
            (Method::OneStatement.name(), &beside_statement, bar),
            ("alone", &alone, None),
        ] {
            let what = format!("{}: writer's latency, {name}", table.shape);
            let row = Measurement::new(what, Unit::Milliseconds, quantiles(&beside_plugin));
            let row = row.beside(baseline, quantiles(rounds));
            measurements.push(Measurement { bar, ..row });
        }
    }
    Ok(measurements)
}
