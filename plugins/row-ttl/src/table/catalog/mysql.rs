//! The catalog of MySQL and MariaDB.

use std::collections::BTreeSet;

use aedile_plugin::Host;
use aedile_plugin::sql::{Dialect, Error, Row};

use super::{Action, Column, IndexPart, Kind, Name, Queries, Role, Table, indexes, text};
use crate::db::{Db, tolerate};
use crate::table::tokens::{Token, tokens};

pub(super) const QUERIES: Queries = Queries {
    locate: "
        SELECT table_schema AS schema_name, table_name AS table_name,
            table_type IN ('BASE TABLE', 'SYSTEM VERSIONED') AS is_table
        FROM information_schema.tables
        WHERE table_schema = COALESCE(?, DATABASE()) AND table_name = ?",
    // MySQL requires an index for each key.
    references: "
        SELECT k.table_schema AS schema_name, k.table_name AS table_name, k.constraint_name AS id,
            r.delete_rule AS on_delete, k.column_name AS child_column,
            k.referenced_column_name AS parent_column, TRUE AS is_indexed, FALSE AS is_inexact
        FROM information_schema.key_column_usage k
        LEFT JOIN information_schema.referential_constraints r
            ON r.constraint_schema = k.constraint_schema AND r.table_name = k.table_name
            AND r.constraint_name = k.constraint_name
        WHERE CAST(k.referenced_table_schema AS BINARY) = ?
            AND CAST(k.referenced_table_name AS BINARY) = ?
        ORDER BY k.table_schema, k.table_name, k.constraint_name, k.ordinal_position",
    triggers: "
        SELECT action_statement AS source, event_manipulation AS events
        FROM information_schema.triggers WHERE event_object_schema = ? AND event_object_table = ?",
    estimate: Some(
        "SELECT table_rows FROM information_schema.tables WHERE table_schema = ? AND table_name = ?",
    ),
    own_keys: None,
    definitions: "
        SELECT column_name AS name, column_type AS type_name, character_set_name AS charset,
            CASE WHEN extra LIKE '%auto_increment%' THEN 'replaced' WHEN is_nullable = 'YES' THEN 'kept'
                WHEN data_type = 'timestamp' THEN 'replaced' END AS nulls,
            CASE WHEN generation_expression <> '' THEN 'generated'
                WHEN column_default IS NOT NULL OR extra LIKE '%auto_increment%' OR data_type = 'enum'
                THEN 'default' END AS filling
        FROM information_schema.columns WHERE table_schema = ? AND table_name = ?
        ORDER BY ordinal_position",
    traits: Some(
        "SELECT name FROM information_schema.tables,
            (SELECT 'no transactions' AS name UNION ALL SELECT 'versioned') AS traits
        WHERE table_schema = ? AND table_name = ? AND CASE name
            WHEN 'versioned' THEN table_type = 'SYSTEM VERSIONED'
            ELSE engine <> 'InnoDB' AND engine NOT IN (
                SELECT engine FROM information_schema.engines
                WHERE transactions = 'YES' AND xa = 'YES') END",
    ),
};

const COLUMNS: &str = "
    SELECT column_name AS name, data_type AS type_name, is_nullable = 'YES' AS is_nullable,
        GREATEST(4 * character_maximum_length, character_octet_length) AS width
    FROM information_schema.columns WHERE table_schema = ? AND table_name = ?
    ORDER BY ordinal_position";

/// Reads a key's rule from its table's definition, which MariaDB shows to more logins than the rule.
pub(super) fn declared_action(
    host: &impl Host,
    db: Db<'_>,
    child: &Name,
    key: &str,
) -> Result<Action, Error> {
    let definition = definition(host, db, child)?.unwrap_or_default();
    Ok(action_in(&definition, &db.dialect.quote(key)?))
}

/// A table's `CREATE TABLE` without its next number, if the login may see that.
pub(super) fn definition(
    host: &impl Host,
    db: Db<'_>,
    table: &Name,
) -> Result<Option<String>, Error> {
    let show = format!("SHOW CREATE TABLE {}", table.quote(db.dialect)?);
    let rows = tolerate(db.query(host, &show, ()))?;
    let Some(row) = rows.as_deref().and_then(<[Row]>::first) else {
        return Ok(None);
    };
    let definition = text(row, "Create Table")?;
    let words = (definition.split(' ')).filter(|word| !word.starts_with("AUTO_INCREMENT="));
    Ok(Some(words.collect::<Vec<_>>().join(" ")))
}

/// Adds the source of a schema's routines that these sources name, directly or through others.
pub(super) fn add_routines(
    host: &impl Host,
    db: Db<'_>,
    schema: &str,
    sources: &mut Vec<String>,
) -> Result<(), Error> {
    const READABLE: &str = "
        FROM information_schema.routines WHERE routine_schema = ? AND routine_definition IS NOT NULL";
    let names = format!("SELECT DISTINCT routine_name AS name {READABLE}");
    let bodies = format!("SELECT routine_definition AS source {READABLE} AND routine_name = ?");
    let mut unseen = BTreeSet::new();
    for row in db.query(host, &names, [schema])? {
        unseen.insert(text(&row, "name")?.to_lowercase());
    }
    let mut next = 0;
    while let Some(source) = sources.get(next).cloned() {
        next += 1;
        for token in tokens(&source, Dialect::Mysql) {
            if let Some(name) = token.name()
                && unseen.remove(&name.to_lowercase())
            {
                for row in db.query(host, &bodies, (schema, name))? {
                    sources.push(text(&row, "source")?);
                }
            }
        }
    }
    Ok(())
}

