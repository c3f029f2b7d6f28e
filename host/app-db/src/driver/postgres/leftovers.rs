//! Finds the invalid indexes that an interrupted concurrent build leaves. Every write maintains
//! them, `IF NOT EXISTS` takes them for finished, and each further `REINDEX` adds its own.

use super::client::Client;
use crate::concurrent::{Concurrent, Scope};
use crate::{Error, ErrorKind, Value};

/// The end of the names that `REINDEX` gives its copies.
const COPY: &str = "'_cc(new|old)[0-9]*$'";

/// Each invalid index `c` of a table `t`, and whether another session is maintaining that table.
const INVALID: &str = "SELECT c.oid::regclass::text, EXISTS (SELECT FROM pg_catalog.pg_locks \
      WHERE relation = t.oid AND mode = 'ShareUpdateExclusiveLock' AND granted \
      AND database = (SELECT oid FROM pg_catalog.pg_database WHERE datname = current_database())) \
    FROM pg_catalog.pg_index i JOIN pg_catalog.pg_class c ON c.oid = indexrelid \
    JOIN pg_catalog.pg_class t ON indrelid IN (t.oid, t.reltoastrelid) AND t.relkind <> 't' \
    WHERE NOT indisvalid AND c.relkind = 'i'";

/// The relation `$1` and its partitions.
const TREE: &str =
    "(SELECT to_regclass($1) UNION SELECT relid FROM pg_partition_tree(to_regclass($1)))";

/// Fails if an earlier run of this statement may have left any.
pub(super) async fn check(client: &mut Client, statement: &Concurrent) -> Result<(), Error> {
    let Some((condition, names)) = selection(statement) else {
        return Ok(());
    };
    let names: Vec<_> = names.into_iter().map(Value::from).collect();
    let query = format!("{INVALID} AND {condition} ORDER BY 1 LIMIT 20");
    let found = client.ask(&query, &names).await?.rows;
    let indexes = found.iter().filter_map(|row| row.first()?.as_str());
    let drops: Vec<_> = indexes
        .map(|index| format!("DROP INDEX CONCURRENTLY {index};"))
        .collect();
    if drops.is_empty() {
        return Ok(());
    }
    let cure = drops.join(" ");
    if found.iter().any(|row| row.contains(&Value::Boolean(true))) {
        let message = format!(
            "an index is invalid, and another session may still be building it; if it stays \
             invalid, run: {cure}"
        );
        return Err(Error::of_sqlstate("55000", message).with_kind(ErrorKind::Conflict));
    }
    let superuser = if cure.contains(" pg_toast.") {
        " (an index in pg_toast needs a superuser; without one, use REINDEX INDEX)"
    } else {
        ""
    };
    let message =
        format!("an unfinished concurrent build has left an invalid index; run: {cure}{superuser}");
    Err(Error::of_sqlstate("55000", message))
}

/// The condition for the statement's own leftovers, and its parameters.
fn selection(statement: &Concurrent) -> Option<(String, Vec<&str>)> {
    Some(match statement {
        Concurrent::Removal => return None,
        Concurrent::Build {
            table,
            index: Some(index),
        } => (
            "t.oid = to_regclass($1) AND c.relname = (parse_ident($2))[1]::name".to_owned(),
            vec![table, index],
        ),
        // The server chooses a name of this form.
        Concurrent::Build { table, index: None } => (
            "t.oid = to_regclass($1) AND c.relname ~ '_idx[0-9]*$' \
             AND left(c.relname, least(length(t.relname), 20)) = left(t.relname, 20)"
                .to_owned(),
            vec![table],
        ),
        Concurrent::Rebuild(scope) => {
            let (within, names) = copies_within(scope);
            (format!("c.relname ~ {COPY} AND {within}"), names)
        }
    })
}

fn copies_within(scope: &Scope) -> (String, Vec<&str>) {
    match scope {
        Scope::Index(index) => (
            format!(
                "EXISTS (SELECT FROM pg_catalog.pg_index o JOIN pg_catalog.pg_class n \
                 ON n.oid = o.indexrelid WHERE n.oid IN {TREE} AND o.indrelid = i.indrelid \
                 AND n.oid <> c.oid AND starts_with(n.relname, regexp_replace(c.relname, {COPY}, '')))"
            ),
            vec![index],
        ),
        Scope::Table(table) => (format!("t.oid IN {TREE}"), vec![table]),
        Scope::Schema(schema) => (
            "t.relnamespace = to_regnamespace($1)".to_owned(),
            vec![schema],
        ),
        Scope::Database => ("TRUE".to_owned(), Vec::new()),
    }
}
