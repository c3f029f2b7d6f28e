//! What a batch does besides deleting its rows: it deletes their children, and archives them.
//!
//! PostgreSQL does that in one statement. Elsewhere a transaction locks and judges the rows first,
//! and its later statements select them by key, because `where` may read the children.

use aedile_plugin::sql::{Dialect, Error, ErrorKind, Transaction};
use aedile_plugin::{Failure, Host};

use crate::archive::Archive;
use crate::catalog::{self, Name, Reference, Table};
use crate::children::{self, Child};
use crate::config::Config;
use crate::counts::{ChildRows, Deleted};
use crate::db::{Db, Statement, blame, write_in};
use crate::obstacle::{Obstacle, Setback};
use crate::range::{Subset, tuples};
use crate::references::{MAX_TABLES, Reach};
use crate::statements::{Parents, Statements};
use crate::target::Target;
use crate::walk::Walker;

/// Otherwise MySQL could store another value than the one that it is given.
const EXACT_VALUES: &str = "SET sql_mode = \
    CONCAT_WS(',', NULLIF(@@sql_mode, ''), 'STRICT_ALL_TABLES', 'NO_AUTO_VALUE_ON_ZERO')";

#[derive(Debug)]
pub(crate) struct Disposal {
    /// Parents come first.
    pub(crate) children: Vec<Child>,
    pub(crate) archive: Option<Archive>,
    pub(crate) reach: Reach,
}

impl Disposal {
    /// Checks the tables of a job that has `children` or `archive`.
    pub(crate) fn plan(
        host: &impl Host,
        db: Db<'_>,
        config: &Config,
        table: &Table,
        target: &Target,
    ) -> Result<Option<Self>, Failure> {
        let Some(key) = config.disposal_key() else {
            return Ok(None);
        };
        let root = &table.name;
        if db.dialect != Dialect::Postgres && target.key.is_none() && target.condition.is_some() {
            let problem = format!("`{key}`: with `where`, {root} needs a primary key");
            return Err(Failure::Reject(problem));
        }
        let find = |name: &String| catalog::find_beside(host, db, root, "children", name);
        let listed: Vec<_> = config.children.iter().map(find).collect::<Result<_, _>>()?;
        let is_listed = |key: &Reference| listed.contains(&key.child);
        let reach = Reach::explore_with(host, db, root, &is_listed, None)?;
        if !reach.is_complete {
            return Err(Failure::Reject(format!(
                "`{key}`: a delete from {root} reaches {MAX_TABLES} other tables or more, which is too \
                 many to check"
            )));
        }
        let archive = |name: &String| Archive::resolve(host, db, root, name, &reach);
        Ok(Some(Self {
            children: children::resolve(host, db, table, &listed, &reach)?,
            archive: config.archive.as_ref().map(archive).transpose()?,
            reach,
        }))
    }

    pub(crate) fn archive_name(&self) -> Option<&Name> {
        self.archive.as_ref().map(Archive::name)
    }

    /// Names the numbers of rows, which are in the order of the children.
    pub(crate) fn child_rows(&self, rows: impl IntoIterator<Item = u64>) -> ChildRows {
        let names = self.children.iter().map(|child| child.name.to_string());
        ChildRows(names.zip(rows).collect())
    }

    /// Runs the statements on the other tables for no row.
    pub(crate) fn rehearse(&self, host: &mut impl Host, walker: &Walker<'_>) -> Result<(), Error> {
        let (Walker { db, statements }, children) = (walker, &self.children[..]);
        let at_once = |children, archive| {
            statements.dispose_at_once(statements.delete_nothing(), children, archive)
        };
        let mut trials = Vec::new();
        if db.dialect != Dialect::Postgres {
            let delete = |position| statements.delete_children(children, position, Parents::None);
            trials.extend((0..children.len()).map(|position| ("children", delete(position))));
        } else if !children.is_empty() {
            trials.push(("children", at_once(children, None)));
        }
        trials.extend(self.archive.iter().map(|archive| match db.dialect {
            Dialect::Postgres => ("archive", at_once(&[], Some(archive))),
            _ => ("archive", statements.copy(archive, Parents::None)),
        }));
        for (key, trial) in trials {
            db.write(host, &trial).map_err(|error| blame(key, error))?;
        }
        Ok(())
    }

