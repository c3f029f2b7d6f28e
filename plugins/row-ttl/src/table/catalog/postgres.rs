//! PostgreSQL's catalog.

use std::collections::BTreeSet;

use aedile_plugin::Host;
use aedile_plugin::sql::{Dialect, Error, Row};

use super::{Column, IndexPart, Kind, Name, Queries, Role, Table, heap, indexes, text};
use crate::db::Db;

/// Takes a schema and a table. `family` has that table, its partitions and its inheriting tables.
macro_rules! with_family {
    () => {
        "WITH RECURSIVE family AS (
            SELECT c.oid FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
            WHERE nspname = $1 AND relname = $2
            UNION SELECT inhrelid FROM pg_inherits JOIN family ON inhparent = family.oid)"
    };
}
pub(super) use with_family;

pub(super) const QUERIES: Queries = Queries {
    // `to_regclass` follows the search path, but also shortens long names.
    locate: "
        SELECT nspname AS schema_name, relname AS table_name, relkind IN ('r', 'p') AS is_table
        FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
        WHERE relname::text = $2::text AND c.oid = CASE
            WHEN $1::text IS NULL THEN to_regclass(quote_ident($2::text))::oid
            ELSE (SELECT t.oid FROM pg_class t JOIN pg_namespace s ON s.oid = t.relnamespace
                  WHERE s.nspname::text = $1::text AND t.relname = $2::text::name) END",
    // A key can also refer to a partition or an inheriting table. The copies that PostgreSQL makes
    // of a key for each partition are left out. A child is indexed if all its partitions are.
    references: concat!(
        with_family!(),
        ",
        keys AS (
            SELECT oid, conparentid, conrelid, confrelid, conkey, confkey, confdeltype
            FROM pg_constraint WHERE contype = 'f' AND confrelid IN (SELECT oid FROM family))
        SELECT nspname AS schema_name, relname AS table_name, k.oid::text AS id,
            CASE confdeltype WHEN 'c' THEN 'CASCADE' WHEN 'n' THEN 'SET NULL'
                WHEN 'd' THEN 'SET DEFAULT' WHEN 'r' THEN 'RESTRICT' ELSE 'NO ACTION' END AS on_delete,
            child.attname AS child_column, parent.attname AS parent_column,
            NOT EXISTS (
                WITH RECURSIVE parts AS (
                    SELECT conrelid AS oid UNION SELECT inhrelid FROM pg_inherits
                    JOIN parts ON inhparent = parts.oid WHERE c.relkind = 'p')
                SELECT FROM pg_class leaf JOIN parts USING (oid)
                JOIN pg_attribute a ON a.attrelid = leaf.oid AND a.attname = child.attname
                WHERE leaf.relkind = 'r' AND NOT EXISTS (
                    SELECT FROM pg_index
                    WHERE indrelid = leaf.oid AND indkey[0] = a.attnum AND indisvalid
                    AND (indpred IS NULL OR pg_get_expr(indpred, indrelid)
                        = '(' || quote_ident(a.attname) || ' IS NOT NULL)'))) AS is_indexed,
            (SELECT count(*) FROM family) > 1 AND NOT EXISTS (
                SELECT FROM pg_class whole JOIN pg_namespace s ON s.oid = whole.relnamespace
                WHERE whole.oid = confrelid AND whole.relkind = 'p'
                AND s.nspname = $1 AND whole.relname = $2)
            OR child.attcollation <> parent.attcollation AND (
                SELECT bool_and(collname <> 'default')
                    OR bool_or(to_jsonb(o) @> '{\"collisdeterministic\": false}')
                FROM pg_collation o WHERE o.oid IN (child.attcollation, parent.attcollation)
                HAVING count(*) = 2) IS TRUE AS is_inexact
        FROM keys k
        JOIN pg_class c ON c.oid = conrelid
        JOIN pg_namespace n ON n.oid = relnamespace
        CROSS JOIN unnest(conkey, confkey) AS pair (own, other)
        JOIN pg_attribute child ON child.attrelid = conrelid AND child.attnum = own
        JOIN pg_attribute parent ON parent.attrelid = confrelid AND parent.attnum = other
        WHERE conparentid NOT IN (SELECT oid FROM keys)
        ORDER BY nspname, relname, k.oid"
    ),
    triggers: "
        SELECT prosrc AS source, concat('ON', CASE WHEN tgtype & 4 > 0 THEN ' INSERT' END,
            CASE WHEN tgtype & 8 > 0 THEN ' DELETE' END,
            CASE WHEN tgtype & 16 > 0 THEN ' UPDATE' END) AS events
        FROM pg_trigger
        JOIN pg_class c ON c.oid = tgrelid
        JOIN pg_namespace n ON n.oid = relnamespace
        JOIN pg_proc p ON p.oid = tgfoid
        WHERE nspname = $1 AND relname = $2 AND NOT tgisinternal",
    estimate: Some(concat!(
        with_family!(),
        "
        SELECT sum(reltuples::float8)::bigint FROM pg_class JOIN family USING (oid)
        WHERE relkind = 'r' AND reltuples > 0",
    )),
    own_keys: Some(
        "SELECT string_agg(pg_get_constraintdef(k.oid), ', ' ORDER BY k.oid) FROM pg_constraint k
        JOIN pg_class c ON c.oid = conrelid
        JOIN pg_namespace n ON n.oid = relnamespace
        WHERE nspname = $1 AND relname = $2 AND contype = 'f' AND conparentid = 0",
    ),
    // A domain stands for its base type.
    definitions: "
        WITH RECURSIVE typed AS (
            SELECT attnum, attname, attnotnull, attgenerated <> '' AS is_generated,
                atthasdef OR attidentity <> '' AS has_default, atttypid AS type, atttypmod AS modifier
            FROM pg_attribute
            JOIN pg_class c ON c.oid = attrelid
            JOIN pg_namespace n ON n.oid = relnamespace
            WHERE nspname = $1 AND relname = $2 AND attnum > 0 AND NOT attisdropped
            UNION ALL SELECT attnum, attname, attnotnull OR typnotnull, is_generated,
                has_default OR typdefault IS NOT NULL, typbasetype, typtypmod
            FROM typed JOIN pg_type t ON t.oid = type WHERE typtype = 'd')
        SELECT attname AS name, format_type(type, modifier) AS type_name, '' AS charset,
            CASE WHEN NOT attnotnull THEN 'kept' END AS nulls,
            CASE WHEN is_generated THEN 'generated' WHEN has_default THEN 'default' END AS filling
        FROM typed JOIN pg_type t ON t.oid = type WHERE typtype <> 'd' ORDER BY attnum",
    // A rule's type 3 stands for `INSERT`, and 4 for `DELETE`. The role 0 is `PUBLIC`. The
    // versioning triggers are those of the extensions `temporal_tables` and `periods`.
    traits: Some(concat!(
        with_family!(),
        ",
        parts AS (SELECT relkind, relpersistence FROM pg_class WHERE oid = ANY (ARRAY(TABLE family)))
        SELECT name FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace, LATERAL (VALUES
            ('no transactions', EXISTS (SELECT FROM parts WHERE relkind = 'f')),
            ('unlogged', EXISTS (SELECT FROM parts WHERE relkind = 'r' AND relpersistence <> 'p')),
            ('insert rules', EXISTS (SELECT FROM pg_rewrite WHERE ev_class = c.oid AND ev_type = '3')),
            ('delete rules', EXISTS (SELECT FROM pg_rewrite WHERE ev_class = c.oid AND ev_type = '4')),
            ('no insert policy', row_security_active(c.oid) AND NOT EXISTS (
                SELECT FROM pg_policy, unnest(polroles) AS role
                WHERE polrelid = c.oid AND polpermissive AND polcmd IN ('a', '*')
                AND CASE WHEN role = 0 THEN true ELSE pg_has_role(role, 'USAGE') END)),
            ('versioned', EXISTS (
                SELECT FROM pg_trigger JOIN pg_proc p ON p.oid = tgfoid
                WHERE tgrelid = ANY (ARRAY(TABLE family)) AND tgtype & 8 > 0
                AND tgenabled IN ('O', 'A') AND tgqual IS NULL
                AND (proname = 'versioning' AND tgnargs >= 3
                    OR proname = 'write_history' AND pronamespace = to_regnamespace('periods')))),
            ('heirs', relkind = 'r' AND (SELECT count(*) FROM parts) > 1),
            ('wider heirs', relkind = 'r' AND EXISTS (
                SELECT attname FROM pg_attribute
                WHERE attrelid = ANY (ARRAY(TABLE family)) AND attnum > 0 AND NOT attisdropped
                EXCEPT SELECT attname FROM pg_attribute WHERE attrelid = c.oid))
        ) AS traits (name, applies)
        WHERE nspname = $1 AND relname = $2 AND applies",
    )),
};

