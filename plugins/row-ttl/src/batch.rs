//! Deletes the expired rows of one window in one transaction.

use aedile_plugin::sql::{Dialect, Error, ErrorKind, Transaction};
use aedile_plugin::{Failure, Host};

use crate::db::Statement;
use crate::range::{Range, Subset};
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
    /// The most rows that it may delete.
    pub(crate) max_rows: Option<u64>,
    /// Whether it is cancelled if it is slow, so that a smaller batch takes its place.
    pub(crate) has_time_limit: bool,
    /// Whether it gives up on a locked row quickly.
    pub(crate) is_impatient: bool,
    /// The table's size as MySQL's planner has just seen it, or 0.
    pub(crate) table_rows: u64,
    pub(crate) watch: Option<&'a Watch<'a>>,
}

impl Batch<'_> {
    /// Deletes those of the rows that have expired, and returns their number.
    pub(crate) fn delete(
        &self,
        host: &mut impl Host,
        walker: &Walker<'_>,
        rows: Subset<'_>,
    ) -> Result<u64, Setback> {
        let Walker { db, statements } = walker;
        match rows {
            Subset::Range(window) if statements.deletes_by_key() => {
                let keys = db.read(host, &statements.expired_keys(window))?;
                let keys: Vec<_> = keys.iter().map(|row| row.values().to_vec()).collect();
                self.delete(host, walker, Subset::Listed(&keys))
            }
            Subset::Listed([]) => Ok(0),
            // A table on MySQL may be unable to roll back.
            Subset::Listed(keys) if statements.deletes_by_key() => {
                self.admit(keys.len() as u64)?;
                Ok(db.write(host, &statements.delete(rows, self.table_rows))?)
            }
            _ => self.execute(host, walker, &statements.delete(rows, self.table_rows)),
        }
    }

    /// Deletes the expired rows of pages that have not been listed, and returns their number.
    pub(crate) fn delete_unlisted(
        &self,
        host: &mut impl Host,
        walker: &Walker<'_>,
        pages: &Range,
    ) -> Result<u64, Setback> {
        self.execute(host, walker, &walker.statements.delete_unlisted(pages))
    }

    fn execute(
        &self,
        host: &mut impl Host,
        Walker { db, statements }: &Walker<'_>,
        statement: &Statement,
    ) -> Result<u64, Setback> {
        let settings = self.settings(db.dialect);
        if settings.is_empty() && self.max_rows.is_none() && self.watch.is_none() {
            return Ok(db.write(host, statement)?);
        }
        (db.handle).transaction(host, |transaction| {
            self.delete_in(transaction, &statements.target.table, &settings, statement)
        })
    }

    /// A pooler allows no setting for the session.
    fn settings(&self, dialect: Dialect) -> Vec<&'static str> {
        let wanted = [
            self.has_time_limit.then_some(TIME_LIMIT),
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
