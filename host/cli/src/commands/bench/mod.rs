//! `aedile bench`: measures the operator's database and store against a baseline taken in
//! the same run.
//!
//! It writes only temporary data and removes it afterwards: tables in a separate schema or
//! file, and objects with ids that no catalog issues. The project's own benchmarks are in
//! `tests/bench`.

mod lease;
mod log;
mod storage;

use aedile_clock::SharedClock;
use aedile_control::RuntimeError;
use aedile_log::bench::ScratchDatabase;
pub(crate) use lease::run as lease;
pub(crate) use log::run as log;
use serde::Serialize;
pub(crate) use storage::run as storage;
use tokio_util::sync::CancellationToken;

use crate::config::Config;
use crate::exit::Exit;
use crate::output::table::{Align, Table};
use crate::output::{self, format};
use crate::{commands, settings, signals};

/// Default number of runs per measurement.
const RUNS: usize = 5;
/// Maximum value of `--runs`.
const MAX_RUNS: usize = 100;

/// A name with a stable JSON value and separate display text.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(transparent)]
struct Label {
    json: &'static str,
    #[serde(skip)]
    text: &'static str,
}

const fn label(json: &'static str, text: &'static str) -> Label {
    Label { json, text }
}

/// One row of the results.
#[derive(Debug, Serialize)]
struct Measurement {
    what: Label,
    unit: Label,
    median: f64,
    lowest: f64,
    highest: f64,
    baseline: Label,
    baseline_median: f64,
    /// The median of the per-run ratios to the baseline.
    ratio: f64,
    runs: usize,
}

impl Measurement {
    /// Summarises `(measured, baseline)` pairs.
    fn new(what: Label, unit: Label, baseline: Label, runs: &[(f64, f64)]) -> Self {
        let of = |value: fn(&(f64, f64)) -> f64| {
            let mut all: Vec<f64> = runs.iter().map(value).collect();
            all.sort_by(f64::total_cmp);
            all
        };
        let median = |all: &[f64]| all.get(all.len() / 2).copied().unwrap_or(f64::NAN);
        let product = of(|run| run.0);
        Self {
            what,
            unit,
            median: median(&product),
            lowest: product.first().copied().unwrap_or(f64::NAN),
            highest: product.last().copied().unwrap_or(f64::NAN),
            baseline,
            baseline_median: median(&of(|run| run.1)),
            ratio: median(&of(|run| run.0 / run.1)),
            runs: runs.len(),
        }
    }
}

/// The options of a confirmed benchmark.
struct Benchmark {
    runs: usize,
    stop: CancellationToken,
    json: bool,
}

impl Benchmark {
    /// Fails if a signal has arrived. Called between runs.
    fn check_cancelled(&self) -> Result<(), RuntimeError> {
        if self.stop.is_cancelled() {
            Err(RuntimeError::Stopped)
        } else {
            Ok(())
        }
    }

    fn report(&self, measured: &[Measurement]) -> anyhow::Result<Exit> {
        if self.json {
            output::json(&measured)?;
        } else {
            print(measured);
        }
        Ok(Exit::Ok)
    }
}

/// Reads the options. Without `--yes`, describes what would be written and returns `None`.
fn benchmark(config: &Config, writes: &str) -> anyhow::Result<Option<Benchmark>> {
    let runs = config.count(settings::RUNS, 1, MAX_RUNS)?.unwrap_or(RUNS);
    let json = config.switch(settings::JSON)?;
    if !config.switch(settings::YES)? {
        output::line(&format!(
            "This benchmark writes {writes}, and cleans up afterwards."
        ));
        output::line("Nothing was written. To proceed, run it again with --yes.");
        return Ok(None);
    }
    Ok(Some(Benchmark {
        runs,
        stop: signals::stop_token()?,
        json,
    }))
}

/// Runs `measure` in a temporary schema or file, then removes that. If both steps fail, the
/// measurement's error is returned.
async fn in_scratch_database(
    config: &Config,
    what: &str,
    measure: impl AsyncFnOnce(
        &Benchmark,
        &ScratchDatabase,
        &SharedClock,
    ) -> anyhow::Result<Vec<Measurement>>,
) -> anyhow::Result<Exit> {
    let scratch = ScratchDatabase::choose(&config.meta_url()?)?;
    let Some(benchmark) = benchmark(config, &format!("{what} to {scratch}"))? else {
        return Ok(Exit::Usage);
    };
    let measured = match scratch.make().await {
        Ok(()) => measure(&benchmark, &scratch, &commands::clock()).await,
        Err(error) => Err(error.into()),
    };
    let removed = scratch.remove().await;
    let measured = measured?;
    removed?;
    benchmark.report(&measured)
}

fn print(measured: &[Measurement]) {
    let mut table = Table::new(&[
        ("measurement", Align::Left),
        ("median", Align::Right),
        ("lowest", Align::Right),
        ("highest", Align::Right),
        ("unit", Align::Left),
        ("baseline", Align::Right),
        ("ratio", Align::Right),
        ("baseline operation", Align::Left),
    ]);
    for measurement in measured {
        table.row([
            measurement.what.text.to_owned(),
            number(measurement.median),
            number(measurement.lowest),
            number(measurement.highest),
            measurement.unit.text.to_owned(),
            number(measurement.baseline_median),
            format!("{:.2}", measurement.ratio),
            measurement.baseline.text.to_owned(),
        ]);
    }
    table.print(0);
}

fn number(value: f64) -> String {
    if value < 100.0 {
        format!("{value:.1}")
    } else {
        format::grouped(value.round() as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ratio_is_the_median_of_per_run_ratios() {
        let runs = [(10.0, 1.0), (20.0, 10.0), (300.0, 100.0)];
        let name = label("stable", "displayed");
        let measurement = Measurement::new(name, name, name, &runs);
        assert_eq!(serde_json::json!(measurement)["what"], "stable");
        assert_eq!(
            (measurement.median, measurement.baseline_median),
            (20.0, 10.0)
        );
        assert_eq!((measurement.lowest, measurement.highest), (10.0, 300.0));
        assert_eq!(measurement.ratio, 3.0);
        assert_eq!(
            (number(9.96), number(1234.4)),
            ("10.0".into(), "1 234".into())
        );
    }
}
