//! What PostgreSQL's catalog says about policies, views and functions.

use std::collections::BTreeSet;

use aedile_plugin::Host;
use aedile_plugin::sql::{Error, Row};

use super::names::Mention;
use crate::db::Db;
use crate::table::catalog::Name;

/// A role, or `None` for the login.
pub(super) type Role = Option<String>;

/// The rows of a table that policies leave to a role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    All,
    Some,
    /// No policy admits the role.
    None,
}

/// Where a name without a schema can be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lookup {
    SearchPath,
    /// A function has set its own search path.
    AnySchema,
}

/// A table or a view.
#[derive(Debug)]
pub(super) struct Relation {
    pub(super) name: Name,
    pub(super) reads: Access,
    pub(super) deletes: Access,
    /// A view's query.
    pub(super) query: Option<String>,
    /// A view's owner, unless it reads as its user.
    pub(super) definer: Role,
}

#[derive(Debug)]
pub(super) struct Function {
    pub(super) name: Name,
    /// `None` in a language other than SQL and PL/pgSQL.
    pub(super) source: Option<String>,
    /// Its owner, unless it runs as its caller.
    pub(super) definer: Role,
    /// `None` if it keeps its caller's search path.
    pub(super) lookup: Option<Lookup>,
}

/// Whether a row of `pg_policy` applies to a role. The role 0 is `PUBLIC`.
macro_rules! policy_binds {
    ($role:literal) => {
        concat!(
            "EXISTS (SELECT FROM unnest(polroles) AS role ",
            "WHERE CASE WHEN role = 0 THEN true ELSE pg_has_role(",
            $role,
            ", role, 'USAGE') END)"
        )
    };
}

