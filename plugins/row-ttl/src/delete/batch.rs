//! Deletes the expired rows of one window in one transaction.

use aedile_plugin::sql::{Dialect, Error, Transaction};
use aedile_plugin::{Failure, Host};

use crate::Setup;
use crate::count::counts::Deleted;
use crate::db::{Statement, write_in};
use crate::delete::obstacle::Setback;
use crate::delete::recheck;
use crate::delete::recheck::{Identities, Recheck};
use crate::delete::trigger_watch::TriggerWatch;
use crate::dispose::disposal::Disposal;
use crate::protect::guards::Guards;
use crate::read::range::{Range, Subset, tuples};
use crate::read::statements::{Parents, Statements};
use crate::read::walk::Walker;
use crate::rules::row_security::Watch;

/// A time limit does not cover the commit, where deferred triggers and foreign keys would run.
const HAS_DEFERRED_WORK: &str =
    "EXISTS (SELECT FROM pg_trigger WHERE tgrelid = $1::text::regclass AND tginitdeferred)";
const SHORT_LOCK_WAIT: &str = "set_config('lock_timeout', '50ms', true)";

/// At a higher level, a batch's checks and its triggers would miss what is committed while it waits.
const READ_COMMITTED: &str = "SET TRANSACTION ISOLATION LEVEL READ COMMITTED";
const HAS_HIGHER_LEVEL: &str = "SELECT current_setting('default_transaction_isolation') IN ('repeatable read', 'serializable')";

/// What a tick's batches must do to see what others commit meanwhile. Most need nothing.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Safeguards<'a> {
    lowers_isolation: bool,
    recheck: Option<Recheck<'a>>,
}

impl<'a> Safeguards<'a> {
    pub(crate) fn choose(
        host: &mut impl Host,
        walker: &Walker<'_>,
        setup: Setup<'a>,
        guards: &Guards,
    ) -> Result<Self, Failure> {
        let db = walker.db;
        Ok(Self {
            lowers_isolation: db.dialect == Dialect::Postgres
                && db.value(host, HAS_HIGHER_LEVEL, ())? == Some(true),
            recheck: Recheck::open(host, walker, setup, guards)?,
        })
    }

    /// The most rows in a batch that they allow.
    pub(crate) fn max_rows(self) -> Option<u64> {
        self.wants_hashes().then_some(recheck::MAX_ROWS)
    }

    fn wants_hashes(self) -> bool {
        self.recheck.is_some_and(|recheck| recheck.wants_hashes)
    }
}

