//! `sql`: runs the statements in its configuration.
//!
//! By default they form one transaction whose key is the run's id, so a run that is repeated after a
//! failover changes nothing. The other modes use no key.

mod autocommit;
mod config;
mod repeat;
#[cfg(test)]
mod tests;

use aedile_plugin::{Failure, Host, Plugin, Report, sql};

pub use crate::config::Config;
use crate::config::Mode;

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
        let run = host.current_run()?.id;
        let mut report = match config.mode {
            Mode::Transaction => once(host, config, &run),
            Mode::Repeat => repeat::until_unchanged(host, config, &run),
            Mode::Autocommit => one_by_one(host, config),
        }?;
        // The counts of a dry run are invented.
        if run == DRY_RUN {
            report.summary = format!("would run {}", statements(config));
        }
        Ok(report)
    }
}

aedile_plugin::export!(SqlJob);

fn once(host: &mut impl Host, config: &Config, run: &str) -> Result<Report, Failure> {
    let outcome = sql::database(&config.database).once(host, run, |transaction| {
        execute_all(config, |statement| transaction.execute(statement, ()))
    })?;
    let mut report = completed(config, outcome.value);
    if outcome.redundant {
        report.summary.insert_str(0, "an earlier attempt ");
    }
    Ok(report)
}

fn one_by_one(host: &mut impl Host, config: &Config) -> Result<Report, Failure> {
    let database = sql::database(&config.database);
    let changed = execute_all(config, |statement| {
        Ok(database.autocommit(host, statement, ())?.changed())
    })?;
    Ok(completed(config, changed))
}

/// Executes the statements in order, and returns the number of rows that they changed.
fn execute_all(
    config: &Config,
    mut execute: impl FnMut(&str) -> Result<u64, sql::Error>,
) -> Result<u64, sql::Error> {
    let numbered = config.statements().iter().zip(1..);
    numbered
        .map(|(statement, number)| execute(statement).map_err(|error| explain(error, number)))
        .sum()
}

fn explain(mut error: sql::Error, statement: u32) -> sql::Error {
    /// PostgreSQL's `active_sql_transaction`, and MySQL's refusal within an XA transaction.
    const NEEDS_AUTOCOMMIT: [&str; 2] = ["25001", "XAE07"];
    let sqlstate = error.sqlstate.as_deref().unwrap_or_default();
    let remedy = match error.kind {
        sql::ErrorKind::UnlistedDatabase => return error,
        sql::ErrorKind::Timeout => "; to give it more time, raise the job's `wall` limit",
        _ if NEEDS_AUTOCOMMIT.contains(&sqlstate) => "; set mode = \"autocommit\"",
        _ => "",
    };
    error.message = format!("statement {statement}: {}{remedy}", error.message);
    error
}

/// Counts the statements as the items, so that a run which changes no row is recorded too.
fn completed(config: &Config, changed: u64) -> Report {
    let rows = count(changed, "row", "rows");
    Report {
        summary: format!("ran {}, which changed {rows}", statements(config)),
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