const RELATIVES: &str = concat!(
    with_family!(),
    ",
    ancestors AS (
        SELECT c.oid FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
        WHERE nspname = $1 AND relname = $2
        UNION SELECT inhparent FROM pg_inherits JOIN ancestors ON inhrelid = ancestors.oid)
    SELECT nspname AS schema_name, relname AS table_name
    FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
    WHERE c.oid = ANY (ARRAY(TABLE family UNION TABLE ancestors))"
);

const REMOVALS: &str = concat!(
    with_family!(),
    "
    SELECT sum(pg_stat_get_xact_tuples_deleted(oid))::bigint AS rows,
        string_agg(oid || ':' || pg_relation_filenode(oid), ' ') AS files,
        pg_stat_get_xact_tuples_deleted('pg_largeobject_metadata'::regclass) AS large_objects,
        current_setting('track_counts')::bool AS is_counted
    FROM family"
);

/// The `source` of the triggers and rules that every delete from a table sets off.
pub(super) const ON_EVERY_DELETE: &str = "
    SELECT prosrc AS source FROM pg_trigger JOIN pg_proc p ON p.oid = tgfoid
    WHERE tgrelid = $1::text::regclass AND tgtype & 8 > 0 AND NOT tgisinternal
        AND tgenabled IN ('O', 'A') AND tgqual IS NULL
    UNION ALL SELECT pg_get_ruledef(oid) FROM pg_rewrite
    WHERE ev_class = $1::text::regclass AND ev_type = '4' AND ev_enabled IN ('O', 'A')";

