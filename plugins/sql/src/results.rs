//! Decides what the statements' results prove.

use aedile_plugin::RunTotals;
use aedile_plugin::sql::{Error, ErrorKind, Rows};

use crate::config::Config;
use crate::keywords::first_keyword;

/// What the databases' counts say about the rows that statements have changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Count {
    /// The statements change no rows.
    Irrelevant,
    Exact,
    /// A routine or a query may have changed further rows.
    LowerBound,
}

impl Count {
    pub(crate) fn of(config: &Config) -> Self {
        let statements = config.statements().iter();
        let counts = statements.map(|statement| match &*first_keyword(statement.text()) {
            "INSERT" | "UPDATE" | "DELETE" | "MERGE" | "REPLACE" => Self::Exact,
            "SET" | "RESET" | "LOCK" | "USE" | "ANALYZE" | "VACUUM" | "REINDEX" | "OPTIMIZE"
            | "PRAGMA" => Self::Irrelevant,
            _ => Self::LowerBound,
        });
        counts.max().unwrap_or(Self::Irrelevant)
    }

    /// The same for a whole run, part of whose count may be lost.
    pub(crate) fn given(self, totals: RunTotals) -> Self {
        if totals.at_least {
            Self::LowerBound
        } else {
            self
        }
    }

    /// The changed rows in words, unless nothing is known about them.
    pub(crate) fn describe(self, changed: u64) -> Option<String> {
        let rows = crate::count(changed, "row", "rows");
        match self {
            Self::Exact => Some(rows),
            _ => (changed > 0).then(|| format!("at least {rows}")),
        }
    }
}

/// The rows that a statement has changed. MySQL also counts those that a query selects into a
/// variable or a new table.
pub(crate) fn changed(statement: &str, rows: &Rows) -> u64 {
    match &*first_keyword(statement) {
        "SELECT" | "CREATE" => 0,
        _ => rows.changed(),
    }
}

/// Fails for a SQLite pragma that reports its failure as rows. Those can quote values.
pub(crate) fn check_pragma(statement: &str, rows: &Rows) -> Result<(), Error> {
    let Some(first) = rows
        .first()
        .filter(|_| first_keyword(statement) == "PRAGMA")
    else {
        return Ok(());
    };
    let names: Vec<_> = rows.columns().iter().map(|column| &*column.name).collect();
    let finding = match names[..] {
        ["busy", "log", "checkpointed"] if first.get_at::<i64>(0)? != 0 => {
            let message = "another connection has blocked the checkpoint";
            return Err(Error::new(ErrorKind::Conflict, message));
        }
        ["integrity_check" | "quick_check"] if first.get_at::<String>(0)? != "ok" => "damage",
        ["table", "rowid", "parent", "fkid"] => "rows that violate a foreign key",
        _ => return Ok(()),
    };
    let message = format!("the check has found {finding}; run it in sqlite3 for the details");
    Err(Error::new(ErrorKind::Constraint, message))
}
