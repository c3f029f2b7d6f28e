//! What a batch does besides deleting its rows: it deletes their children, and archives them.
//!
//! PostgreSQL does that in one statement, and the others in several `steps`.

mod steps;

use std::time::Duration;

use aedile_plugin::sql::{Dialect, Error, ErrorKind, Transaction};
use aedile_plugin::{Failure, Host};

use crate::archive::Archive;
use crate::catalog::{self, Name, Reference, Table};
use crate::children::{self, Child};
use crate::config::Config;
use crate::counts::{ChildRows, Deleted};
use crate::db::{Db, Statement, blame};
use crate::obstacle::{Obstacle, Setback};
use crate::references::{MAX_TABLES, Reach};
use crate::statements::Parents;
use crate::target::Target;
use crate::walk::Walker;

#[derive(Debug)]
pub(crate) struct Disposal {
    /// Parents come first.
    pub(crate) children: Vec<Child>,
    pub(crate) archive: Option<Archive>,
    pub(crate) reach: Reach,
    /// Each child's foreign keys, as they were when it was judged.
    own_keys: Vec<(Name, Option<String>)>,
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
        let keys_of = |table: &Name| Ok((table.clone(), catalog::own_keys(host, db, table)?));
        let mut own_keys = listed
            .iter()
            .map(keys_of)
            .collect::<Result<Vec<_>, Error>>()?;
        let is_listed = |key: &Reference| listed.contains(&key.child);
        let reach = Reach::explore_with(host, db, root, &is_listed, None)?;
        if !reach.is_complete {
            return Err(Failure::Reject(format!(
                "`{key}`: a delete from {root} reaches {MAX_TABLES} other tables or more, which is \
                 too many to check"
            )));
        }
        let children = children::resolve(host, db, table, &listed, &reach)?;
        for cascade in children
            .iter()
            .filter(|child| !listed.contains(&child.name))
        {
            own_keys.push(keys_of(&cascade.name)?);
        }
        let archive = |name: &String| Archive::resolve(host, db, root, name, &reach);
        Ok(Some(Self {
            children,
            archive: config.archive.as_ref().map(archive).transpose()?,
            reach,
            own_keys,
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
        Walker { db, statements }: &Walker<'_>,
        delete: Statement,
    ) -> Result<Deleted, Setback> {
        let statement = statements.dispose_at_once(delete, &self.children, self.archive.as_ref());
        let count_deletes = |archive: &Archive| archive.count_deletes(transaction.host(), *db);
        let earlier_deletes = self.archive.as_ref().map_or(Ok(0), count_deletes)?;
        let result = transaction.execute_returning(&statement.text, &statement.parameters)?;
        self.check_keys(transaction.host(), *db)?;
        let count = |column| result.first().map_or(Ok(0), |row| row.get_at(column));
        let rows = count(0)?;
        if let Some(archive) = &self.archive {
            check_columns(transaction.host(), *db, archive)?;
            // Deferred triggers must have run before the deletes are counted.
            transaction.execute("SET CONSTRAINTS ALL IMMEDIATE", ())?;
            let deletes = archive.count_deletes(transaction.host(), *db)?;
            archive
                .check_deletes(deletes.saturating_sub(earlier_deletes), rows)
                .map_err(Setback::Fatal)?;
        }
        check_copies(count(1)?, rows)?;
        let children = (0..self.children.len()).map(|position| count(2 + position));
        let children = self.child_rows(children.collect::<Result<Vec<_>, _>>()?);
        Ok(Deleted { rows, children })
    }

    /// Fails if a migration has changed a child's foreign keys. The batch must have used each child,
    /// so that its locks keep them as they were.
    fn check_keys(&self, host: &impl Host, db: Db<'_>) -> Result<(), Setback> {
        for (table, keys) in &self.own_keys {
            if catalog::own_keys(host, db, table)? != *keys {
                return Err(altered("children", table));
            }
        }
        Ok(())
    }
}

/// The same for the columns of the archive and of the job's table.
fn check_columns(host: &impl Host, db: Db<'_>, archive: &Archive) -> Result<(), Setback> {
    let table = archive.altered(host, db)?;
    table.map_or(Ok(()), |table| Err(altered("archive", table)))
}

/// The next tick judges the table again.
fn altered(key: &str, table: &Name) -> Setback {
    let reason = format!("`{key}`: {table} was altered during the run");
    Setback::Fatal(Failure::retry(Duration::ZERO, reason))
}

fn check_copies(copies: u64, rows: u64) -> Result<(), Setback> {
    if copies == rows {
        return Ok(());
    }
    let message = "the archive has not taken a row, which a trigger can cause";
    let error = Error::new(ErrorKind::Constraint, message);
    Err(Setback::Obstructed(Obstacle::Fault, error))
}