/// Follows domains to their base types. A column whose `NOT NULL` is `NOT VALID` can have nulls.
const COLUMNS: &str = "
    WITH RECURSIVE typed AS (
        SELECT attnum, attname, attnotnull AND NOT EXISTS (
            SELECT FROM pg_constraint WHERE conrelid = attrelid AND contype = 'n'
                AND NOT convalidated AND attnum = ANY (conkey)
        ) AS attnotnull, atttypid AS type FROM pg_attribute
        WHERE attrelid = $1::text::regclass AND attnum > 0 AND NOT attisdropped
        UNION ALL SELECT attnum, attname, attnotnull, typbasetype
        FROM typed JOIN pg_type t ON t.oid = type WHERE typtype = 'd')
    SELECT attname, NOT attnotnull AS is_nullable, format_type(type, NULL) AS type_name
    FROM typed JOIN pg_type t ON t.oid = type WHERE typtype <> 'd' ORDER BY attnum";

/// `ORDER BY` can use a column with the default operators and collation, if it is sorted like the
/// first, and either `ASC NULLS LAST` (0) or the reverse (3). A partial index serves if it only
/// leaves out the nulls of its first column.
const INDEXES: &str = "
    SELECT relname, indisprimary, indisunique,
        CASE WHEN opcdefault AND indcollation[n] = a.attcollation AND indoption[n] = indoption[0]
            AND indoption[0] IN (0, 3) THEN a.attname END AS attname
    FROM pg_index
    JOIN pg_class c ON c.oid = indexrelid
    JOIN pg_am m ON m.oid = relam
    CROSS JOIN generate_series(0, indnkeyatts - 1) AS n
    JOIN pg_opclass o ON o.oid = indclass[n]
    LEFT JOIN pg_attribute a ON a.attrelid = indrelid AND a.attnum = indkey[n]
    LEFT JOIN pg_attribute lead ON lead.attrelid = indrelid AND lead.attnum = indkey[0]
    WHERE indrelid = $1::text::regclass AND indisvalid AND amname = 'btree' AND (indpred IS NULL
        OR pg_get_expr(indpred, indrelid) = '(' || quote_ident(lead.attname) || ' IS NOT NULL)')
    ORDER BY relname, n";

pub(super) fn describe(host: &impl Host, db: Db<'_>, name: &Name) -> Result<Table, Error> {
    let quoted = name.quote(db.dialect)?;
    let columns = db.query(host, COLUMNS, [&quoted])?;
    let parts = db.query(host, INDEXES, [&quoted])?;
    let parts: Vec<_> = parts.iter().map(part).collect::<Result<_, _>>()?;
    Ok(Table {
        name: name.clone(),
        columns: columns.iter().map(column).collect::<Result<_, _>>()?,
        indexes: indexes(&parts),
        heap: heap(host, db, name)?,
    })
}

