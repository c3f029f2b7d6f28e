//! Refuses a table whose deletes only move its rows to a history.

use aedile_plugin::sql::{Dialect, Error};
use aedile_plugin::{Failure, Host};

use crate::db::Db;
use crate::dispose::lineage::Lineage;
use crate::table::catalog;
use crate::table::catalog::{Action, Name, Trait};

/// Checks the job's table and the tables in `children`.
pub(crate) fn check(
    host: &impl Host,
    db: Db<'_>,
    Lineage { root, reach }: Lineage<'_>,
) -> Result<(), Failure> {
    let children = reach.tables(Action::Listed).into_iter();
    let children = children.map(|child| ("children", child));
    for (key, table) in std::iter::once(("table", root)).chain(children) {
        if let Some(problem) = problem(host, db, table, !reach.triggers.is_empty())? {
            return Err(Failure::Reject(format!(
                "`{key}`: a delete from {table} only moves the row to {problem}"
            )));
        }
    }
    Ok(())
}

/// The table's history with a remedy, if it has one.
fn problem(
    host: &impl Host,
    db: Db<'_>,
    table: &Name,
    may_have_triggers: bool,
) -> Result<Option<String>, Error> {
    let traits = catalog::traits(host, db, table)?;
    if traits.contains(&Trait::Versioned) {
        let remedy = match db.dialect {
            Dialect::Postgres => {
                "give the versioning trigger a WHEN condition that leaves out this login"
            }
            _ => "drop its system versioning, or use the job `sql` with DELETE and DELETE HISTORY",
        };
        return Ok(Some(format!("its history; {remedy}")));
    }
    if !may_have_triggers && !traits.contains(&Trait::DeleteRules) {
        return Ok(None);
    }
    Ok(catalog::history(host, db, table)?.map(|history| {
        format!(
            "`{history}`; give the trigger or rule a condition that leaves out this login or the \
             expired rows, and set `archive` if they should be kept"
        )
    }))
}
