//! A batch with children or an archive on MySQL and SQLite.
//!
//! It locks and judges its rows first. Its later statements select them by key, because `where` may
//! read the children that they delete.

use aedile_plugin::Host;
use aedile_plugin::sql::{Dialect, Error, ErrorKind, Transaction};

use super::{Disposal, check_columns, check_copies};
use crate::count::counts::{ChildRows, Deleted};
use crate::db::{Statement, write_in};
use crate::delete::obstacle::{Obstacle, Setback};
use crate::delete::recheck::Identities;
use crate::dispose::archive::Archive;
use crate::read::range::{Subset, tuples};
use crate::read::statements::Parents;
use crate::read::walk::Walker;

impl Disposal {
    /// Disposes of those of the rows that have expired. `table_rows` is as for
    /// `Statements::delete`.
    pub(crate) fn execute_in_steps(
        &self,
        transaction: &mut Transaction<'_, impl Host>,
        walker: &Walker<'_>,
        candidates: Subset<'_>,
        table_rows: u64,
    ) -> Result<Deleted, Setback> {
        let (statements, old) = (&walker.statements, Parents::Old(candidates));
        let has_condition =
            statements.target.condition.is_some() || !statements.last_guards.is_empty();
        // Without `where`, the copy can do the locking, which saves a sixth of a batch's cost.
        let (early_archive, late_archive) = if has_condition {
            (None, self.archive.as_ref())
        } else {
            (self.archive.as_ref(), None)
        };
        let locked = match early_archive {
            Some(archive) => copy(transaction, walker, archive, old)?,
            None => lock(transaction, walker, statements.count_parents(old))?,
        };
        let mut judged = Vec::new();
        let (parents, rows) = match candidates {
            // A table without a key has no `where`, so only the locked rows can match as often.
            Subset::Range(_) => (old, locked),
            Subset::Listed(keys) if !has_condition && keys.len() as u64 == locked => {
                (Parents::Keys(keys), locked)
            }
            // `where` is tested after the wait for the locks, so it sees what their holders did.
            Subset::Listed(_) => {
                let query = statements.judge(candidates);
                judged = tuples(&walker.db.read(transaction.host(), &query)?);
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
            check_copies(copy(transaction, walker, archive, parents)?, rows)?;
        }
        let children = self.delete_children(transaction, walker, parents)?;
        self.check_keys(transaction.host(), walker.db)?;
        let deleted = write_in(transaction, &statements.delete_parents(parents, table_rows))?;
        // A cascade from one of them can be the first to delete another.
        let is_complete = deleted == rows
            || (!statements.last_guards.is_empty()
                && lock(transaction, walker, statements.count_parents(parents))? == 0);
        if !is_complete {
            let error = Error::new(ErrorKind::Constraint, "a trigger has kept a row");
            return Err(Setback::Obstructed(Obstacle::Protection, error));
        }
        Ok(Deleted {
            rows,
            children,
            identities: Identities::Keys(judged),
        })
    }

    /// Locks from the top, so that no row moves to a live parent meanwhile, and deletes from the
    /// bottom.
    fn delete_children(
        &self,
        transaction: &mut Transaction<'_, impl Host>,
        walker: &Walker<'_>,
        parents: Parents<'_>,
    ) -> Result<ChildRows, Error> {
        let (statements, children) = (&walker.statements, &self.children[..]);
        let has_children =
            |&position: &usize| children.iter().any(|child| child.parent == Some(position));
        if statements.target.dialect == Dialect::Mysql {
            for position in (0..children.len()).filter(has_children) {
                let count = statements.count_children(children, position, parents);
                lock(transaction, walker, count)?;
            }
        }
        let mut rows = vec![0; children.len()];
        for (position, rows) in rows.iter_mut().enumerate().rev() {
            let delete = self.delete_child(statements, position, parents);
            *rows = write_in(transaction, &delete)?;
        }
        Ok(self.child_rows(rows))
    }
}

/// Locks the rows that a query counts, and returns their number.
fn lock(
    transaction: &mut Transaction<'_, impl Host>,
    Walker { db, statements }: &Walker<'_>,
    count: Statement,
) -> Result<u64, Error> {
    db.count(transaction.host(), &statements.locking(count))
}

/// Locks the rows and copies them, and returns the number of copies.
fn copy(
    transaction: &mut Transaction<'_, impl Host>,
    Walker { db, statements }: &Walker<'_>,
    archive: &Archive,
    parents: Parents<'_>,
) -> Result<u64, Setback> {
    // An empty copy keeps migrations out. One that has changed the engine would make a real one final.
    write_in(transaction, &statements.copy(archive, Parents::None))?;
    check_columns(transaction.host(), *db, archive)?;
    Ok(write_in(transaction, &statements.copy(archive, parents))?)
}
