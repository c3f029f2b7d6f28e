//! What a login on MySQL may not see, and the statements that give a login more.
//!
//! MySQL's catalog leaves out the keys of a table on which the login has no privilege, and the
//! triggers of one on which it lacks `TRIGGER`.

use aedile_plugin::Host;
use aedile_plugin::sql::{Dialect, Error};

use super::{Name, mysql};
use crate::db::{Db, tolerate};
use crate::table::tokens::{Token, tokens};

/// What shows all keys and triggers.
const SEEING: [&str; 2] = ["SELECT", "TRIGGER"];

/// A line of `SHOW GRANTS` about whole databases.
#[derive(Debug, PartialEq)]
struct WideGrant {
    /// Whether it is MySQL's exception to a privilege on all databases.
    is_revoked: bool,
    privileges: Vec<Token>,
    /// A pattern for `LIKE`.
    schemas: String,
}

impl WideGrant {
    fn parse(line: &str) -> Option<Self> {
        let tokens: Vec<_> = tokens(line, Dialect::Mysql).collect();
        let (verb, rest) = tokens.split_first()?;
        let (privileges, object) = rest.split_at(rest.iter().position(|token| token.is("on"))?);
        let [_, schemas, Token::Symbol('.'), Token::Symbol('*'), ..] = object else {
            return None;
        };
        Some(Self {
            is_revoked: verb.is("revoke"),
            privileges: privileges.to_vec(),
            schemas: schemas.name().unwrap_or("%").to_owned(),
        })
    }

    fn has(&self, privilege: &str) -> bool {
        (self.privileges.iter()).any(|token| token.is(privilege) || token.is("all"))
    }
}

/// Whether the login has these privileges on a whole database. Only `SHOW GRANTS` includes its roles.
fn has_all(host: &impl Host, db: Db<'_>, schema: &str, wanted: &[&str]) -> Result<bool, Error> {
    let mut grants = Vec::new();
    for row in db.query(host, "SHOW GRANTS", ())? {
        let line = row.get_at::<Vec<u8>>(0)?;
        if let Some(grant) = WideGrant::parse(&String::from_utf8_lossy(&line))
            && ([schema, "%"].contains(&grant.schemas.as_str())
                || db.value(host, "SELECT ? LIKE ?", (schema, &grant.schemas))? == Some(true))
        {
            grants.push(grant);
        }
    }
    Ok(wanted.iter().all(|privilege| {
        let mut about = grants
            .iter()
            .filter(|grant| grant.has(privilege))
            .peekable();
        about.peek().is_some() && about.all(|grant| !grant.is_revoked)
    }))
}

/// Whether a schema can have tables, and so foreign keys, that the login does not see.
pub(crate) fn may_hide_tables(host: &impl Host, db: Db<'_>, schema: &str) -> Result<bool, Error> {
    Ok(db.dialect == Dialect::Mysql
        && tolerate(has_all(host, db, schema, &["SELECT"]))? != Some(true))
}

/// The statement that lets the login see all keys and triggers of a schema, unless it does.
pub(crate) fn grant_to_see(
    host: &impl Host,
    db: Db<'_>,
    schema: &str,
) -> Result<Option<String>, Error> {
    if db.dialect != Dialect::Mysql || has_all(host, db, schema, &SEEING)? {
        return Ok(None);
    }
    let object = format!("{}.*", db.dialect.quote(schema)?);
    grant(host, db, &SEEING.join(", "), &object).map(Some)
}

/// A table whose deletes cascade to this one, directly or not, and whose own keys the login cannot
/// see. Only through such a table could a hidden cascade arrive.
pub(crate) fn hidden_parent(
    host: &impl Host,
    db: Db<'_>,
    table: &Name,
) -> Result<Option<Name>, Error> {
    if db.dialect != Dialect::Mysql {
        return Ok(None);
    }
    let (mut reached, mut next) = (vec![table.clone()], 0);
    while let Some(current) = reached.get(next).cloned() {
        next += 1;
        let definition = mysql::definition(host, db, &current)?;
        if definition.is_none() && may_hide_tables(host, db, &current.schema)? {
            return Ok(Some(current));
        }
        for parent in mysql::cascading_parents(&definition.unwrap_or_default(), &current.schema) {
            if !reached.contains(&parent) {
                reached.push(parent);
            }
        }
    }
    Ok(None)
}

/// The statement that gives the login privileges on a quoted object.
pub(crate) fn grant(
    host: &impl Host,
    db: Db<'_>,
    privileges: &str,
    object: &str,
) -> Result<String, Error> {
    let account = db.value::<Vec<u8>>(host, "SELECT CURRENT_USER", ())?;
    let account = String::from_utf8_lossy(&account.unwrap_or_default()).into_owned();
    let login = match account.rsplit_once('@') {
        Some((user, host)) if db.dialect == Dialect::Mysql => {
            format!("{}@{}", db.dialect.quote(user)?, db.dialect.quote(host)?)
        }
        _ => db.dialect.quote(&account)?,
    };
    Ok(format!("GRANT {privileges} ON {object} TO {login}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_privilege_on_whole_databases_counts() {
        for (line, expected) in [
            ("GRANT ALL PRIVILEGES ON *.* TO `a`@`%`", Some(("%", false))),
            (
                r"GRANT SELECT, TRIGGER ON `app\_%`.* TO `role`",
                Some((r"app\_%", false)),
            ),
            (
                "REVOKE TRIGGER ON `app`.* FROM `a`@`%`",
                Some(("app", true)),
            ),
            ("GRANT SELECT ON `app`.* TO `trigger`@`%`", None),
            ("GRANT TRIGGER ON `app`.`t` TO `a`@`%`", None),
            ("GRANT `trigger` TO `a`@`%`", None),
        ] {
            let grant = WideGrant::parse(line).filter(|grant| grant.has("TRIGGER"));
            let found = grant
                .as_ref()
                .map(|grant| (&*grant.schemas, grant.is_revoked));
            assert_eq!(found, expected, "{line}");
        }
    }
}