/// Takes a role or null. Gives the columns of a [`Relation`]. It needs a `WHERE` clause.
const RELATIONS: &str = concat!("
    SELECT nspname AS schema_name, relname AS table_name,
        coalesce(CASE WHEN is_bound THEN access.reads END, 'all') AS reads,
        coalesce(CASE WHEN is_bound THEN access.deletes END, 'all') AS deletes,
        CASE WHEN relkind IN ('v', 'm') THEN pg_get_viewdef(c.oid) END AS query,
        CASE WHEN relkind IN ('v', 'm') AND NOT EXISTS (
            SELECT FROM pg_options_to_table(reloptions)
            WHERE CASE WHEN option_name = 'security_invoker' THEN option_value::boolean END)
        THEN pg_get_userbyid(relowner) END AS definer
    FROM pg_class c
    JOIN pg_namespace n ON n.oid = relnamespace
    JOIN pg_roles r ON rolname = coalesce($1::name, current_user)
    CROSS JOIN LATERAL (
        SELECT relrowsecurity AND NOT rolsuper AND NOT rolbypassrls
            AND (relforcerowsecurity OR NOT pg_has_role(r.oid, relowner, 'USAGE')) AS is_bound) bound
    CROSS JOIN LATERAL (
        SELECT min(rows) FILTER (WHERE command = 'r') AS reads,
            min(rows) FILTER (WHERE command = 'd') AS deletes
        FROM unnest(ARRAY['r', 'd']) AS command, LATERAL (
            SELECT CASE WHEN count(*) FILTER (WHERE polpermissive) = 0 THEN 'none'
                WHEN bool_or(polpermissive AND is_open) AND bool_and(polpermissive OR is_open)
                THEN 'all' ELSE 'some' END AS rows
            FROM pg_policy, LATERAL (SELECT pg_get_expr(polqual, polrelid) = 'true' AS is_open) qual
            WHERE polrelid = c.oid AND polcmd::text IN (command, '*') AND polqual IS NOT NULL
            AND ", policy_binds!("r.oid"), ") policies) access");

/// Gives the columns of a [`Function`], except for compiled ones. It needs a further condition.
const FUNCTIONS: &str = "
    SELECT nspname AS schema_name, proname AS table_name,
        CASE WHEN lanname NOT IN ('sql', 'plpgsql') THEN NULL
            WHEN prosrc = '' THEN pg_get_functiondef(p.oid) ELSE prosrc END AS source,
        CASE WHEN prosecdef THEN pg_get_userbyid(proowner) END AS definer,
        EXISTS (SELECT FROM unnest(proconfig) s WHERE s LIKE 'search_path=%') AS sets_search_path
    FROM pg_proc p
    JOIN pg_namespace n ON n.oid = pronamespace
    JOIN pg_language l ON l.oid = prolang
    WHERE lanname NOT IN ('c', 'internal') AND nspname <> 'pg_catalog'";

/// Takes a quoted table. Gives the conditions of the policies that bind the login's deletes.
const POLICIES: &str = concat!(
    "
    SELECT pg_get_expr(polqual, polrelid) FROM pg_policy
    WHERE polrelid = $1::text::regclass AND row_security_active(polrelid)
        AND polcmd IN ('r', 'd', '*') AND polqual IS NOT NULL
        AND ",
    policy_binds!("current_user")
);

/// Whether a trigger can refuse a row. In its type, the bit 2 stands for `BEFORE`, and 8 for `DELETE`.
const REFUSES: &str = r"
    prosrc ~* '\mraise\M(?!\s+(debug|log|info|notice|warning)\M)'
    OR tgtype & 2 > 0 AND prosrc ~* '\mreturn\M[^;]*\m(null|case)\M'";

/// The tables and views that these names can mean, as a role sees them.
pub(super) fn relations(
    host: &impl Host,
    db: Db<'_>,
    (names, lookup): (&BTreeSet<Mention>, Lookup),
    role: &Role,
) -> Result<Vec<Relation>, Error> {
    let query = format!(
        "SELECT found.* FROM json_to_recordset($2::json) AS wanted (schema name, name name), \
         LATERAL ({RELATIONS} WHERE relname = wanted.name AND coalesce( \
         nspname = wanted.schema, $3::boolean OR pg_table_is_visible(c.oid)) OFFSET 0) found"
    );
    if names.is_empty() {
        return Ok(Vec::new());
    }
    let rows = db.query(
        host,
        &query,
        (role, json(names), lookup == Lookup::AnySchema),
    )?;
    rows.iter().map(relation).collect()
}

/// Any table that a role can read, but perhaps not completely.
pub(super) fn any_filtered(
    host: &impl Host,
    db: Db<'_>,
    role: &Role,
) -> Result<Option<Name>, Error> {
    let query = format!(
        "SELECT * FROM ({RELATIONS} WHERE relrowsecurity \
         AND has_any_column_privilege(r.oid, c.oid, 'SELECT')) found WHERE reads <> 'all' LIMIT 1"
    );
    db.query(host, &query, [role])?
        .first()
        .map(Name::of)
        .transpose()
}

/// The functions that these names can mean.
pub(super) fn functions(
    host: &impl Host,
    db: Db<'_>,
    (names, lookup): (&BTreeSet<Mention>, Lookup),
) -> Result<Vec<Function>, Error> {
    if names.is_empty() {
        return Ok(Vec::new());
    }
    let query = format!(
        "SELECT found.* FROM json_to_recordset($1::json) AS wanted (schema name, name name), \
         LATERAL ({FUNCTIONS} AND proname = wanted.name AND coalesce( \
         nspname = wanted.schema, $2::boolean OR pg_function_is_visible(p.oid)) OFFSET 0) found"
    );
    let rows = db.query(host, &query, (json(names), lookup == Lookup::AnySchema))?;
    rows.iter().map(function).collect()
}

/// The conditions of a table's policies that apply to this login's deletes.
pub(super) fn policies(host: &impl Host, db: Db<'_>, table: &str) -> Result<Vec<String>, Error> {
    let rows = db.query(host, POLICIES, [table])?;
    rows.iter().map(|row| row.get_at(0)).collect()
}

/// The functions of a table's triggers that can raise an error, or skip the row.
pub(super) fn refusing_triggers(
    host: &impl Host,
    db: Db<'_>,
    table: &str,
) -> Result<Vec<Function>, Error> {
    let query = format!(
        "SELECT found.* FROM pg_trigger, LATERAL ({FUNCTIONS} AND p.oid = tgfoid \
         AND ({REFUSES}) OFFSET 0) found \
         WHERE tgrelid = $1::text::regclass AND tgtype & 8 > 0 AND tgenabled <> 'D'"
    );
    let rows = db.query(host, &query, [table])?;
    rows.iter().map(function).collect()
}

fn function(row: &Row) -> Result<Function, Error> {
    Ok(Function {
        name: Name::of(row)?,
        source: row.get("source")?,
        definer: row.get("definer")?,
        lookup: (row.get::<bool>("sets_search_path")?).then_some(Lookup::AnySchema),
    })
}

fn json(names: &BTreeSet<Mention>) -> String {
    serde_json::json!(names).to_string()
}

fn relation(row: &Row) -> Result<Relation, Error> {
    let access = |column| {
        Ok::<_, Error>(match row.get::<String>(column)?.as_str() {
            "all" => Access::All,
            "some" => Access::Some,
            _ => Access::None,
        })
    };
    Ok(Relation {
        name: Name::of(row)?,
        reads: access("reads")?,
        deletes: access("deletes")?,
        query: row.get("query")?,
        definer: row.get("definer")?,
    })
}
