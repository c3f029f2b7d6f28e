//! Finds the other roles that can use a table, and keeps them from a new one.

use crate::{Literal, Syntax};

/// A connection that can read a server's catalog.
pub trait Catalog {
    /// Why a query has failed.
    type Error;

    /// The server's syntax.
    fn syntax(&self) -> Syntax;

    /// Runs a query whose result has `N` columns of text.
    fn rows<const N: usize>(
        &mut self,
        query: String,
    ) -> impl Future<Output = Result<Vec<[String; N]>, Self::Error>> + Send;
}

/// Who holds a privilege.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Grantee {
    /// `PUBLIC`, or the anonymous account of MariaDB and MySQL.
    Everyone(String),
    /// A role that sessions only switch to, as a gateway does for web requests.
    Assumed(String),
    /// A role that logs in, or whose privileges such a role inherits.
    Login(String),
}

impl Grantee {
    fn public() -> Self {
        Self::Everyone("PUBLIC".to_owned())
    }

    /// The name, quoted for a statement.
    pub fn name(&self) -> &str {
        let (Self::Everyone(name) | Self::Assumed(name) | Self::Login(name)) = self;
        name
    }
}

/// The most that a role can do to a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TableAccess {
    /// Read rows.
    Read,
    /// Add, change or remove rows.
    Write,
}

/// What each role can do to one table. A role can have several entries.
pub type Grants = Vec<(Grantee, TableAccess)>;

/// The other roles that can use some tables.
#[derive(Clone, Debug)]
pub struct Exposure {
    /// The grants on each table, in the order of the tables.
    pub grants: Vec<Grants>,
    /// MariaDB and MySQL show other accounts only to a user who may read the database `mysql`.
    pub is_complete: bool,
}

/// Which roles lose the right to write that default privileges have given them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Writers {
    /// All but the table's owner.
    All,
    /// Those that sessions only switch to. A role that logs in may be another node's, or PicoMQ's.
    Assumed,
}

/// A PostgreSQL statement that runs `creation`. If that creates the table, PUBLIC loses all privileges
/// on it and on its sequence, and the `writers` all but `SELECT`, which a backup needs.
pub fn create_protected(creation: &str, table: &str, writers: Writers) -> String {
    let spared = match writers {
        Writers::All => "false",
        Writers::Assumed => {
            "EXISTS (SELECT FROM pg_roles r WHERE r.rolcanlogin AND pg_has_role(r.oid, a.grantee, 'USAGE') \
             AND (r.oid = a.grantee OR NOT (r.rolsuper OR r.rolcreaterole)))"
        }
    };
    // Only a row of the catalog that this transaction has written has its id.
    let body = format!(
        "DECLARE granted record; BEGIN {creation}; \
         FOR granted IN SELECT c.oid::regclass AS relation, a.privilege_type, a.grantee \
           FROM pg_class c, aclexplode(c.relacl) a \
           WHERE c.oid IN (SELECT to_regclass({table}) UNION ALL SELECT objid FROM pg_depend \
               WHERE classid = 'pg_class'::regclass AND refobjid = to_regclass({table})) \
             AND c.xmin::text::bigint = txid_current() % 4294967296 \
             AND a.grantee <> c.relowner \
             AND CASE WHEN a.grantee = 0 THEN true ELSE a.privilege_type <> 'SELECT' AND NOT {spared} END \
         LOOP EXECUTE format('REVOKE %s ON %s FROM %s', granted.privilege_type, granted.relation, \
           CASE WHEN granted.grantee = 0 THEN 'PUBLIC' ELSE granted.grantee::regrole::text END); \
         END LOOP; END",
        table = quoted(table)
    );
    format!("DO {}", quoted(&body))
}

fn quoted(text: &str) -> String {
    Syntax::Postgres.encode(Literal::Text(text))
}

