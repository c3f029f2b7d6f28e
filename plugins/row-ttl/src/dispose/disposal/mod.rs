//! What a batch does besides deleting its rows: it deletes their children, and archives them.
//!
//! PostgreSQL does that in one statement, and the others in several `steps`.

mod steps;

use std::fmt::Display;
use std::time::Duration;

use aedile_plugin::sql::{Dialect, Error, ErrorKind, Transaction};
use aedile_plugin::{Failure, Host};

use crate::count::counts::{ChildRows, Deleted};
use crate::db::{Db, Statement, blame, write_in};
use crate::delete::obstacle::{Obstacle, Setback};
use crate::delete::recheck::Identities;
use crate::dispose::archive::Archive;
use crate::dispose::children;
use crate::dispose::children::Child;
use crate::dispose::lineage::Lineage;
use crate::protect::hazards::{Archiver, Hazards};
use crate::read::statements::{ParentWrites, Parents, Statements};
use crate::read::walk::Walker;
use crate::rules::config::Config;
use crate::table::catalog;
use crate::table::catalog::{Name, Reference, Table};
use crate::table::references::Reach;
use crate::table::target::Target;

#[derive(Debug)]
pub(crate) struct Disposal {
    /// Parents come first.
    pub(crate) children: Vec<Child>,
    pub(crate) archive: Option<Archive>,
    pub(crate) reach: Reach,
    pub(crate) hazards: Hazards,
    /// Each child's foreign keys, as they were when it was judged.
    own_keys: Vec<(Name, Option<String>)>,
    /// With an archive, the tables that may lose rows, and their [`catalog::delete_hooks`] then.
    hooks: Option<(Vec<Name>, Option<String>)>,
}

impl Disposal {
    /// Checks the tables of a job that has `children` or `archive`.
    pub(crate) fn plan(
        host: &impl Host,
        db: Db<'_>,
        config: &Config,
        archivers: &[Archiver],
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
        // These too are read first, so that a batch notices whatever the search misses.
        let mut hooks = None;
        if config.archive.is_some() {
            let tables = [std::slice::from_ref(root), &listed].concat();
            let found = catalog::delete_hooks(host, db, &tables)?;
            hooks = Some((tables, found));
        }
        let is_listed = |key: &Reference| Ok(listed.contains(&key.child));
        let reach = Reach::explore_with(host, db, root, &is_listed, None)?;
        reach.check_complete(root)?;
        let lineage = Lineage {
            root,
            reach: &reach,
        };
        let hazards = Hazards::find(host, db, config, archivers, lineage)?;
        let children = children::resolve(host, db, table, &listed, &reach)?;
        for cascade in children
            .iter()
            .filter(|child| !listed.contains(&child.name))
        {
            own_keys.push(keys_of(&cascade.name)?);
        }
        let archive = |name: &String| Archive::resolve(host, db, root, name, (&reach, &hazards));
        Ok(Some(Self {
            children,
            archive: config.archive.as_ref().map(archive).transpose()?,
            reach,
            hazards,
            own_keys,
            hooks,
        }))
    }

    pub(crate) fn archive_name(&self) -> Option<&Name> {
        self.archive.as_ref().map(Archive::name)
    }

    /// Names the numbers of rows, which are in the order of the children.
    fn child_rows(&self, rows: impl IntoIterator<Item = u64>) -> ChildRows {
        let names = self.children.iter().map(|child| child.name.to_string());
        ChildRows(names.zip(rows).collect())
    }

    /// Runs a batch's statements for no row. It rolls back, because they fire statement triggers.
    pub(crate) fn rehearse(&self, host: &mut impl Host, walker: &Walker<'_>) -> Result<(), Error> {
        let (Walker { db, statements }, children) = (walker, &self.children[..]);
        let at_once = |children, archive| {
            statements.dispose_at_once(statements.delete_nothing(), children, archive, None)
        };
        let mut trials = Vec::new();
        if db.dialect != Dialect::Postgres {
            let delete = |position| self.delete_child(statements, position, Parents::None);
            trials.extend((0..children.len()).map(|position| ("children", delete(position))));
        } else if !children.is_empty() {
            trials.push(("children", at_once(children, None)));
        }
        trials.extend(self.archive.iter().map(|archive| match db.dialect {
            Dialect::Postgres => ("archive", at_once(&[], Some(archive))),
            _ => ("archive", statements.copy(archive, Parents::None)),
        }));
        let rolled_back = db.handle.transaction(host, |transaction| {
            write_in(transaction, &statements.delete_nothing())?;
            for (key, trial) in trials {
                write_in(transaction, &trial).map_err(|error| blame(key, error))?;
            }
            Err::<(), Option<Error>>(None)
        });
        rolled_back.err().flatten().map_or(Ok(()), Err)
    }

