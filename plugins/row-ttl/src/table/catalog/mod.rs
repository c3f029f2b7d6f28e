//! What a database says about its tables, in one form for all dialects.

mod layout;
mod mysql;
mod postgres;
mod privileges;
mod sqlite;
mod storage;
mod trigger_text;

use std::fmt;

use aedile_plugin::sql::{Dialect, Error, Row};
use aedile_plugin::{Failure, Host};

pub(crate) use self::layout::{Definition, Filling, Layout, Nulls, Trait, traits};
pub(crate) use self::postgres::{Removals, deleted_rows, relatives};
pub(crate) use self::privileges::{grant, grant_to_see, hidden_parent, may_hide_tables};
pub(crate) use self::sqlite::Affinity;
pub(crate) use self::storage::heap;
use crate::db::Db;
use crate::rules::config::Config;

/// A table's name, as the catalog spells it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Name {
    pub(crate) schema: String,
    pub(crate) table: String,
}

impl Name {
    pub(crate) fn quote(&self, dialect: Dialect) -> Result<String, Error> {
        dialect.quote_qualified([self.schema.as_str(), &self.table])
    }

    /// Reads the columns `schema_name` and `table_name`.
    pub(crate) fn of(row: &Row) -> Result<Self, Error> {
        Ok(Self {
            schema: text(row, "schema_name")?,
            table: text(row, "table_name")?,
        })
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.schema, self.table)
    }
}

#[derive(Debug)]
pub(crate) struct Table {
    pub(crate) name: Name,
    pub(crate) columns: Vec<Column>,
    pub(crate) indexes: Vec<Index>,
    pub(crate) heap: Option<Heap>,
}

/// The pages of a PostgreSQL table that can be read by page, with its partitions and heirs.
#[derive(Clone, Debug)]
pub(crate) struct Heap {
    /// The tables that have pages.
    pub(crate) tables: u64,
    pub(crate) is_partitioned: bool,
    /// The pages of the largest.
    pub(crate) end: u64,
    /// The pages of all.
    pub(crate) pages: u64,
    /// Whether a foreign key, a trigger, a rule or a policy has a say in a delete.
    pub(crate) has_delete_hooks: bool,
    /// Whether values are stored outside their rows, which can make some rows slow to delete.
    pub(crate) has_large_values: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct Column {
    pub(crate) name: String,
    pub(crate) type_name: String,
    pub(crate) kind: Kind,
    pub(crate) is_nullable: bool,
    /// The most bytes of a string on MySQL, otherwise 0.
    pub(crate) width: u64,
}

/// What a column's type holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Instant,
    /// A date and time without a zone.
    Local,
    Date,
    Number,
    Text,
    /// In SQLite, numbers and text alike.
    Mixed,
    /// MySQL's `ENUM`, `SET` and `BIT`, which are ordered by their numbers.
    Numbered,
    /// SQLite's number of a row.
    Rowid,
    Other,
}

/// An index that returns rows in order.
#[derive(Clone, Debug)]
pub(crate) struct Index {
    pub(crate) name: String,
    pub(crate) role: Role,
    /// Its columns, up to the first that `ORDER BY` cannot use.
    pub(crate) columns: Vec<String>,
}

/// The better key comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Role {
    Primary,
    Unique,
    Plain,
}

/// A foreign key to a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Reference {
    pub(crate) child: Name,
    pub(crate) action: Action,
    /// Its action whether or not its table is listed.
    pub(crate) declared: Action,
    /// Whether its author has written `RESTRICT`, which MySQL also shows for no rule at all.
    pub(crate) forbids_expressly: bool,
    /// Each of the child's columns, with the parent's.
    pub(crate) columns: Vec<(String, String)>,
    /// Whether an index of the child starts with one of those columns.
    pub(crate) is_indexed: bool,
    /// Whether equal values need not mean a reference: it covers only some of the parent's
    /// partitions or inheriting tables, or its collation conflicts with the parent's.
    pub(crate) is_inexact: bool,
}

impl Reference {
    pub(crate) fn quoted_columns(&self, dialect: Dialect) -> Result<Vec<(String, String)>, Error> {
        let quote =
            |(own, other): &(String, String)| Ok((dialect.quote(own)?, dialect.quote(other)?));
        self.columns.iter().map(quote).collect()
    }
}

/// What deleting a row does to those that refer to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Restrict,
    Cascade,
    /// `SET NULL` or `SET DEFAULT`.
    Reset,
    /// MariaDB hides the rule from a login that can only read some of the child's columns.
    Unknown,
    /// The job deletes them itself, whatever the key declares.
    Listed,
}

