//! Whether PostgreSQL's figures for a table's size are those of its rows.
//!
//! An extension can keep a table's rows elsewhere. Its files then have any size, and so do the
//! statistics that come from them.

use aedile_plugin::Host;
use aedile_plugin::sql::{Error, Row};

use super::postgres::with_family;
use super::{Heap, Name};
use crate::db::{Db, tolerate};
use crate::read::pages::Location;

/// A smaller table is cheap to read in any order, and the planner would scan all of it each time.
const MIN_PAGES: u64 = 100;

/// Gives no row unless each part is a local heap. Scans of a range of `ctid` need version 14, and a
/// privilege on the whole table. The bit 8 stands for `DELETE`.
const SIZE: &str = concat!(
    with_family!(),
    "
    SELECT count(*) FILTER (WHERE relkind = 'r') AS tables,
        bool_or(relkind = 'p') AS is_partitioned,
        max(pages) AS largest, sum(pages)::bigint AS pages,
        bool_or(relhasrules OR relrowsecurity OR relhastriggers AND EXISTS (
            SELECT FROM pg_trigger WHERE tgrelid = c.oid AND tgtype & 8 > 0)) AS has_delete_hooks,
        bool_or(coalesce(pg_relation_size(reltoastrelid), 0) > 0) AS has_large_values,
        current_setting('server_version_num')::int >= 140000
            AND has_table_privilege((SELECT oid FROM family LIMIT 1), 'SELECT') AS can_scan_pages,
        to_regclass('pg_catalog.pg_dist_partition') IS NOT NULL AS has_citus,
        to_regnamespace('_timescaledb_catalog') IS NOT NULL AS has_timescale
    FROM unnest(ARRAY(TABLE family)) AS member (oid) JOIN pg_class c USING (oid),
        coalesce(pg_relation_size(oid) / current_setting('block_size')::int, 0) AS pages
    HAVING bool_and(relkind = 'p' OR relkind = 'r'
        AND relam IN (0, (SELECT oid FROM pg_am WHERE amname = 'heap')))"
);

/// Each extension's column in [`SIZE`], and a query that gives a row if it manages the table.
const EXTENSIONS: [(&str, &str); 2] = [
    (
        "has_citus",
        concat!(
            with_family!(),
            " SELECT 1 FROM pg_catalog.pg_dist_partition JOIN family ON logicalrelid::oid = family.oid"
        ),
    ),
    (
        "has_timescale",
        "SELECT 1 FROM _timescaledb_catalog.hypertable WHERE schema_name = $1 AND table_name = $2",
    ),
];

fn size(host: &impl Host, db: Db<'_>, name: &Name) -> Result<Option<Row>, Error> {
    let rows = tolerate(db.query(host, SIZE, (&name.schema, &name.table)))?;
    Ok(rows.and_then(|rows| rows.into_iter().next()))
}

/// Whether an extension manages the table, or the login cannot tell.
fn is_managed(host: &impl Host, db: Db<'_>, name: &Name, size: &Row) -> Result<bool, Error> {
    for (is_installed, query) in EXTENSIONS {
        if size.get(is_installed)?
            && tolerate(db.query(host, query, (&name.schema, &name.table)))?
                .is_none_or(|rows| !rows.is_empty())
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether the catalog says that all of the table's rows are in local heaps.
pub(super) fn is_local(host: &impl Host, db: Db<'_>, name: &Name) -> Result<bool, Error> {
    match size(host, db, name)? {
        Some(size) => Ok(!is_managed(host, db, name, &size)?),
        None => Ok(false),
    }
}

/// The table's pages, unless it is better or only possible to read it by an index.
pub(crate) fn heap(host: &impl Host, db: Db<'_>, name: &Name) -> Result<Option<Heap>, Error> {
    let Some(heap) = reported_heap(host, db, name)? else {
        return Ok(None);
    };
    let (table, end) = (name.quote(db.dialect)?, heap.end);
    let query = format!("SELECT ctid::text FROM {table} WHERE ctid >= '({end},0)' LIMIT 1");
    let Some(found) = tolerate(db.value::<String>(host, &query, ()))? else {
        return Ok(None);
    };
    let Some(beyond) = found.and_then(|ctid| Location::parse_all(&ctid, 0).next()) else {
        return Ok(Some(heap));
    };
    // A true size now covers that row, because the table has just grown or been replaced.
    Ok(reported_heap(host, db, name)?.filter(|heap| beyond < Location::page_start(heap.end)))
}

fn reported_heap(host: &impl Host, db: Db<'_>, name: &Name) -> Result<Option<Heap>, Error> {
    let Some(row) = size(host, db, name)? else {
        return Ok(None);
    };
    let heap = Heap {
        tables: row.get("tables")?,
        is_partitioned: row.get("is_partitioned")?,
        end: row.get("largest")?,
        pages: row.get("pages")?,
        has_delete_hooks: row.get("has_delete_hooks")?,
        has_large_values: row.get("has_large_values")?,
    };
    let is_usable =
        heap.pages >= MIN_PAGES && row.get("can_scan_pages")? && !is_managed(host, db, name, &row)?;
    Ok(is_usable.then_some(heap))
}
