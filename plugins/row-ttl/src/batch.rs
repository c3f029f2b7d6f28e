//! Deletes the expired rows of one window in one transaction.

use aedile_plugin::sql::{Dialect, Error, ErrorKind, Transaction};
use aedile_plugin::{Failure, Host};

use crate::db::Statement;
use crate::range::Range;
use crate::row_security::Watch;
use crate::walk::Walker;

/// Ends a batch whose rows cost far more than the earlier ones. It is longer than the default lock
/// timeout, so that a lock is still reported as one.
const TIME_LIMIT: &str = "set_config('statement_timeout', '3s', true)";
/// That limit does not cover the commit, where deferred triggers and foreign keys would run.
const HAS_DEFERRED_WORK: &str =
    "EXISTS (SELECT FROM pg_trigger WHERE tgrelid = $1::text::regclass AND tginitdeferred)";
const SHORT_LOCK_WAIT: &str = "set_config('lock_timeout', '50ms', true)";

/// Why a batch has not committed, or is not known to have.
#[derive(Debug)]
pub(crate) enum Setback {
    Refused(Error),
    /// It has exceeded its own time limit.
    TooSlow,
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

#[derive(Debug)]
pub(crate) struct Batch<'a> {
    pub(crate) window: &'a Range,
    /// The most rows that it may delete.
    pub(crate) max_rows: Option<u64>,
    /// Whether a smaller batch could take its place.
    pub(crate) is_divisible: bool,
    /// Whether it gives up on a locked row quickly.
    pub(crate) is_impatient: bool,
    pub(crate) watch: Option<&'a Watch<'a>>,
}

impl Batch<'_> {
    /// Returns the number of deleted rows.
    pub(crate) fn delete(&self, host: &mut impl Host, walker: &Walker<'_>) -> Result<u64, Setback> {
        let Walker { db, statements } = walker;
        if let Some(key) = statements.listed_key() {
            let keys = db.read(host, &statements.expired_keys(key, self.window))?;
            if self.admit(keys.len() as u64)? == 0 {
                return Ok(0);
            }
            return Ok(db.write(host, &statements.delete_keys(key, &keys))?);
        }
        let statement = statements.delete_window(self.window);
        let settings = self.settings(db.dialect);
        if settings.is_empty() && self.max_rows.is_none() && self.watch.is_none() {
            return Ok(db.write(host, &statement)?);
        }
        (db.handle).transaction(host, |transaction| {
            self.delete_in(transaction, &statements.target.table, &settings, &statement)
        })
    }

    /// A pooler allows no setting for the session.
    fn settings(&self, dialect: Dialect) -> Vec<&'static str> {
        let wanted = [
            self.is_divisible.then_some(TIME_LIMIT),
            self.is_impatient.then_some(SHORT_LOCK_WAIT),
        ];
        let settings = wanted.into_iter().flatten();
        settings.filter(|_| dialect == Dialect::Postgres).collect()
    }

    fn delete_in(
        &self,
        transaction: &mut Transaction<'_, impl Host>,
        table: &str,
        settings: &[&str],
        statement: &Statement,
    ) -> Result<u64, Setback> {
        let mut has_deferred_work = false;
        if !settings.is_empty() {
            let query = format!("SELECT {HAS_DEFERRED_WORK}, {}", settings.join(", "));
            for row in transaction.query(&query, [table])? {
                has_deferred_work = row.get_at(0)?;
            }
        }
        let mut result = transaction.execute(&statement.text, &statement.parameters);
        if has_deferred_work && let Ok(deleted) = result {
            let checked = transaction.execute("SET CONSTRAINTS ALL IMMEDIATE", ());
            result = checked.map(|_| deleted);
        }
        let deleted = match result {
            Err(error) if error.kind == ErrorKind::Timeout && settings.contains(&TIME_LIMIT) => {
                return Err(Setback::TooSlow);
            }
            result => self.admit(result?)?,
        };
        // The delete's locks now keep the policies as they were while it ran.
        if let Some(watch) = self.watch {
            watch.check(transaction.host()).map_err(Setback::Fatal)?;
        }
        Ok(deleted)
    }

    fn admit(&self, rows: u64) -> Result<u64, Setback> {
        match self.max_rows {
            Some(most) if rows > most => Err(Setback::TooLarge(rows)),
            _ => Ok(rows),
        }
    }
}
