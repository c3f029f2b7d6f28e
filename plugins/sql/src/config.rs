//! The job's configuration.

use std::num::NonZeroU64;
use std::slice;

use serde::Deserialize;

use crate::{autocommit, remedy};

const DEFAULT_MAX_BATCHES: u64 = 100_000;

/// The configuration of an instance.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Config {
    pub(crate) database: String,
    statements: Statements,
    #[serde(default)]
    pub(crate) mode: Mode,
    max_batches: Option<NonZeroU64>,
}

#[derive(Debug, Deserialize)]
#[serde(
    untagged,
    expecting = "`statements` must be a string, or a list of strings and of tables such as \
                 { sql = \"…\", with = [\"scheduled-time\", \"run-id\"] }"
)]
enum Statements {
    Several(Vec<Statement>),
    One(Statement),
}

/// An entry of `statements`.
#[derive(Debug, Deserialize)]
#[serde(untagged, deny_unknown_fields)]
pub(crate) enum Statement {
    Plain(String),
    Bound {
        sql: String,
        #[serde(default)]
        with: Vec<Parameter>,
    },
}

impl Statement {
    pub(crate) fn text(&self) -> &str {
        match self {
            Self::Plain(sql) | Self::Bound { sql, .. } => sql,
        }
    }

    pub(crate) fn parameters(&self) -> &[Parameter] {
        match self {
            Self::Plain(_) => &[],
            Self::Bound { with, .. } => with,
        }
    }
}

/// A value that a statement can take from its run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Parameter {
    ScheduledTime,
    RunId,
}

/// How the statements are committed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Mode {
    /// Together, and once for each run.
    #[default]
    Transaction,
    /// Together, again and again until they change no row.
    Repeat,
    /// One by one, outside a transaction.
    Autocommit,
}

impl Config {
    pub(crate) fn statements(&self) -> &[Statement] {
        match &self.statements {
            Statements::One(statement) => slice::from_ref(statement),
            Statements::Several(statements) => statements,
        }
    }

    pub(crate) fn max_batches(&self) -> u64 {
        self.max_batches.map_or(DEFAULT_MAX_BATCHES, u64::from)
    }

    pub(crate) fn check(&self) -> Result<(), String> {
        let statements = self.statements();
        if self.database.is_empty() {
            return Err("`database` is empty".to_owned());
        }
        if statements.is_empty() {
            return Err("`statements` is empty".to_owned());
        }
        let texts = || statements.iter().map(Statement::text);
        if let Some(index) = texts().position(|text| text.trim().is_empty()) {
            return Err(format!("`statements`: statement {} is empty", index + 1));
        }
        let misplaced = texts().position(autocommit::is_required);
        if let Some(index) = misplaced.filter(|_| self.mode != Mode::Autocommit) {
            return Err(format!(
                "statement {}: it cannot run in a transaction; {}",
                index + 1,
                remedy::AUTOCOMMIT
            ));
        }
        if self.max_batches.is_some() && self.mode != Mode::Repeat {
            return Err("`max-batches` needs mode = \"repeat\"".to_owned());
        }
        Ok(())
    }
}