impl Action {
    /// Whether the rows that refer to a row can be deleted with it.
    pub(crate) fn deletes(self) -> bool {
        matches!(self, Self::Cascade | Self::Unknown | Self::Listed)
    }

    fn of(rule: &str) -> Self {
        match rule {
            "CASCADE" => Self::Cascade,
            "SET NULL" | "SET DEFAULT" => Self::Reset,
            "RESTRICT" | "NO ACTION" => Self::Restrict,
            _ => Self::Unknown,
        }
    }
}

/// What fires a trigger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Event {
    Insert,
    Update,
    Delete,
}

impl Event {
    const ALL: [Self; 3] = [Self::Insert, Self::Update, Self::Delete];

    fn verb(self) -> &'static str {
        match self {
            Self::Insert => "INSERT",
            Self::Update => "UPDATE",
            Self::Delete => "DELETE",
        }
    }
}

/// The queries of one dialect.
struct Queries {
    /// Takes a schema or null, and a table. Gives `schema_name`, `table_name` and `is_table`.
    locate: &'static str,
    /// Takes a schema and a table. Gives a row for each column of each foreign key to it, with
    /// `schema_name`, `table_name`, `id`, `on_delete`, `child_column`, `parent_column`,
    /// `is_indexed` and `is_inexact`.
    references: &'static str,
    /// Takes a schema and a table. Gives each trigger's `source`, and the verbs of its `events` unless
    /// the source has them.
    triggers: &'static str,
    /// Takes a schema and a table. Gives its number of rows by the statistics, if there are any.
    estimate: Option<&'static str>,
    /// Takes a schema and a table. Gives a text with its foreign keys, unless its definition serves.
    own_keys: Option<&'static str>,
    /// Takes a schema and a table. Gives each column's `name`, `type_name`, `charset`, `nulls` and
    /// `filling`.
    definitions: &'static str,
    /// Takes a schema and a table. Gives the `name` of each [`Trait`] that it has.
    traits: Option<&'static str>,
}

fn queries(dialect: Dialect) -> Queries {
    match dialect {
        Dialect::Postgres => postgres::QUERIES,
        Dialect::Mysql => mysql::QUERIES,
        _ => sqlite::QUERIES,
    }
}

/// Describes the table that the configuration names.
pub(crate) fn find(host: &impl Host, db: Db<'_>, config: &Config) -> Result<Table, Failure> {
    let found = locate(host, db, &readings(config.schema.as_deref(), &config.table))?;
    let problem = match &found[..] {
        [(name, true)] => return Ok(describe(host, db, name)?),
        [(name, false)] => not_a_table(name),
        [] => format!(
            "the database `{}` has no table `{}`{} that this login can see; write the name without \
             quotes and in its exact case, and check `schema` and the login's privileges",
            config.database,
            config.table,
            (config.schema.as_ref()).map_or_else(String::new, |schema| format!(" in `{schema}`")),
        ),
        [(one, _), (other, _), ..] => format!(
            "it could be `{}` in `{}` or `{}` in `{}`; set `schema`, and give only the table's name",
            one.table, one.schema, other.table, other.schema
        ),
    };
    Err(Failure::Reject(format!("`table`: {problem}")))
}

/// Finds a further table that a key names. Without a schema, it is in that of the job's table.
pub(crate) fn find_beside(
    host: &impl Host,
    db: Db<'_>,
    own: &Name,
    key: &str,
    table: &str,
) -> Result<Name, Failure> {
    let mut readings = readings(None, table);
    for (schema, _) in &mut readings {
        schema.get_or_insert(&own.schema);
    }
    let problem = match &locate(host, db, &readings)?[..] {
        [(name, true)] => return Ok(name.clone()),
        [(name, false)] => not_a_table(name),
        [] => format!(
            "this login sees no table `{table}`; write the name without quotes and in its exact \
             case, with its schema unless that is `{}`, and check the login's privileges",
            own.schema
        ),
        [(one, _), (other, _), ..] => format!(
            "`{table}` could be `{}` in `{}` or `{}` in `{}`",
            one.table, one.schema, other.table, other.schema
        ),
    };
    Err(Failure::Reject(format!("`{key}`: {problem}")))
}

/// The tables that another job's `schema` and `table` can mean to this login.
pub(crate) fn find_all(
    host: &impl Host,
    db: Db<'_>,
    schema: Option<&str>,
    table: &str,
) -> Result<Vec<Name>, Error> {
    let found = locate(host, db, &readings(schema, table))?;
    Ok(found.into_iter().map(|(name, _)| name).collect())
}

