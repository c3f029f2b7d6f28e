//! Deletes the expired rows of one window in one transaction.

use aedile_plugin::Host;
use aedile_plugin::sql::{Dialect, Error, ErrorKind, Transaction};

use crate::counts::Deleted;
use crate::db::{Statement, write_in};
use crate::disposal::Disposal;
use crate::obstacle::Setback;
use crate::range::{Range, Subset, tuples};
use crate::row_security::Watch;
use crate::walk::Walker;

/// Ends a batch whose rows cost far more than the earlier ones. It is longer than the default lock
/// timeout, so that a lock is still reported as one.
const TIME_LIMIT: &str = "set_config('statement_timeout', '3s', true)";
/// That limit does not cover the commit, where deferred triggers and foreign keys would run.
const HAS_DEFERRED_WORK: &str =
    "EXISTS (SELECT FROM pg_trigger WHERE tgrelid = $1::text::regclass AND tginitdeferred)";
const SHORT_LOCK_WAIT: &str = "set_config('lock_timeout', '50ms', true)";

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
    pub(crate) disposal: Option<&'a Disposal>,
}

impl Batch<'_> {
    /// Deletes those of the rows that have expired.
    pub(crate) fn delete(
        &self,
        host: &mut impl Host,
        walker: &Walker<'_>,
        rows: Subset<'_>,
    ) -> Result<Deleted, Setback> {
        let Walker { db, statements } = walker;
        let deletes_by_key = statements.target.deletes_by_key;
        match (rows, self.disposal) {
            (Subset::Range(_), _) if deletes_by_key => {
                let keys =
                    tuples(&db.read(host, &statements.expired_keys(rows, &statements.guards))?);
                self.delete(host, walker, Subset::Listed(&keys))
            }
            (Subset::Listed([]), _) => Ok(Deleted::default()),
            (_, Some(disposal)) if db.dialect != Dialect::Postgres => {
                if let Some(archive) = &disposal.archive {
                    archive
                        .prepare(host, *db)
                        .map_err(|error| Setback::Fatal(error.into()))?;
                }
                self.in_transaction(host, walker, |transaction| {
                    disposal.execute_in_steps(transaction, walker, rows, self.table_rows)
                })
            }
            // A table on MySQL may be unable to roll back.
            (Subset::Listed(keys), _) if deletes_by_key => {
                self.admit(keys.len() as u64)?;
                let deleted = db.write(host, &statements.delete(rows, self.table_rows))?;
                Ok(deleted.into())
            }
            _ => self.execute(host, walker, statements.delete(rows, self.table_rows)),
        }
    }

    /// Deletes the expired rows of pages that have not been listed.
    pub(crate) fn delete_unlisted(
        &self,
        host: &mut impl Host,
        walker: &Walker<'_>,
        pages: &Range,
    ) -> Result<Deleted, Setback> {
        self.execute(host, walker, walker.statements.delete_unlisted(pages))
    }

    fn execute(
        &self,
        host: &mut impl Host,
        walker: &Walker<'_>,
        delete: Statement,
    ) -> Result<Deleted, Setback> {
        let db = walker.db;
        let has_checks = self.max_rows.is_some() || self.watch.is_some() || self.disposal.is_some();
        if !has_checks && self.settings(db.dialect).is_empty() {
            return Ok(db.write(host, &delete)?.into());
        }
        self.in_transaction(host, walker, |transaction| match self.disposal {
            Some(disposal) => disposal.execute_at_once(transaction, walker, delete),
            None => Ok(write_in(transaction, &delete)?.into()),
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

    /// Runs `delete` under the batch's settings, and commits if its checks pass.
    fn in_transaction<H: Host>(
        &self,
        host: &mut H,
        Walker { db, statements }: &Walker<'_>,
        delete: impl FnOnce(&mut Transaction<'_, H>) -> Result<Deleted, Setback>,
    ) -> Result<Deleted, Setback> {
        let settings = self.settings(db.dialect);
        db.handle.transaction(host, |transaction| {
            let mut has_deferred_work = false;
            if !settings.is_empty() {
                let query = format!("SELECT {HAS_DEFERRED_WORK}, {}", settings.join(", "));
                for row in transaction.query(&query, [&statements.target.table])? {
                    has_deferred_work = row.get_at(0)?;
                }
            }
            let result = delete(transaction).and_then(|deleted| {
                if has_deferred_work {
                    transaction.execute("SET CONSTRAINTS ALL IMMEDIATE", ())?;
                }
                Ok(deleted)
            });
            let deleted = match result {
                Err(Setback::Refused(error))
                    if error.kind == ErrorKind::Timeout && settings.contains(&TIME_LIMIT) =>
                {
                    return Err(Setback::TooSlow);
                }
                result => result?,
            };
            self.admit(deleted.rows)?;
            // The delete's locks now keep the policies as they were while it ran.
            if let Some(watch) = self.watch {
                watch.check(transaction.host()).map_err(Setback::Fatal)?;
            }
            Ok(deleted)
        })
    }

    fn admit(&self, rows: u64) -> Result<(), Setback> {
        match self.max_rows {
            Some(most) if rows > most => Err(Setback::TooLarge(rows)),
            _ => Ok(()),
        }
    }
}

/// Changes no row, but needs the same privileges and the same locks on tables as a batch.
pub(crate) fn rehearse(
    host: &mut impl Host,
    walker: &Walker<'_>,
    disposal: Option<&Disposal>,
) -> Result<(), Error> {
    match disposal {
        Some(disposal) => disposal.rehearse(host, walker),
        None => (walker.db.write(host, &walker.statements.delete_nothing())).map(drop),
    }
}
