//! What decides whether a table can give its rows to another, or take them, without a loss.

use aedile_plugin::Host;
use aedile_plugin::sql::{Dialect, Error, Row};

use super::{Name, mysql, queries, text};
use crate::db::Db;

#[derive(Debug)]
pub(crate) struct Layout {
    pub(crate) name: Name,
    pub(crate) columns: Vec<Definition>,
    pub(crate) traits: Vec<Trait>,
    /// MySQL's `CREATE TABLE`, which is far cheaper to read than the others.
    statement: Option<String>,
}

/// A column as it was declared.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Definition {
    pub(crate) name: String,
    /// With its length or precision.
    pub(crate) type_name: String,
    /// That of MySQL's text, otherwise empty.
    pub(crate) charset: String,
    pub(crate) nulls: Nulls,
    pub(crate) filling: Filling,
}

/// What a column does with a null.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Nulls {
    Kept,
    Refused,
    /// It stores a new number or the present time instead.
    Replaced,
}

/// Where a column gets its value if an insert gives none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Filling {
    None,
    Default,
    /// It is computed from the others, and takes no value.
    Generated,
}

/// Something unusual about a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Trait {
    /// Its storage engine, or a foreign table among its parts, is outside the transaction.
    NoTransactions,
    Unlogged,
    DeleteRules,
    InsertRules,
    /// Row security admits no insert by this login.
    NoInsertPolicy,
    /// Tables inherit from it, and are not its partitions.
    Heirs,
    /// Those have further columns.
    WiderHeirs,
    /// The database or an extension keeps its deleted rows in a history.
    Versioned,
}

impl Trait {
    const NAMES: [(&str, Self); 8] = [
        ("no transactions", Self::NoTransactions),
        ("unlogged", Self::Unlogged),
        ("delete rules", Self::DeleteRules),
        ("insert rules", Self::InsertRules),
        ("no insert policy", Self::NoInsertPolicy),
        ("heirs", Self::Heirs),
        ("wider heirs", Self::WiderHeirs),
        ("versioned", Self::Versioned),
    ];

    /// Fails on the first of a table's traits that is unwanted.
    pub(crate) fn refuse(table: &Name, found: &[Self], unwanted: &[Self]) -> Result<(), String> {
        let problem = match found.iter().find(|found| unwanted.contains(found)) {
            None => return Ok(()),
            Some(Self::NoTransactions) => {
                "cannot take part in a transaction, so a crash could lose or double rows"
            }
            Some(Self::Unlogged) => "is unlogged, so a crash would empty it",
            Some(Self::DeleteRules) => "has a rule that changes what a DELETE does",
            Some(Self::InsertRules) => "has a rule that changes what an INSERT does",
            Some(Self::NoInsertPolicy) => "has row security, and no policy lets this login insert",
            Some(Self::Heirs) => "has inheriting tables, to which its foreign key does not apply",
            Some(Self::Versioned) => "keeps its deleted rows in a history",
            Some(Self::WiderHeirs) => {
                "has inheriting tables with further columns, which would be lost"
            }
        };
        Err(format!("{table} {problem}"))
    }
}

impl Layout {
    pub(crate) fn read(host: &impl Host, db: Db<'_>, table: &Name) -> Result<Self, Error> {
        // In this order, it is never newer than the others.
        let statement = statement(host, db, table)?;
        Ok(Self {
            name: table.clone(),
            columns: columns(host, db, table)?,
            traits: traits(host, db, table)?,
            statement,
        })
    }

    /// Whether the table still has these columns and traits.
    pub(crate) fn is_current(&self, host: &impl Host, db: Db<'_>) -> Result<bool, Error> {
        // The rest of MySQL's catalog can be as old as the transaction.
        if self.statement.is_some() {
            return Ok(statement(host, db, &self.name)? == self.statement);
        }
        Ok(columns(host, db, &self.name)? == self.columns
            && traits(host, db, &self.name)? == self.traits)
    }
}

fn statement(host: &impl Host, db: Db<'_>, table: &Name) -> Result<Option<String>, Error> {
    match db.dialect {
        Dialect::Mysql => mysql::definition(host, db, table),
        _ => Ok(None),
    }
}

pub(super) fn columns(
    host: &impl Host,
    db: Db<'_>,
    table: &Name,
) -> Result<Vec<Definition>, Error> {
    let query = queries(db.dialect).definitions;
    let rows = db.query(host, query, (&table.schema, &table.table))?;
    rows.iter().map(definition).collect()
}

pub(crate) fn traits(host: &impl Host, db: Db<'_>, table: &Name) -> Result<Vec<Trait>, Error> {
    let Some(query) = queries(db.dialect).traits else {
        return Ok(Vec::new());
    };
    let rows = db.query(host, query, (&table.schema, &table.table))?;
    let names = rows.iter().map(|row| text(row, "name"));
    let names: Vec<_> = names.collect::<Result<_, _>>()?;
    let found = (Trait::NAMES.iter()).filter(|(known, _)| names.iter().any(|name| name == known));
    Ok(found.map(|&(_, found)| found).collect())
}

fn definition(row: &Row) -> Result<Definition, Error> {
    Ok(Definition {
        name: text(row, "name")?,
        type_name: text(row, "type_name")?,
        charset: text(row, "charset")?,
        nulls: match text(row, "nulls")?.as_str() {
            "kept" => Nulls::Kept,
            "replaced" => Nulls::Replaced,
            _ => Nulls::Refused,
        },
        filling: match text(row, "filling")?.as_str() {
            "default" => Filling::Default,
            "generated" => Filling::Generated,
            _ => Filling::None,
        },
    })
}