/// Each relation that exists under one of these schemas and names, and whether it is a table.
fn locate(
    host: &impl Host,
    db: Db<'_>,
    readings: &[(Option<&str>, &str)],
) -> Result<Vec<(Name, bool)>, Error> {
    let mut found = Vec::new();
    for &reading in readings {
        for row in db.query(host, queries(db.dialect).locate, reading)? {
            found.push((Name::of(&row)?, row.get("is_table")?));
        }
    }
    Ok(found)
}

fn not_a_table(name: &Name) -> String {
    format!("`{name}` is not a table; for a view, name the table behind it")
}

/// The schemas and tables that the configuration can mean. A dot can also be part of a name.
fn readings<'a>(schema: Option<&'a str>, table: &'a str) -> Vec<(Option<&'a str>, &'a str)> {
    let splits = table
        .match_indices('.')
        .map(|(at, _)| (&table[..at], &table[at + 1..]))
        .filter(|(before, after)| schema.is_none() && !before.is_empty() && !after.is_empty())
        .map(|(before, after)| (Some(before), after));
    std::iter::once((schema, table)).chain(splits).collect()
}

pub(crate) fn describe(host: &impl Host, db: Db<'_>, name: &Name) -> Result<Table, Error> {
    match db.dialect {
        Dialect::Postgres => postgres::describe(host, db, name),
        Dialect::Mysql => mysql::describe(host, db, name),
        _ => sqlite::describe(host, db, name),
    }
}

/// The foreign keys to a table.
pub(crate) fn references(
    host: &impl Host,
    db: Db<'_>,
    parent: &Name,
) -> Result<Vec<Reference>, Error> {
    let query = queries(db.dialect).references;
    let mut found: Vec<(String, Reference)> = Vec::new();
    for row in db.query(host, query, (&parent.schema, &parent.table))? {
        let (id, child) = (text(&row, "id")?, Name::of(&row)?);
        let pair = (text(&row, "child_column")?, text(&row, "parent_column")?);
        let (is_indexed, is_inexact) = (row.get("is_indexed")?, row.get("is_inexact")?);
        match found.last_mut() {
            Some((last_id, last)) if *last_id == id && last.child == child => {
                last.columns.push(pair);
                last.is_indexed |= is_indexed;
                last.is_inexact |= is_inexact;
            }
            _ => {
                let rule = text(&row, "on_delete")?;
                let action = match Action::of(&rule) {
                    Action::Unknown => mysql::declared_action(host, db, &child, &id)?,
                    action => action,
                };
                let reference = Reference {
                    child,
                    action,
                    declared: action,
                    forbids_expressly: rule == "RESTRICT" && db.dialect != Dialect::Mysql,
                    columns: vec![pair],
                    is_indexed,
                    is_inexact,
                };
                found.push((id, reference));
            }
        }
    }
    Ok(found.into_iter().map(|(_, reference)| reference).collect())
}

/// The source of the table's triggers for an event, as far as the login sees them.
pub(crate) fn triggers(
    host: &impl Host,
    db: Db<'_>,
    event: Event,
    table: &Name,
) -> Result<Vec<String>, Error> {
    let query = queries(db.dialect).triggers;
    let mut found = Vec::new();
    for row in db.query(host, query, (&table.schema, &table.table))? {
        let source = text(&row, "source")?;
        let is_fired = match text(&row, "events")?.as_str() {
            "" => trigger_text::event_of(&source) == Some(event),
            verbs => verbs.contains(event.verb()),
        };
        found.extend(is_fired.then_some(source));
    }
    Ok(found)
}

/// The writes that the source of those triggers shows, and on MySQL that of their routines.
pub(crate) fn triggered_writes(
    host: &impl Host,
    db: Db<'_>,
    event: Event,
    table: &Name,
) -> Result<Vec<(Event, Name)>, Error> {
    let mut sources = triggers(host, db, event, table)?;
    if db.dialect == Dialect::Mysql && !sources.is_empty() {
        mysql::add_routines(host, db, &table.schema, &mut sources)?;
    }
    let mut found = Vec::new();
    for source in sources {
        for (event, mut parts) in trigger_text::writes_in(&source, db.dialect) {
            let written = parts.pop().unwrap_or_default();
            let schema = parts.last().unwrap_or(&table.schema);
            for (name, _) in locate(host, db, &[(Some(schema), &written)])? {
                if db.dialect == Dialect::Sqlite && sqlite::replaces_rows(host, db, &name)? {
                    found.push((Event::Delete, name.clone()));
                }
                found.push((event, name));
            }
        }
    }
    Ok(found)
}