/// The roles that can use these tables, other than the connection's own, the owner and administrators.
///
/// # Errors
/// A query has failed.
pub async fn other_roles<C: Catalog>(
    catalog: &mut C,
    tables: &[&str],
) -> Result<Exposure, C::Error> {
    let mut grants = Vec::new();
    let mut is_complete = true;
    match catalog.syntax() {
        Syntax::Sqlite => grants.resize(tables.len(), Grants::new()),
        Syntax::Postgres => {
            for table in tables {
                grants.push(postgres(catalog, table).await?);
            }
        }
        Syntax::Mariadb => {
            is_complete = lists_other_accounts(catalog).await?;
            let own_grants = catalog.rows::<1>("SHOW GRANTS".to_owned()).await?;
            for table in tables {
                grants.push(mariadb(catalog, table, own_grants.as_flattened()).await?);
            }
        }
    }
    Ok(Exposure {
        grants,
        is_complete,
    })
}

/// Omits the table's owner, administrators, this role, and the groups that give it its privileges.
/// Row security without a policy for a role leaves it only `TRUNCATE` and `TRIGGER`.
const POSTGRES: &str = "
    others AS (
        SELECT r.oid, r.rolname, r.rolcanlogin, r.rolbypassrls FROM pg_roles r, target t
        WHERE NOT r.rolcreaterole AND r.rolname !~ '^pg_'
            AND NOT pg_has_role(r.oid, t.relowner, 'USAGE')
            AND (pg_has_role(t.relowner, 'USAGE') OR NOT pg_has_role(r.oid, 'USAGE'))
            AND (r.rolcanlogin OR pg_has_role(r.oid, to_regrole('pg_write_all_data')::oid, 'USAGE') IS NOT TRUE)
        UNION ALL SELECT NULL, 'public', false, false
    ), reach AS (
        SELECT o.oid, o.rolname, t.oid AS relation,
            NOT t.relrowsecurity OR o.rolbypassrls OR EXISTS (
                SELECT 1 FROM pg_policy p, unnest(p.polroles) subject
                WHERE p.polrelid = t.oid AND p.polpermissive
                    AND CASE WHEN subject = 0 THEN true ELSE pg_has_role(o.oid, subject, 'USAGE') END
            ) AS sees_rows
        FROM others o, target t WHERE has_schema_privilege(o.rolname, t.relnamespace, 'USAGE')
    ), allowed AS (
        SELECT oid, rolname,
            sees_rows AND has_any_column_privilege(rolname, relation, 'SELECT') AS may_read,
            has_table_privilege(rolname, relation, 'TRUNCATE, TRIGGER') OR sees_rows AND (
                has_any_column_privilege(rolname, relation, 'INSERT, UPDATE')
                OR has_table_privilege(rolname, relation, 'DELETE')
            ) AS may_write
        FROM reach
    )
    SELECT quote_ident(rolname),
        CASE WHEN oid IS NULL THEN 'public'
            WHEN EXISTS (SELECT 1 FROM others o WHERE o.rolcanlogin AND pg_has_role(o.oid, a.oid, 'USAGE'))
            THEN 'login' ELSE 'assumed' END,
        CASE WHEN may_write THEN 'write' ELSE 'read' END
    FROM allowed a WHERE may_read OR may_write";

async fn postgres<C: Catalog>(catalog: &mut C, table: &str) -> Result<Grants, C::Error> {
    let query = format!(
        "WITH target AS (SELECT oid, relowner, relnamespace, relrowsecurity FROM pg_class \
         WHERE oid = to_regclass({})), {POSTGRES}",
        quoted(table)
    );
    let mut found = Vec::new();
    for [name, kind, access] in catalog.rows(query).await? {
        let grantee = match kind.as_str() {
            "public" => Grantee::public(),
            "login" => Grantee::Login(name),
            _ => Grantee::Assumed(name),
        };
        let access = match access.as_str() {
            "read" => TableAccess::Read,
            _ => TableAccess::Write,
        };
        found.push((grantee, access));
    }
    Ok(found)
}

