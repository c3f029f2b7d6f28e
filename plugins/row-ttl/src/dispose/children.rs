//! The tables whose rows a batch deletes with their parent.

use aedile_plugin::sql::Dialect;
use aedile_plugin::{Failure, Host};

use crate::db::Db;
use crate::dispose::lineage::Lineage;
use crate::rules::row_security;
use crate::table::catalog::{Name, Reference, Role, Table, Trait};
use crate::table::references::Reach;
use crate::table::target::Order;
use crate::table::{catalog, target};

#[derive(Debug)]
pub(crate) struct Child {
    pub(crate) name: Name,
    /// The quoted name, with its schema.
    pub(crate) table: String,
    /// The position of the child that it refers to, or `None` for the job's table.
    pub(crate) parent: Option<usize>,
    /// Each quoted column of its foreign key, with the parent's.
    pub(crate) columns: Vec<(String, String)>,
    /// On MySQL the index of that key, and on SQLite the table's own key.
    pub(crate) access: Order,
}

/// The listed tables and the cascades that lead to them, parents first.
///
/// The job deletes from such a cascade itself. If it only read it, a row that is being moved to a
/// live parent could lose its own children.
pub(crate) fn resolve(
    host: &impl Host,
    db: Db<'_>,
    root: &Table,
    listed: &[Name],
    reach: &Reach,
) -> Result<Vec<Child>, Failure> {
    let lineage = Lineage {
        root: &root.name,
        reach,
    };
    let (mut children, mut tables) = (Vec::new(), Vec::<Table>::new());
    if !listed.is_empty() {
        check_traits(host, db, &root.name)?;
    }
    for path in lineage.paths(listed).map_err(refusal)? {
        let Some((key, way)) = path.split_last() else {
            continue;
        };
        check_traits(host, db, &key.child)?;
        row_security::check_table(host, db, "children", &key.child)?;
        let table = catalog::describe(host, db, &key.child)?;
        let position =
            |before: &Reference| tables.iter().position(|known| known.name == before.child);
        let parent = way.last().and_then(position);
        let parent_table = parent.map_or(root, |position| &tables[position]);
        children.push(Child {
            name: key.child.clone(),
            table: key.child.quote(db.dialect)?,
            parent,
            columns: key.quoted_columns(db.dialect)?,
            access: access(db.dialect, key, &table, parent_table).map_err(refusal)?,
        });
        tables.push(table);
    }
    Ok(children)
}

fn refusal(problem: String) -> Failure {
    Failure::Reject(format!("`children`: {problem}"))
}

fn check_traits(host: &impl Host, db: Db<'_>, table: &Name) -> Result<(), Failure> {
    const UNWANTED: [Trait; 3] = [Trait::NoTransactions, Trait::DeleteRules, Trait::Heirs];
    Trait::refuse(table, &catalog::traits(host, db, table)?, &UNWANTED).map_err(refusal)
}

fn access(
    dialect: Dialect,
    key: &Reference,
    child: &Table,
    parent: &Table,
) -> Result<Order, String> {
    let (own, referred): (Vec<_>, Vec<_>) = key.columns.iter().cloned().unzip();
    let is_among = |name: &String, names: &[String]| {
        (names.iter()).any(|other| other.eq_ignore_ascii_case(name))
    };
    match dialect {
        Dialect::Postgres => Ok(Order::default()),
        Dialect::Mysql => {
            // Only InnoDB allows such a key.
            let mut unique = (parent.indexes.iter()).filter(|index| index.role != Role::Plain);
            if !unique.any(|index| index.columns.iter().all(|name| is_among(name, &referred))) {
                return Err(format!(
                    "{} refers to columns of {} that are not unique, so one of its rows could \
                     belong to both an expired and a live parent",
                    child.name, parent.name
                ));
            }
            let mut indexes = child.indexes.iter();
            match indexes.find(|index| index.columns.starts_with(&own)) {
                Some(index) => target::order(dialect, index, &[]),
                None => Ok(Order::default()),
            }
        }
        _ => {
            let missing = || format!("{} needs a primary key", child.name);
            let (index, columns) = target::best_key(child).ok_or_else(missing)?;
            target::order(dialect, index, &columns)
        }
    }
}