fn action_in(definition: &str, quoted_key: &str) -> Action {
    let start = format!("  CONSTRAINT {quoted_key} FOREIGN KEY ");
    let line = definition.lines().find(|line| line.starts_with(&start));
    let Some((_, rules)) = line.and_then(|line| line.rsplit_once(')')) else {
        return Action::Unknown;
    };
    let rules = rules.trim_end_matches(',');
    let on_delete = rules
        .split_once(" ON UPDATE ")
        .map_or(rules, |(own, _)| own);
    Action::of(on_delete.strip_prefix(" ON DELETE ").unwrap_or("RESTRICT"))
}

/// The tables whose deletes cascade to the one with this definition, which is in `schema`.
pub(super) fn cascading_parents(definition: &str, schema: &str) -> Vec<Name> {
    let parent = |line: &str| {
        let tokens: Vec<_> = tokens(line, Dialect::Mysql).collect();
        let cascades = |pair: &[Token]| pair[0].is("delete") && pair[1].is("cascade");
        let start = tokens.iter().position(|token| token.is("references"))?;
        let (schema, table) = match &tokens[start + 1..] {
            [first, Token::Symbol('.'), second, ..] => (first.name()?, second.name()?),
            rest => (schema, rest.first()?.name()?),
        };
        tokens.windows(2).any(cascades).then(|| Name {
            schema: schema.to_owned(),
            table: table.to_owned(),
        })
    };
    definition.lines().filter_map(parent).collect()
}

pub(super) fn describe(host: &impl Host, db: Db<'_>, name: &Name) -> Result<Table, Error> {
    let columns = db.query(host, COLUMNS, (&name.schema, &name.table))?;
    // The information schema has different columns on each server.
    let show = format!("SHOW INDEX FROM {}", name.quote(db.dialect)?);
    let parts = db.query(host, &show, ())?;
    let parts: Vec<_> = parts.iter().map(part).collect::<Result<_, _>>()?;
    Ok(Table {
        name: name.clone(),
        columns: columns.iter().map(column).collect::<Result<_, _>>()?,
        indexes: indexes(&parts),
        heap: None,
    })
}

fn column(row: &Row) -> Result<Column, Error> {
    let type_name = text(row, "type_name")?;
    let kind = match type_name.as_str() {
        "timestamp" => Kind::Instant,
        "datetime" => Kind::Local,
        "date" => Kind::Date,
        "int" | "bigint" | "decimal" | "double" => Kind::Number,
        "char" | "varchar" | "tinytext" | "text" | "mediumtext" | "longtext" => Kind::Text,
        "enum" | "set" | "bit" => Kind::Numbered,
        _ => Kind::Other,
    };
    Ok(Column {
        name: text(row, "name")?,
        type_name,
        kind,
        is_nullable: row.get("is_nullable")?,
        width: row.get::<Option<u64>>("width")?.unwrap_or_default(),
    })
}

fn part(row: &Row) -> Result<IndexPart, Error> {
    let has = |column, value: &str| text(row, column).is_ok_and(|found| found == value);
    let is_usable = has("Index_type", "BTREE")
        && row.get::<Option<u64>>("Sub_part")?.is_none()
        && !has("Visible", "NO")
        && !has("Ignored", "YES");
    let (index, column) = (text(row, "Key_name")?, text(row, "Column_name")?);
    Ok(IndexPart {
        role: match (index.as_str(), row.get("Non_unique")?) {
            ("PRIMARY", _) => Role::Primary,
            (_, false) => Role::Unique,
            (_, true) => Role::Plain,
        },
        index,
        column: (is_usable && !column.is_empty()).then_some(column),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_key_has_its_own_rule() {
        let definition = "CREATE TABLE `c` (
  CONSTRAINT `a` FOREIGN KEY (`n`) REFERENCES `t` (`n`) ON UPDATE CASCADE,
  CONSTRAINT `b` FOREIGN KEY (`n`) REFERENCES `t` (`n`) ON DELETE SET NULL ON UPDATE CASCADE,
  CONSTRAINT `c` FOREIGN KEY (`n`) REFERENCES `t` (`n`) ON DELETE CASCADE
)";
        let actions = ["`a`", "`b`", "`c`", "`d`"].map(|key| action_in(definition, key));
        use Action::{Cascade, Reset, Restrict, Unknown};
        assert_eq!(actions, [Restrict, Reset, Cascade, Unknown]);
    }

    #[test]
    fn only_a_key_that_cascades_leads_to_a_parent() {
        let definition = "CREATE TABLE `c` (
  `references` int COMMENT 'references x on delete cascade',
  CONSTRAINT `a` FOREIGN KEY (`n`) REFERENCES `t` (`n`) ON UPDATE CASCADE,
  CONSTRAINT `b` FOREIGN KEY (`n`) REFERENCES `u` (`n`) ON DELETE CASCADE,
  CONSTRAINT `c` FOREIGN KEY (`n`) REFERENCES `other`.`v``w` (`n`) ON DELETE CASCADE
)";
        let parents = cascading_parents(definition, "app");
        assert!((parents.iter().map(Name::to_string)).eq(["app.u", "other.v`w"]));
    }
}
