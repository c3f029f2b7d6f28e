//! `sql`: runs the statements in its configuration.
//!
//! By default they form one transaction whose key is the run's id, so a run that is repeated after a
//! failover changes nothing. The other modes use no key, and `autocommit` marks its progress instead.

mod autocommit;
mod config;
mod former_session;
mod keywords;
mod one_by_one;
mod outcome;
mod progress;
mod remedy;
mod repeat;
mod results;
mod run;
mod step;
#[cfg(test)]
mod tests;

use aedile_marks::Marker;
use aedile_migration as migration;
use aedile_plugin::{Failure, Host, Plugin, Report, RunTotals, sql};

pub use crate::config::Config;
use crate::config::{Mode, Statement};
use crate::progress::{Plan, Progress};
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
        if run.id == DRY_RUN {
            return Ok(Report {
                // The counts of a dry run are invented.
                summary: format!("would run {}", statements(config)),
                ..from_first(host, config, &run)?
            });
        }
        let mut report = match without_repeat(host, config, &run) {
            Err(Failed::Statement(error)) if outcome::may_be_migration(&error) => {
                return Err(migration::excuse(host, error.to_string()));
            }
            result => result?,
        };
        migration::clear(host);
        if !report.more {
            run.succeed(host);
            report.summary += &earlier_attempts(config, host.run_totals());
        }
        Ok(report)
    }
}

aedile_plugin::export!(SqlJob);

/// Why statements have not succeeded.
enum Failed {
    /// A SQL error. The run is retried if the error is transient.
    Statement(sql::Error),
    Other(Failure),
}

impl From<sql::Error> for Failed {
    fn from(error: sql::Error) -> Self {
        Self::Statement(error)
    }
}

impl From<Failure> for Failed {
    fn from(failure: Failure) -> Self {
        Self::Other(failure)
    }
}

impl From<Failed> for Failure {
    fn from(failed: Failed) -> Self {
        match failed {
            Failed::Statement(error) => error.into(),
            Failed::Other(failure) => failure,
        }
    }
}

/// Runs the statements that the run's earlier attempts have left.
fn without_repeat(host: &mut impl Host, config: &Config, run: &Run) -> Result<Report, Failed> {
    let attempt = host.current_attempt();
    let mut marker = Marker::<Progress>::open(host, &run.id);
    let steps = step::classify(config.statements());
    if marker
        .unused_retry()
        .is_some_and(|retry| retry.declared.is_some())
        && let Some(index) = marker.progress().and_then(Progress::write_in_doubt)
    {
        former_session::require_ended(host, config, &run.id, index)?;
    }
    let progress = match progress::plan(config, &steps, &marker, &attempt) {
        Plan::Continue(progress) => progress,
        Plan::Finished(progress, summary) => {
            marker.finish(host, &progress);
            return Ok(Report {
                summary: summary.to_owned(),
                ..completed(config, 0)
            });
        }
        Plan::GiveUp(progress, reason) => {
            return Err(marker.give_up(host, &progress, reason).into());
        }
        Plan::Refuse(reason) => return Err(Failure::Reject(reason.to_owned()).into()),
    };
    if config.mode == Mode::Autocommit && (!attempt.is_idempotent || progress.next() > 0) {
        return one_by_one::continue_at(host, config, run, &steps, marker, progress);
    }
    marker.release(host)?;
    from_first(host, config, run).map_err(|failed| match failed {
        Failed::Statement(error) if outcome::is_rollback_incomplete(&error) => {
            let reason = format!("{error}; {}", progress::declare_run(0));
            marker.give_up(host, &Progress::UNKNOWN, reason).into()
        }
        failed => failed,
    })
}

fn from_first(host: &mut impl Host, config: &Config, run: &Run) -> Result<Report, Failed> {
    let database = sql::database(&config.database);
    match config.mode {
        Mode::Transaction => Ok(once(host, config, run)?),
        Mode::Repeat => repeat::until_unchanged(host, config, run),
        Mode::Autocommit => {
            let changed = execute_all(config, run, |text, values| {
                database.autocommit(host, text, values)
            })?;
            Ok(completed(config, changed))
        }
    }
}

fn once(host: &mut impl Host, config: &Config, run: &Run) -> Result<Report, sql::Error> {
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

/// Executes the statements in order, and returns the number of rows that they changed.
fn execute_all(
    config: &Config,
    run: &Run,
    mut execute: impl FnMut(&str, Vec<sql::Value>) -> Result<sql::Rows, sql::Error>,
) -> Result<u64, sql::Error> {
    let statements = config.statements().iter().enumerate();
    statements
        .map(|(index, statement)| execute_one(index, statement, run, &mut execute))
        .sum()
}

fn execute_one(
    index: usize,
    statement: &Statement,
    run: &Run,
    execute: impl FnOnce(&str, Vec<sql::Value>) -> Result<sql::Rows, sql::Error>,
) -> Result<u64, sql::Error> {
    let text = statement.text();
    execute(text, run.values(statement))
        .and_then(|rows| results::check_pragma(text, &rows).map(|()| results::changed(text, &rows)))
        .map_err(|error| remedy::explain(error, index + 1, text))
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

/// What a summary lacks in `autocommit`, where an attempt that fails keeps its changes.
fn earlier_attempts(config: &Config, totals: RunTotals) -> String {
    let accuracy = Count::of(config).given(totals);
    match accuracy.describe(totals.changed_rows) {
        _ if config.mode != Mode::Autocommit => String::new(),
        Some(rows) if totals.changed_rows > 0 => format!("; earlier attempts changed {rows}"),
        _ if totals.at_least => "; an earlier attempt may have changed more".to_owned(),
        _ => String::new(),
    }
}

fn statements(config: &Config) -> String {
    count(config.statements().len() as u64, "statement", "statements")
}

fn count(number: u64, singular: &str, plural: &str) -> String {
    format!("{number} {}", if number == 1 { singular } else { plural })
}
