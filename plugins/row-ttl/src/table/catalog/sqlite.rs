//! SQLite's catalog.

use aedile_plugin::Host;
use aedile_plugin::sql::{Error, Row};

use super::{
    Column, Index, IndexPart, Kind, Name, Queries, Role, Table, indexes, own_keys, trigger_text,
};
use crate::db::Db;

pub(super) const QUERIES: Queries = Queries {
    locate: "
        SELECT schema AS schema_name, name AS table_name, type = 'table' AS is_table
        FROM pragma_table_list
        WHERE schema = coalesce($1, 'main') COLLATE NOCASE AND name = $2 COLLATE NOCASE",
    // A key that names no columns refers to the primary key.
    references: "
        SELECT $1 AS schema_name, t.name AS table_name, CAST(k.id AS TEXT) AS id, k.on_delete,
            k.`from` AS child_column,
            coalesce(k.`to`, (SELECT name FROM pragma_table_info($2) WHERE pk = k.seq + 1))
                AS parent_column,
            k.`from` COLLATE NOCASE IN (
                SELECT name FROM pragma_table_info(t.name) WHERE pk = 1
                UNION SELECT c.name FROM pragma_index_list(t.name) i, pragma_index_info(i.name) c
                WHERE c.seqno = 0 AND c.name IS NOT NULL) AS is_indexed,
            FALSE AS is_inexact
        FROM sqlite_schema t, pragma_foreign_key_list(t.name) k
        WHERE t.type = 'table' AND k.`table` = $2 COLLATE NOCASE
        ORDER BY t.name, k.id, k.seq",
    triggers: "
        SELECT sql AS source, '' AS events FROM sqlite_schema
        WHERE $1 = 'main' AND type = 'trigger' AND tbl_name = $2 COLLATE NOCASE",
    estimate: None,
    own_keys: Some("SELECT sql FROM sqlite_schema WHERE $1 = 'main' AND type = 'table' AND name = $2"),
    // A strict table's `ANY` converts nothing, like no type. A primary key without an index is the rowid.
    definitions: "
        SELECT c.name, CASE WHEN t.strict AND c.type = 'ANY' THEN '' ELSE lower(c.type) END AS type_name,
            '' AS charset,
            CASE WHEN c.pk AND has_rowid_key THEN 'replaced' WHEN NOT c.`notnull` THEN 'kept' END AS nulls,
            CASE WHEN c.hidden THEN 'generated'
                WHEN c.dflt_value IS NOT NULL OR c.pk AND has_rowid_key THEN 'default' END AS filling
        FROM pragma_table_list($2) t, pragma_table_xinfo($2) c,
            (SELECT count(*) = 0 AS has_rowid_key FROM pragma_index_list($2) WHERE origin = 'pk')
        WHERE t.schema = $1 ORDER BY c.cid",
    traits: None,
};

const COLUMNS: &str =
    "SELECT name, type, NOT (`notnull` OR pk) AS is_nullable FROM pragma_table_xinfo($1)";

/// The source of all triggers, and the size of each table's that mentions a cascade.
pub(super) const DELETE_HOOKS: &str = "
    SELECT group_concat(CASE type WHEN 'trigger' THEN sql ELSE name || length(sql) END)
    FROM sqlite_schema WHERE type = 'trigger' OR sql LIKE '%cascade%'";

const HAS_ROWID: &str = "SELECT 1 FROM pragma_table_list($1) WHERE NOT wr";

/// The catalog omits a column's collation, so only a primary key is trusted to have the same.
const INDEXES: &str = "
    SELECT i.name AS index_name, i.origin = 'pk' AND t.wr AS is_key,
        CASE WHEN c.coll = 'BINARY' COLLATE NOCASE OR i.origin = 'pk' THEN c.name END AS name
    FROM pragma_table_list($1) t, pragma_index_list($1) i, pragma_index_xinfo(i.name) c
    WHERE c.key AND NOT i.partial ORDER BY i.name, c.seqno";

/// A column can hide any of these.
const ROWID_NAMES: [&str; 3] = ["rowid", "_rowid_", "oid"];

pub(super) fn describe(host: &impl Host, db: Db<'_>, name: &Name) -> Result<Table, Error> {
    let columns = db.query(host, COLUMNS, [&name.table])?;
    let parts = db.query(host, INDEXES, [&name.table])?;
    let parts: Vec<_> = parts.iter().map(part).collect::<Result<_, _>>()?;
    let mut table = Table {
        name: name.clone(),
        columns: columns.iter().map(column).collect::<Result<_, _>>()?,
        indexes: indexes(&parts),
        heap: None,
    };
    if !db.query(host, HAS_ROWID, [&name.table])?.is_empty() {
        add_rowid(&mut table);
    }
    Ok(table)
}

/// Whether an insert or an update can delete the table's other rows.
pub(super) fn replaces_rows(host: &impl Host, db: Db<'_>, table: &Name) -> Result<bool, Error> {
    let definition = own_keys(host, db, table)?.unwrap_or_default();
    Ok(trigger_text::replaces_on_conflict(&definition))
}

/// The rowid is a better key than the declared one, which can hold nulls.
fn add_rowid(table: &mut Table) {
    let is_free =
        |name: &&str| (table.columns.iter()).all(|column| !column.name.eq_ignore_ascii_case(name));
    let Some(name) = ROWID_NAMES.into_iter().find(is_free) else {
        return;
    };
    table.columns.push(Column {
        name: name.to_owned(),
        type_name: "rowid".to_owned(),
        kind: Kind::Rowid,
        is_nullable: false,
        width: 0,
    });
    table.indexes.push(Index {
        name: name.to_owned(),
        role: Role::Primary,
        columns: vec![name.to_owned()],
    });
}

/// What SQLite converts a column's values to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Affinity {
    Integer,
    Text,
    /// It converts nothing.
    Blob,
    Real,
    Numeric,
}

impl Affinity {
    /// Applies SQLite's rules, in their order, to a type in lower case.
    pub(crate) fn of(type_name: &str) -> Self {
        let has = |words: &[&str]| words.iter().any(|word| type_name.contains(word));
        if has(&["int"]) {
            Self::Integer
        } else if has(&["char", "clob", "text"]) {
            Self::Text
        } else if has(&["blob"]) || type_name.is_empty() {
            Self::Blob
        } else if has(&["real", "floa", "doub"]) {
            Self::Real
        } else {
            Self::Numeric
        }
    }
}

fn column(row: &Row) -> Result<Column, Error> {
    let type_name = row.get::<String>("type")?.to_ascii_lowercase();
    let kind = match Affinity::of(&type_name) {
        Affinity::Integer | Affinity::Real => Kind::Number,
        Affinity::Text => Kind::Text,
        Affinity::Numeric | Affinity::Blob => Kind::Mixed,
    };
    Ok(Column {
        name: row.get("name")?,
        type_name,
        kind,
        is_nullable: row.get("is_nullable")?,
        width: 0,
    })
}

fn part(row: &Row) -> Result<IndexPart, Error> {
    let is_key = row.get("is_key")?;
    Ok(IndexPart {
        index: row.get("index_name")?,
        role: if is_key { Role::Primary } else { Role::Plain },
        column: row.get("name")?,
    })
}