    /// Disposes of the rows that a `DELETE` on PostgreSQL selects.
    pub(crate) fn execute_at_once(
        &self,
        transaction: &mut Transaction<'_, impl Host>,
        statements: &Statements<'_>,
        delete: Statement,
    ) -> Result<Deleted, Setback> {
        let statement = statements.dispose_at_once(delete, &self.children, self.archive.as_ref());
        let result = transaction.execute_returning(&statement.text, &statement.parameters)?;
        let count = |column| result.first().map_or(Ok(0), |row| row.get_at(column));
        let rows = count(0)?;
        check_copies(count(1)?, rows)?;
        let children = (0..self.children.len()).map(|position| count(2 + position));
        let children = self.child_rows(children.collect::<Result<Vec<_>, _>>()?);
        Ok(Deleted { rows, children })
    }

    /// Disposes of those of the rows that have expired, on MySQL or SQLite.
    pub(crate) fn execute_in_steps(
        &self,
        transaction: &mut Transaction<'_, impl Host>,
        statements: &Statements<'_>,
        candidates: Subset<'_>,
        table_rows: u64,
    ) -> Result<Deleted, Setback> {
        let (old, is_time_decisive) = (
            Parents::Old(candidates),
            statements.target.condition.is_none(),
        );
        // Without `where`, the copy can do the locking, which saves a sixth of a batch's cost.
        let (early_archive, late_archive) = match &self.archive {
            archive if is_time_decisive => (archive.as_ref(), None),
            archive => (None, archive.as_ref()),
        };
        let locked = match early_archive {
            Some(archive) => copy(transaction, statements, archive, old)?,
            None => lock(transaction, statements, statements.count_parents(old))?,
        };
        let judged;
        let (parents, rows) = match candidates {
            Subset::Range(_) => (old, locked),
            Subset::Listed(keys) if is_time_decisive && keys.len() as u64 == locked => {
                (Parents::Keys(keys), locked)
            }
            // `where` is tested after the wait for the locks, so it sees what their holders did.
            Subset::Listed(_) => {
                let query = statements.locking(statements.expired_keys(candidates, &[]));
                judged = tuples(&transaction.query(&query.text, &query.parameters)?);
                (Parents::Keys(&judged), judged.len() as u64)
            }
        };
        if early_archive.is_some() {
            check_copies(locked, rows)?;
        }
        if rows == 0 {
            return Ok(Deleted::default());
        }
        if let Some(archive) = late_archive {
            check_copies(copy(transaction, statements, archive, parents)?, rows)?;
        }
        let children = self.delete_children(transaction, statements, parents)?;
        if write_in(transaction, &statements.delete_parents(parents, table_rows))? != rows {
            let error = Error::new(ErrorKind::Constraint, "a trigger has kept a row");
            return Err(Setback::Obstructed(Obstacle::Protection, error));
        }
        Ok(Deleted { rows, children })
    }

    /// Locks from the top, so that no row moves to a live parent meanwhile, and deletes from the
    /// bottom.
    fn delete_children(
        &self,
        transaction: &mut Transaction<'_, impl Host>,
        statements: &Statements<'_>,
        parents: Parents<'_>,
    ) -> Result<ChildRows, Error> {
        let children = &self.children[..];
        let has_children =
            |&position: &usize| children.iter().any(|child| child.parent == Some(position));
        if statements.target.dialect == Dialect::Mysql {
            for position in (0..children.len()).filter(has_children) {
                let count = statements.count_children(children, position, parents);
                lock(transaction, statements, count)?;
            }
        }
        let mut rows = vec![0; children.len()];
        for (position, rows) in rows.iter_mut().enumerate().rev() {
            *rows = write_in(
                transaction,
                &statements.delete_children(children, position, parents),
            )?;
        }
        Ok(self.child_rows(rows))
    }
}

/// Locks the rows that a query counts, and returns their number.
fn lock(
    transaction: &mut Transaction<'_, impl Host>,
    statements: &Statements<'_>,
    count: Statement,
) -> Result<u64, Error> {
    let query = statements.locking(count);
    let rows = transaction.query(&query.text, &query.parameters)?;
    rows.first().map_or(Ok(0), |row| row.get_at(0))
}

/// Locks the rows and copies them, and returns the number of copies.
fn copy(
    transaction: &mut Transaction<'_, impl Host>,
    statements: &Statements<'_>,
    archive: &Archive,
    parents: Parents<'_>,
) -> Result<u64, Error> {
    if statements.target.dialect == Dialect::Mysql {
        transaction.execute(EXACT_VALUES, ())?;
    }
    write_in(transaction, &statements.copy(archive, parents))
}

fn check_copies(copies: u64, rows: u64) -> Result<(), Setback> {
    if copies == rows {
        return Ok(());
    }
    let message = "the archive has not taken a row, which a trigger can cause";
    let error = Error::new(ErrorKind::Constraint, message);
    Err(Setback::Obstructed(Obstacle::Fault, error))
}