#[derive(Debug)]
pub(crate) struct Batch<'a> {
    /// The most rows that it may delete.
    pub(crate) max_rows: Option<u64>,
    /// Whether its statements on PostgreSQL are cancelled at their time limit.
    pub(crate) has_time_limit: bool,
    /// Whether it deletes from further tables, whose triggers can be deferred too.
    pub(crate) has_cascades: bool,
    /// Whether it gives up on a locked row quickly.
    pub(crate) is_impatient: bool,
    /// The table's size as MySQL's planner has just seen it, or 0.
    pub(crate) table_rows: u64,
    pub(crate) watch: Option<&'a Watch<'a>>,
    pub(crate) disposal: Option<&'a Disposal>,
    pub(crate) safeguards: Safeguards<'a>,
    pub(crate) trigger_watch: Option<TriggerWatch>,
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
                self.in_transaction(host, walker, rows, |transaction| {
                    disposal.execute_in_steps(transaction, walker, rows, self.table_rows)
                })
            }
            _ if db.dialect == Dialect::Mysql && self.safeguards.recheck.is_some() => self
                .in_transaction(host, walker, rows, |transaction| {
                    Ok(self.lock_and_delete(transaction, walker, rows)?)
                }),
            // A table on MySQL may be unable to roll back.
            (Subset::Listed(keys), _) if deletes_by_key => {
                self.admit(keys.len() as u64)?;
                let deleted = db.write(host, &statements.delete(rows, self.table_rows))?;
                Ok(deleted.into())
            }
            _ => self.execute(host, walker, rows, statements.delete(rows, self.table_rows)),
        }
    }

    /// Deletes the expired rows of pages that have not been listed.
    pub(crate) fn delete_unlisted(
        &self,
        host: &mut impl Host,
        walker: &Walker<'_>,
        pages: &Range,
    ) -> Result<Deleted, Setback> {
        let delete = walker.statements.delete_unlisted(pages);
        self.execute(host, walker, Subset::Range(pages), delete)
    }

    /// Runs the `DELETE` of a window's rows.
    fn execute(
        &self,
        host: &mut impl Host,
        walker: &Walker<'_>,
        rows: Subset<'_>,
        delete: Statement,
    ) -> Result<Deleted, Setback> {
        let (db, safeguards) = (walker.db, self.safeguards);
        let has_checks = self.max_rows.is_some()
            || self.watch.is_some()
            || self.disposal.is_some()
            || self.trigger_watch.is_some()
            || safeguards.lowers_isolation
            || safeguards.recheck.is_some();
        if !has_checks && self.settings(&walker.statements).is_empty() {
            return Ok(db.write(host, &delete)?.into());
        }
        let hash = safeguards.wants_hashes().then(|| walker.statements.hash());
        self.in_transaction(host, walker, rows, |transaction| {
            match (self.disposal, hash) {
                (Some(disposal), hash) => {
                    disposal.execute_at_once(transaction, walker, delete, hash)
                }
                (None, Some(hash)) => Ok(delete_with_hashes(transaction, delete, &hash)?),
                (None, None) => Ok(write_in(transaction, &delete)?.into()),
            }
        })
    }

    /// On MySQL, a `DELETE` would lock what its subqueries read, and could not read its own table.
    fn lock_and_delete(
        &self,
        transaction: &mut Transaction<'_, impl Host>,
        Walker { db, statements }: &Walker<'_>,
        rows: Subset<'_>,
    ) -> Result<Deleted, Error> {
        if let Subset::Range(_) = rows {
            // Without a key, only the order of the two statements lets `where` see all commits.
            let lock = statements.locking(statements.count_parents(Parents::Old(rows)));
            db.count(transaction.host(), &lock)?;
            return Ok(write_in(transaction, &statements.delete(rows, self.table_rows))?.into());
        }
        let keys = tuples(&db.read(transaction.host(), &statements.judge(rows))?);
        if keys.is_empty() {
            return Ok(Deleted::default());
        }
        let delete = statements.delete_parents(Parents::Keys(&keys), self.table_rows);
        write_in(transaction, &delete)?;
        // The server's count leaves out those that a cascade from another has reached first.
        let mut deleted = Deleted::from(keys.len() as u64);
        deleted.identities = Identities::Keys(keys);
        Ok(deleted)
    }

    /// A pooler allows no setting for the session.
    fn settings(&self, statements: &Statements<'_>) -> Vec<String> {
        let dialect = statements.target.dialect;
        let timeout = |ms| format!("set_config('statement_timeout', '{ms}', true)");
        let wanted = [
            (statements.time_limit_ms.filter(|_| self.has_time_limit)).map(timeout),
            self.is_impatient.then(|| SHORT_LOCK_WAIT.to_owned()),
        ];
        let settings = wanted.into_iter().flatten();
        settings.filter(|_| dialect == Dialect::Postgres).collect()
    }

    /// Runs `delete` under the batch's settings, and commits if its checks pass.
    fn in_transaction<H: Host>(
        &self,
        host: &mut H,
        Walker { db, statements }: &Walker<'_>,
        rows: Subset<'_>,
        delete: impl FnOnce(&mut Transaction<'_, H>) -> Result<Deleted, Setback>,
    ) -> Result<Deleted, Setback> {
        let settings = self.settings(statements);
        db.handle.transaction(host, |transaction| {
            if self.safeguards.lowers_isolation {
                transaction.execute(READ_COMMITTED, ())?;
            }
            let mut has_deferred_work = false;
            if !settings.is_empty() {
                let query = format!("SELECT {HAS_DEFERRED_WORK}, {}", settings.join(", "));
                for row in transaction.query(&query, [&statements.target.table])? {
                    has_deferred_work = self.has_cascades || row.get_at(0)?;
                }
            }
            let earlier = match &self.trigger_watch {
                Some(watch) => watch.read(transaction.host(), *db)?,
                None => 0,
            };
            let deleted = delete(transaction)?;
            if has_deferred_work || self.trigger_watch.is_some() {
                transaction.execute("SET CONSTRAINTS ALL IMMEDIATE", ())?;
            }
            self.admit(deleted.rows)?;
            if let Some(watch) = &self.trigger_watch {
                watch.check(transaction.host(), *db, earlier, deleted.rows)?;
            }
            // The delete's locks now keep the policies as they were while it ran.
            if let Some(watch) = self.watch {
                watch.check(transaction.host()).map_err(Setback::Fatal)?;
            }
            if let Some(recheck) = self.safeguards.recheck {
                let deleted = (deleted.rows, &deleted.identities);
                recheck.confirm(transaction.host(), statements, rows, deleted)?;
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

fn delete_with_hashes(
    transaction: &mut Transaction<'_, impl Host>,
    delete: Statement,
    hash: &str,
) -> Result<Deleted, Error> {
    let Statement { text, parameters } = delete.map(|text| format!("{text} RETURNING {hash}"));
    let mut hashes = Vec::new();
    for row in transaction.execute_returning(&text, &parameters)? {
        hashes.push(row.get_at::<i64>(0)?.to_string());
    }
    let mut deleted = Deleted::from(hashes.len() as u64);
    deleted.identities = Identities::Hashes(format!("{{{}}}", hashes.join(",")));
    Ok(deleted)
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
