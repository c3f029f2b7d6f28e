//! Decides whether a failed delete was prevented on purpose.

use aedile_plugin::Failure;
use aedile_plugin::sql::{Dialect, Error, ErrorKind};

use crate::table::catalog::Action;
use crate::table::references::Reach;

/// Why a batch has not committed, or is not known to have.
#[derive(Debug)]
pub(crate) enum Setback {
    Refused(Error),
    /// The database has left out some of its rows without an error.
    Obstructed(Obstacle, Error),
    /// By the time that it had its locks, another transaction had given a row a reason to stay.
    Outdated,
    /// It would have deleted this many rows, which is more than it may.
    TooLarge(u64),
    /// The run cannot go on.
    Fatal(Failure),
}

impl From<Error> for Setback {
    fn from(error: Error) -> Self {
        Self::Refused(error)
    }
}

/// Why the database would not delete a window.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Obstacle {
    /// A foreign key, or a trigger that raises an error on purpose.
    Protection,
    Lock,
    /// The delete has exceeded a time limit.
    Slowness,
    /// Any other permanent error.
    Fault,
}

impl Obstacle {
    /// `None` if the error cannot be about particular rows.
    pub(crate) fn of(error: &Error, dialect: Dialect, reach: &Reach) -> Option<Self> {
        match error.kind {
            // SQLite locks the whole file.
            ErrorKind::Conflict if dialect != Dialect::Sqlite => Some(Self::Lock),
            ErrorKind::Timeout => Some(Self::Slowness),
            ErrorKind::Constraint | ErrorKind::Statement | ErrorKind::Denied => {
                let is_intended = match dialect {
                    Dialect::Postgres => is_intended_on_postgres(error, reach),
                    Dialect::Mysql => is_intended_on_mysql(error),
                    _ => is_intended_on_sqlite(error, reach),
                };
                Some(if is_intended {
                    Self::Protection
                } else {
                    Self::Fault
                })
            }
            _ => None,
        }
    }
}

/// Nothing in an error says that `RAISE` caused it. Where the server's English is the evidence,
/// another language counts as intent.
fn is_intended_on_postgres(error: &Error, reach: &Reach) -> bool {
    let says = |words: &str| error.message.contains(words);
    match error.sqlstate.as_deref().unwrap_or_default() {
        // `RAISE` by default, by MySQL's convention, or for a constraint in general.
        "P0001" | "45000" | "23000" | "23001" => true,
        // A trigger's own write can violate a foreign key too.
        "23503" => !says("insert or update on table"),
        "23514" if !says(" violates ") && !says("no partition") => true,
        sqlstate => (reach.triggers.iter()).any(|source| raises(source, sqlstate)),
    }
}

/// Whether PL/pgSQL in lower case has a `RAISE` with this SQLSTATE or its name.
fn raises(source: &str, sqlstate: &str) -> bool {
    const NAMES: [(&str, &str); 12] = [
        ("09000", "triggered_action_exception"),
        ("0A000", "feature_not_supported"),
        ("22000", "data_exception"),
        ("22023", "invalid_parameter_value"),
        ("23505", "unique_violation"),
        ("23514", "check_violation"),
        ("27000", "triggered_data_change_violation"),
        ("2BP01", "dependent_objects_still_exist"),
        ("2F003", "prohibited_sql_statement_attempted"),
        ("42501", "insufficient_privilege"),
        ("55000", "object_not_in_prerequisite_state"),
        ("P0000", "plpgsql_error"),
    ];
    let code = format!("'{}'", sqlstate.to_lowercase());
    let name = NAMES.iter().find(|(known, _)| *known == sqlstate);
    source.split("raise").skip(1).any(|rest| {
        let statement = statement_at(rest);
        statement.contains(&code) || name.is_some_and(|(_, name)| statement.contains(name))
    })
}

/// The text up to the first semicolon outside a string.
fn statement_at(text: &str) -> &str {
    let mut is_quoted = false;
    let end = text.find(|character| {
        is_quoted ^= character == '\'';
        character == ';' && !is_quoted
    });
    &text[..end.unwrap_or(text.len())]
}

fn is_intended_on_mysql(error: &Error) -> bool {
    const SIGNAL: u32 = 1644;
    /// A missing value, a duplicate, a missing parent, or a `CHECK`. Any other error about a
    /// constraint is a foreign key's refusal, or a `SIGNAL` with a number of its own.
    const FAILED_WRITES: [u32; 10] = [1048, 1364, 1022, 1062, 1169, 1586, 1216, 1452, 3819, 4025];
    let code = error.code.unwrap_or_default();
    code == SIGNAL
        || error.sqlstate.as_deref() == Some("45000")
        || (error.kind == ErrorKind::Constraint && !FAILED_WRITES.contains(&code))
}

fn is_intended_on_sqlite(error: &Error, reach: &Reach) -> bool {
    const FOREIGN_KEY: u32 = 787;
    /// `RAISE`, or `ON DELETE RESTRICT`.
    const TRIGGER: u32 = 1811;
    match error.code {
        Some(TRIGGER) => true,
        // Without a key that restricts, a trigger's own write has violated one.
        Some(FOREIGN_KEY) => reach
            .keys()
            .any(|key| matches!(key.action, Action::Restrict | Action::Listed)),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_raise_with_the_same_code_shows_intent() {
        let source = "raise 'held; ask legal' using errcode = 'lh001'; \
            raise insufficient_privilege; \
            exception when unique_violation then null; perform '22012';";
        let raised = ["LH001", "42501", "23505", "22012"].map(|code| raises(source, code));
        assert_eq!(raised, [true, true, false, false]);
    }
}