/// Omits the global privileges of administrators, and of the server's internal accounts.
const MARIADB: &str = "
    SELECT CAST(grantee AS CHAR), CAST(privilege_type AS CHAR), CAST(CURRENT_USER() AS CHAR) FROM (
        SELECT grantee, privilege_type FROM information_schema.schema_privileges
        WHERE DATABASE() LIKE table_schema
        UNION SELECT grantee, privilege_type FROM information_schema.table_privileges
        WHERE table_schema = DATABASE() AND table_name = $1
        UNION SELECT grantee, privilege_type FROM information_schema.column_privileges
        WHERE table_schema = DATABASE() AND table_name = $1
        UNION SELECT grantee, privilege_type FROM information_schema.user_privileges
        WHERE grantee NOT LIKE '''mysql.%' AND grantee NOT IN (
            SELECT grantee FROM information_schema.user_privileges
            WHERE privilege_type IN ('SUPER', 'CREATE USER'))
    ) granted";

async fn lists_other_accounts<C: Catalog>(catalog: &mut C) -> Result<bool, C::Error> {
    const ACCOUNTS: &str =
        "SELECT DISTINCT CAST(grantee AS CHAR) FROM information_schema.user_privileges LIMIT 2";
    Ok(catalog.rows::<1>(ACCOUNTS.to_owned()).await?.len() > 1)
}

async fn mariadb<C: Catalog>(
    catalog: &mut C,
    table: &str,
    own_grants: &[String],
) -> Result<Grants, C::Error> {
    let query = Syntax::Mariadb.inline(MARIADB, &[Literal::HexText(table)]);
    let mut found = Vec::new();
    for [account, privilege, own] in catalog.rows(query).await? {
        let grantee = match user_of(&account) {
            "" => Grantee::Everyone(account),
            "PUBLIC" => Grantee::public(),
            // Nodes on other hosts have accounts of the same name.
            user if user == user_of(&own) => continue,
            _ => Grantee::Login(account),
        };
        if let Some(access) = access_of(&privilege) {
            found.push((grantee, access));
        }
    }
    if let Some(access) = granted_to_public(catalog, table, own_grants).await? {
        found.push((Grantee::public(), access));
    }
    Ok(found)
}

/// MariaDB lists the grants to `PUBLIC` among every user's own.
async fn granted_to_public<C: Catalog>(
    catalog: &mut C,
    table: &str,
    own_grants: &[String],
) -> Result<Option<TableAccess>, C::Error> {
    const MATCHING: &str = "SELECT DATABASE() FROM DUAL WHERE DATABASE() LIKE $1";
    let mut strongest = None;
    for statement in own_grants {
        let Some((databases, access)) = public_grant(statement, table) else {
            continue;
        };
        let query = Syntax::Mariadb.inline(MATCHING, &[Literal::HexText(databases)]);
        if !catalog.rows::<1>(query).await?.is_empty() {
            strongest = strongest.max(Some(access));
        }
    }
    Ok(strongest)
}

/// The pattern of the databases in which a statement opens `table` to `PUBLIC`, and how far.
fn public_grant<'a>(statement: &'a str, table: &str) -> Option<(&'a str, TableAccess)> {
    let grant = statement.trim_end_matches(" WITH GRANT OPTION");
    let grant = grant.strip_prefix("GRANT ")?.strip_suffix(" TO PUBLIC")?;
    let (privileges, object) = grant.split_once(" ON ")?;
    let (databases, tables) = object.rsplit_once('.')?;
    let [databases, tables] = [databases, tables].map(|name| name.trim_matches(['`', '"']));
    let access = privileges.split(", ").filter_map(access_of).max()?;
    let databases = if databases == "*" { "%" } else { databases };
    ["*", table]
        .contains(&tables)
        .then_some((databases, access))
}

/// A list of columns may follow the privilege.
fn access_of(privilege: &str) -> Option<TableAccess> {
    match privilege.split(" (").next()? {
        "SELECT" => Some(TableAccess::Read),
        "ALL PRIVILEGES" | "INSERT" | "UPDATE" | "DELETE" | "DROP" | "ALTER" | "TRIGGER" => {
            Some(TableAccess::Write)
        }
        _ => None,
    }
}

/// The user in `user@host`, with or without quotes.
fn user_of(account: &str) -> &str {
    let user = account.rsplit_once('@').map_or(account, |(user, _)| user);
    user.trim_matches('\'')
}
