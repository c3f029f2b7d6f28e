//! `sql`: runs the statements in its configuration.
//!
//! By default they form one transaction whose key is the run's id, so a run that is repeated after a
//! failover changes nothing. The other modes use no key.

mod autocommit;
mod config;
mod keywords;
mod remedy;
mod repeat;
mod results;
mod run;
#[cfg(test)]
mod tests;

use aedile_plugin::{Failure, Host, Plugin, Report, sql};

pub use crate::config::Config;
use crate::config::Mode;
use crate::results::Count;
use crate::run::Run;

/// The id of every dry run.
const DRY_RUN: &str = "dry-run";

/// The plugin.
#[derive(Debug)]
pub struct SqlJob;

impl Plugin for SqlJob {
    type Config = Config;
    const MANIFEST: &'static str = include_str!("../manifest.json");

    fn validate(config: &Config) -> Result<(), String> {
        config.check()
    }

    fn tick(host: &mut impl Host, config: &Config) -> Result<Report, Failure> {
        let run = Run::current(host, config)?;
        let mut report = match config.mode {
            Mode::Transaction => once(host, config, &run),
            Mode::Repeat => repeat::until_unchanged(host, config, &run),
            Mode::Autocommit => one_by_one(host, config, &run),
        }?;
        // The counts of a dry run are invented.
        if run.id == DRY_RUN {
            report.summary = format!("would run {}", statements(config));
        } else if !report.more {
            run.succeed(host);
        }
        Ok(report)
    }
}

aedile_plugin::export!(SqlJob);

fn once(host: &mut impl Host, config: &Config, run: &Run) -> Result<Report, Failure> {
    let outcome = sql::database(&config.database).once(host, &run.id, |transaction| {
        execute_all(config, run, |text, values| {
            transaction.execute_returning(text, values)
        })
    })?;
    let mut report = completed(config, outcome.value);
    if outcome.redundant {
        report.summary.insert_str(0, "an earlier attempt ");
    }
    Ok(report)
}

fn one_by_one(host: &mut impl Host, config: &Config, run: &Run) -> Result<Report, Failure> {
    let database = sql::database(&config.database);
    let changed = execute_all(config, run, |text, values| {
        database.autocommit(host, text, values)
    })?;
    Ok(completed(config, changed))
}

/// Executes the statements in order, and returns the number of rows that they changed.
fn execute_all(
    config: &Config,
    run: &Run,
    mut execute: impl FnMut(&str, Vec<sql::Value>) -> Result<sql::Rows, sql::Error>,
) -> Result<u64, sql::Error> {
    let mut changed = 0;
    for (statement, number) in config.statements().iter().zip(1..) {
        let text = statement.text();
        changed += execute(text, run.values(statement))
            .and_then(|rows| {
                results::check_pragma(text, &rows).map(|()| results::changed(text, &rows))
            })
            .map_err(|error| remedy::explain(error, number, text))?;
    }
    Ok(changed)
}

/// Counts the statements as the items, so that a run which changes no row is recorded too.
fn completed(config: &Config, changed: u64) -> Report {
    let ran = format!("ran {}", statements(config));
    Report {
        summary: match Count::of(config).describe(changed) {
            Some(rows) => format!("{ran}, which changed {rows}"),
            None => ran,
        },
        done: config.statements().len() as u64,
        failed: 0,
        more: false,
    }
}

fn statements(config: &Config) -> String {
    count(config.statements().len() as u64, "statement", "statements")
}

fn count(number: u64, singular: &str, plural: &str) -> String {
    format!("{number} {}", if number == 1 { singular } else { plural })
}
