//! A writer's latency beside the plugin, beside one large `DELETE`, and alone.

use std::time::Duration;

use super::native::Method;
use super::table::Table;
use super::writer::latencies_during;
use super::{Setup, Span};
use crate::measure::in_turns;
use crate::{Measurement, Samples, Unit};

const QUANTILES: [(&str, f64); 2] = [("p99", 0.99), ("maximum", 1.0)];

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
    for _ in 0..setup.rounds {
        alone.push(latencies_during(setup, table, idle()).await?);
    }
    let plugin = async || {
        let expiry = async { Ok(job.run(table).await?.span) };
        let writing = async || latencies_during(setup, table, expiry).await;
        server.trial(table, writing).await
    };
    let statement = async || {
        let expiry = Method::OneStatement.run(setup);
        let writing = async || latencies_during(setup, table, expiry).await;
        server.trial(table, writing).await
    };
    let (beside_plugin, beside_statement) = in_turns(setup.rounds, plugin, statement).await?;

    let mut measurements = Vec::new();
    for (name, share) in QUANTILES {
        let quantiles = |rounds: &[Samples]| {
            rounds
                .iter()
                .map(|samples| samples.quantile(share))
                .collect()
        };
        for (baseline, rounds) in [
            (Method::OneStatement.name(), &beside_statement),
            ("alone", &alone),
        ] {
            let what = format!("{}: writer's latency, {name}", table.shape);
            let row = Measurement::new(what, Unit::Milliseconds, quantiles(&beside_plugin));
            measurements.push(row.beside(baseline, quantiles(rounds)));
        }
    }
    Ok(measurements)
}