/// The history to which a trigger or a rule copies each deleted row, as far as the login sees them.
pub(crate) fn history(host: &impl Host, db: Db<'_>, table: &Name) -> Result<Option<String>, Error> {
    let sources = if db.dialect == Dialect::Postgres {
        let rows = db.query(host, postgres::ON_EVERY_DELETE, [table.quote(db.dialect)?])?;
        let sources = rows.iter().map(|row| text(row, "source"));
        sources.collect::<Result<_, _>>()?
    } else {
        triggers(host, db, Event::Delete, table)?
    };
    if sources.is_empty() {
        return Ok(None);
    }
    let mut columns = layout::columns(host, db, table)?;
    columns.retain(|column| column.filling != Filling::Generated);
    let names = Vec::from_iter(columns.iter().map(|column| column.name.as_str()));
    let history = |source: &String| trigger_text::history_in(source, db.dialect, &names);
    Ok(sources.iter().find_map(history))
}

/// The table's number of rows by the database's statistics, which can be far out of date.
pub(crate) fn estimate(host: &impl Host, db: Db<'_>, table: &Name) -> Result<Option<u64>, Error> {
    let Some(query) = queries(db.dialect).estimate else {
        return Ok(None);
    };
    if db.dialect == Dialect::Postgres && !storage::is_local(host, db, table)? {
        return Ok(None);
    }
    db.value(host, query, (&table.schema, &table.table))
}

/// A text that changes with the foreign keys and triggers that a delete from these tables sets off.
/// MySQL has none that is cheap enough for every batch.
pub(crate) fn delete_hooks(
    host: &impl Host,
    db: Db<'_>,
    tables: &[Name],
) -> Result<Option<String>, Error> {
    match db.dialect {
        Dialect::Postgres => postgres::delete_hooks(host, db, tables),
        Dialect::Mysql => Ok(None),
        _ => db.value(host, sqlite::DELETE_HOOKS, ()),
    }
}

/// A text that changes with a table's own foreign keys, and is cheap to read.
pub(crate) fn own_keys(
    host: &impl Host,
    db: Db<'_>,
    table: &Name,
) -> Result<Option<String>, Error> {
    let Some(query) = queries(db.dialect).own_keys else {
        return mysql::definition(host, db, table);
    };
    db.value(host, query, (&table.schema, &table.table))
}

/// One column of an index.
struct IndexPart {
    index: String,
    role: Role,
    /// `None` for an expression, a prefix or anything else that `ORDER BY` cannot use.
    column: Option<String>,
}

/// Joins the parts, which are in order. Only the whole of a unique index is unique.
fn indexes(parts: &[IndexPart]) -> Vec<Index> {
    let join = |parts: &[IndexPart]| {
        let first = parts.first().filter(|first| first.column.is_some())?;
        let columns = Vec::from_iter(parts.iter().map_while(|part| part.column.clone()));
        let is_whole = columns.len() == parts.len();
        Some(Index {
            name: first.index.clone(),
            role: if is_whole { first.role } else { Role::Plain },
            columns,
        })
    };
    let groups = parts.chunk_by(|one, other| one.index == other.index);
    groups.filter_map(join).collect()
}

/// Reads a field as text, or a null as empty. MySQL returns parts of its catalog as bytes.
pub(crate) fn text(row: &Row, column: &str) -> Result<String, Error> {
    let bytes: Option<Vec<u8>> = row.get(column)?;
    Ok(String::from_utf8_lossy(&bytes.unwrap_or_default()).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dot_separates_a_schema_only_if_none_is_given() {
        assert_eq!(readings(None, "a.b"), [(None, "a.b"), (Some("a"), "b")]);
        assert_eq!(readings(Some("s"), "a.b"), [(Some("s"), "a.b")]);
        assert_eq!(readings(None, ".a."), [(None, ".a.")]);
    }

    #[test]
    fn an_index_with_an_unusable_part_is_no_key() {
        let part = |index: &str, column: Option<&str>| IndexPart {
            index: index.to_owned(),
            role: Role::Unique,
            column: column.map(str::to_owned),
        };
        let found = indexes(&[
            part("cut", Some("a")),
            part("cut", None),
            part("cut", Some("b")),
            part("unusable", None),
            part("whole", Some("a")),
            part("whole", Some("b")),
        ]);
        let shapes = Vec::from_iter(found.iter().map(|index| (index.role, index.columns.len())));
        assert_eq!(shapes, [(Role::Plain, 1), (Role::Unique, 2)]);
    }
}