/// A table and those that share rows with it, through partitioning or inheritance.
pub(crate) fn relatives(host: &impl Host, db: Db<'_>, name: &Name) -> Result<Vec<Name>, Error> {
    if db.dialect != Dialect::Postgres {
        return Ok(vec![name.clone()]);
    }
    let rows = db.query(host, RELATIVES, (&name.schema, &name.table))?;
    rows.iter().map(Name::of).collect()
}

/// A count of the rows deleted from these tables. Only its growth within a transaction has a meaning.
pub(crate) fn deleted_rows(host: &impl Host, db: Db<'_>, tables: &[Name]) -> Result<u64, Error> {
    const QUERY: &str = "
        SELECT sum(pg_stat_get_xact_tuples_deleted(c.oid))::bigint
        FROM json_array_elements($1::json) AS name
        JOIN pg_namespace n ON nspname = (name ->> 0)::name
        JOIN pg_class c ON relnamespace = n.oid AND relname = (name ->> 1)::name";
    let names = Vec::from_iter(tables.iter().map(|name| [&name.schema, &name.table]));
    let rows = db.value::<Option<u64>>(host, QUERY, [serde_json::json!(names).to_string()])?;
    Ok(rows.flatten().unwrap_or_default())
}

/// A foreign key has a trigger on the table that it refers to.
pub(super) fn delete_hooks(
    host: &impl Host,
    db: Db<'_>,
    tables: &[Name],
) -> Result<Option<String>, Error> {
    const QUERY: &str = "
        SELECT string_agg(oid::text, ' ' ORDER BY oid) FROM pg_trigger
        WHERE tgrelid = ANY (ARRAY(SELECT json_array_elements_text($1::json)::regclass::oid))
            AND tgtype & 8 > 0 AND tgisinternal";
    let quoted = tables.iter().map(|name| name.quote(db.dialect));
    let quoted: Vec<_> = quoted.collect::<Result<_, _>>()?;
    db.value(host, QUERY, [serde_json::json!(quoted).to_string()])
}

/// What shows the rows that leave some tables, whatever removes them. Only the difference within a
/// transaction has a meaning.
#[derive(Debug, Default)]
pub(crate) struct Removals {
    rows: u64,
    large_objects: u64,
    /// `TRUNCATE` and `DROP` count no rows, but discard one of these.
    files: BTreeSet<String>,
}

impl Removals {
    /// `None` if the server does not count.
    pub(crate) fn read(
        host: &impl Host,
        db: Db<'_>,
        tables: [&Name; 2],
    ) -> Result<Option<Self>, Error> {
        let mut all = Self::default();
        for Name { schema, table } in tables {
            for row in db.query(host, REMOVALS, (schema, table))? {
                if !row.get::<bool>("is_counted")? {
                    return Ok(None);
                }
                all.rows += row.get::<Option<u64>>("rows")?.unwrap_or_default();
                all.large_objects = row.get("large_objects")?;
                let files = text(&row, "files")?;
                all.files
                    .extend(files.split_whitespace().map(str::to_owned));
            }
        }
        Ok(Some(all))
    }

    /// The number of rows and large objects deleted since then, or `None` if a table was emptied or rewritten.
    pub(crate) fn since(&self, earlier: &Self) -> Option<u64> {
        let is_intact = earlier.files.is_subset(&self.files);
        let [now, then] = [self, earlier].map(|counts| counts.rows + counts.large_objects);
        is_intact.then(|| now.saturating_sub(then))
    }
}

fn column(row: &Row) -> Result<Column, Error> {
    let type_name: String = row.get("type_name")?;
    let kind = match type_name.as_str() {
        "timestamp with time zone" => Kind::Instant,
        "timestamp without time zone" => Kind::Local,
        "date" => Kind::Date,
        "integer" | "bigint" | "numeric" | "double precision" => Kind::Number,
        "text" | "character varying" | "character" => Kind::Text,
        _ => Kind::Other,
    };
    Ok(Column {
        name: row.get("attname")?,
        type_name,
        kind,
        is_nullable: row.get("is_nullable")?,
        width: 0,
    })
}

fn part(row: &Row) -> Result<IndexPart, Error> {
    Ok(IndexPart {
        index: row.get("relname")?,
        role: match (row.get("indisprimary")?, row.get("indisunique")?) {
            (true, _) => Role::Primary,
            (false, true) => Role::Unique,
            (false, false) => Role::Plain,
        },
        column: row.get("attname")?,
    })
}
