//! `aedile plugin bench`: a tick's resource use compared with its limits.

use std::path::Path;

use aedile_control::shown_result;
use aedile_testkit::{MeasureError, Measured, measure_scenario};

use super::environment;
use crate::config::Config;
use crate::exit::Exit;
use crate::output::style::Style;
use crate::output::table::{Align, Table};
use crate::output::{self, format};
use crate::{commands, settings};

/// Default number of timed ticks.
const RUNS: usize = 100;
/// Maximum value of `--runs`.
const MAX_COUNT: usize = 1_000_000;

/// Measure a plugin.
pub(crate) async fn bench(config: &Config, file: &Path) -> anyhow::Result<Exit> {
    let json = config.switch(settings::JSON)?;
    let runs = config.count(settings::RUNS, 1, MAX_COUNT)?.unwrap_or(RUNS);
    let clock = commands::clock();
    let engine = environment::engine(config, &clock)?;
    let plugin = environment::plugin(config, &engine, file)?;
    let prepared = environment::prepare(config, &clock, engine, &plugin.inspection).await?;
    let module = &plugin.inspection.manifest.name;
    let scenario = super::test::scenario(config, &prepared.environment, module)?;
    let (measured, not_exercised) =
        measure_scenario(&prepared.environment, &plugin.subject, runs, scenario)
            .await
            .map_err(|error| match error {
                MeasureError::Trial(error) => anyhow::Error::from(plugin.refused(file, error)),
                other @ MeasureError::Engine(_) => other.into(),
            })?;
    if json {
        let mut report = serde_json::to_value(&measured)?;
        report["settings_file"] = plugin.settings_file.into();
        report["not_exercised"] = serde_json::to_value(&not_exercised)?;
        output::json(&report)?;
    } else {
        print(&measured, plugin.settings_file.as_deref());
        for gap in not_exercised.iter().filter(|gap| gap.is_notable()) {
            output::line(&Style::stdout().warn(&format!("{}: {gap}", measured.plugin)));
        }
    }
    Ok(if measured.failed() {
        Exit::Plugin
    } else {
        Exit::Ok
    })
}

fn print(measured: &Measured, settings_file: Option<&str>) {
    let style = Style::stdout();
    output::line(&style.bold(&format!("{} {}", measured.plugin, measured.version)));
    output::line(&environment::describe_settings(settings_file));
    let result = shown_result(&measured.text, &measured.unseen);
    let ended = format!("{}: {result}", measured.outcome);
    output::line(&if measured.failed() {
        style.bad(&format!("tick result: {ended}"))
    } else {
        format!("tick result: {}", ended.trim_end_matches([':', ' ']))
    });
    output::line(&format!(
        "compiled in {:.1} ms; a tick takes {:.0} µs, including {:.0} µs of CPU time ({} ticks)",
        measured.load_ms, measured.wall_us, measured.cpu_us, measured.runs
    ));
    let boundary = &measured.boundary;
    output::line(&format!(
        "{}{}",
        format::count(boundary.calls, "host call"),
        match boundary.largest {
            0 => String::new(),
            bytes => format!(
                ", the largest {} ({})",
                boundary.largest_call,
                format::bytes(bytes)
            ),
        }
    ));
    output::line("");
    let mut table = Table::new(&[
        ("per tick", Align::Left),
        ("used", Align::Right),
        ("limit", Align::Right),
        ("share", Align::Right),
    ]);
    for share in &measured.shares {
        table.row([
            share.what.clone(),
            quantity(share.used, &share.unit),
            share
                .limit
                .map_or("none".to_owned(), |limit| quantity(limit, &share.unit)),
            share
                .percent()
                .map_or(String::new(), |percent| format!("{percent:.2} %")),
        ]);
    }
    table.print(0);
    output::line("");
    output::line(
        "fuel counts instructions and is the same on every machine, so it is useful in CI",
    );
}

fn quantity(value: f64, unit: &str) -> String {
    match unit {
        "bytes" => format::bytes(value as u64),
        "ms" => format!("{value:.2} ms"),
        unit => format!("{} {unit}", format::grouped(value as u64)),
    }
}