    fn delete_child(
        &self,
        statements: &Statements<'_>,
        position: usize,
        parents: Parents<'_>,
    ) -> Statement {
        let parent_writes = match self.archive {
            Some(_) => ParentWrites::Forbidden,
            None => ParentWrites::Allowed,
        };
        statements.delete_children(&self.children, position, parents, parent_writes)
    }

    /// Disposes of the rows that a `DELETE` on PostgreSQL selects.
    pub(crate) fn execute_at_once(
        &self,
        transaction: &mut Transaction<'_, impl Host>,
        Walker { db, statements }: &Walker<'_>,
        delete: Statement,
        hash: Option<String>,
    ) -> Result<Deleted, Setback> {
        let (children, archive) = (&self.children, self.archive.as_ref());
        let statement = statements.dispose_at_once(delete, children, archive, hash.as_deref());
        let earlier = match &self.archive {
            Some(archive) => archive.removals(transaction.host(), *db)?,
            None => None,
        };
        let result = transaction.execute_returning(&statement.text, &statement.parameters)?;
        self.check_keys(transaction.host(), *db)?;
        let count = |column| result.first().map_or(Ok(0), |row| row.get_at(column));
        let rows = count(0)?;
        if let Some(archive) = &self.archive {
            check_columns(transaction.host(), *db, archive)?;
            // Deferred triggers must have run before the deletes are counted.
            transaction.execute("SET CONSTRAINTS ALL IMMEDIATE", ())?;
            let later = archive.removals(transaction.host(), *db)?;
            let removed = (later.zip(earlier)).and_then(|(later, earlier)| later.since(&earlier));
            check_removed(removed, rows)?;
        }
        check_copies(count(1)?, rows)?;
        let children = (0..self.children.len()).map(|position| count(2 + position));
        let children = self.child_rows(children.collect::<Result<Vec<_>, _>>()?);
        let identities = match result.first().filter(|_| hash.is_some()) {
            Some(row) => Identities::Hashes(row.get_at(2 + self.children.len())?),
            None => Identities::Unknown,
        };
        Ok(Deleted {
            rows,
            children,
            identities,
        })
    }

    /// Fails if a migration has changed a child's foreign keys, or what an archive's deletes set off.
    /// The batch must have used each child, so that its locks keep them as they were.
    fn check_keys(&self, host: &impl Host, db: Db<'_>) -> Result<(), Setback> {
        for (table, keys) in &self.own_keys {
            if catalog::own_keys(host, db, table)? != *keys {
                return Err(altered("children", table));
            }
        }
        if let Some((tables, hooks)) = &self.hooks
            && catalog::delete_hooks(host, db, tables)? != *hooks
        {
            return Err(altered("archive", "a foreign key or a trigger"));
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
fn altered(key: &str, what: impl Display) -> Setback {
    let reason = format!("`{key}`: {what} was altered during the run");
    Setback::Fatal(Failure::retry(Duration::ZERO, reason))
}

/// Fails unless only the batch's own rows have left the table and its archive.
fn check_removed(removed: Option<u64>, rows: u64) -> Result<(), Setback> {
    let failure = match removed {
        Some(removed) if removed <= rows => return Ok(()),
        Some(_) => Failure::Reject(
            "`archive`: a batch was rolled back, because a trigger or a foreign key deleted \
             further rows of the table or its archive, or unlinked a large object"
                .to_owned(),
        ),
        // Another session may have done it, just before the batch.
        None => Failure::retry(
            Duration::ZERO,
            "`archive`: a batch was rolled back, because a part of the table or its archive was \
             truncated, dropped or rewritten",
        ),
    };
    Err(Setback::Fatal(failure))
}

fn check_copies(copies: u64, rows: u64) -> Result<(), Setback> {
    if copies == rows {
        return Ok(());
    }
    let message = "the archive has not taken a row, which a trigger can cause";
    let error = Error::new(ErrorKind::Constraint, message);
    Err(Setback::Obstructed(Obstacle::Fault, error))
}
