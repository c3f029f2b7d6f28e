//! Reads the source of a trigger. It has no I/O.

use aedile_plugin::sql::Dialect;

use super::Event;
use crate::table::tokens::{Token, tokens};

const VERBS: [(&str, Event); 6] = [
    ("insert", Event::Insert),
    ("update", Event::Update),
    ("delete", Event::Delete),
    ("truncate", Event::Delete),
    ("replace", Event::Delete),
    ("replace", Event::Insert),
];

/// The words that can stand between a verb and its table.
const MODIFIERS: &str = "abort delayed fail from high_priority ignore into low_priority only \
                         or quick replace rollback table";

fn is_modifier(token: &Token) -> bool {
    MODIFIERS.split(' ').any(|word| token.is(word))
}

/// Each write that a source seems to have, with the parts of its table's name.
pub(super) fn writes_in(source: &str, dialect: Dialect) -> Vec<(Event, Vec<String>)> {
    let mut all: Vec<_> = tokens(source, dialect).collect();
    if dialect == Dialect::Postgres && source.contains('$') {
        // A dollar quote usually holds a statement for `EXECUTE`.
        all.extend(tokens(&source.replace('$', " "), dialect));
    }
    let mut writes = Vec::new();
    for (position, token) in all.iter().enumerate() {
        for (verb, event) in VERBS.into_iter().filter(|(verb, _)| token.is(verb)) {
            let rest = &all[position + 1..];
            let names = match (dialect, verb) {
                (Dialect::Mysql, "delete") => names_before_where(rest),
                _ => vec![first_name(rest)],
            };
            let names = names.into_iter().filter(|name| !name.is_empty());
            writes.extend(names.map(|name| (event, name)));
        }
    }
    writes
}

/// The history into which a source inserts all these columns of the deleted row. An insert does not
/// count once the source has looked at the row or the session, which may decide whether it happens.
pub(super) fn history_in(source: &str, dialect: Dialect, columns: &[&str]) -> Option<String> {
    const WITNESSES: [&str; 4] = ["old", "current_user", "session_user", "current_setting"];
    let all: Vec<_> = tokens(source, dialect).collect();
    for statement in all.split(|token| *token == Token::Symbol(';')) {
        let start = statement.iter().position(|token| token.is("insert"));
        let (before, insert) = statement.split_at(start.unwrap_or(statement.len()));
        let is_witness = |token: &Token| {
            WITNESSES.iter().any(|word| token.is(word))
                || (dialect == Dialect::Mysql && token.is("user"))
        };
        if before.iter().any(is_witness) {
            return None;
        }
        let table = first_name(insert.get(1..).unwrap_or_default()).join(".");
        if is_history(&table) && has_whole_row(insert, columns) {
            return Some(table);
        }
    }
    None
}

/// Only its name tells a history from an audit log, which is meant to outlast the row.
fn is_history(table: &str) -> bool {
    let name = table.to_lowercase();
    name.contains("histor") || name.ends_with("_hist") || name.ends_with("versions")
}

fn has_whole_row(statement: &[Token], columns: &[&str]) -> bool {
    let mut missing = columns.to_vec();
    for position in (0..statement.len()).filter(|&position| statement[position].is("old")) {
        match &statement[position + 1..] {
            [
                Token::Symbol('.'),
                Token::Word(name) | Token::Quoted(name),
                ..,
            ] => {
                missing.retain(|column| !column.eq_ignore_ascii_case(name));
            }
            _ => return true,
        }
    }
    missing.is_empty()
}

/// Whether SQLite's `CREATE TABLE` lets any write replace rows.
pub(super) fn replaces_on_conflict(definition: &str) -> bool {
    let is_clause = |pair: &[Token]| pair[0].is("conflict") && pair[1].is("replace");
    let tokens: Vec<_> = tokens(definition, Dialect::Sqlite).collect();
    tokens.windows(2).any(is_clause)
}

fn first_name(tokens: &[Token]) -> Vec<String> {
    let start = tokens.iter().position(|token| !is_modifier(token));
    name_at(&tokens[start.unwrap_or(tokens.len())..])
}

/// MySQL can delete from any table of a join, under an alias.
fn names_before_where(tokens: &[Token]) -> Vec<Vec<String>> {
    let is_end = |token: &Token| token.is("where") || *token == Token::Symbol(';');
    let clause = tokens.split(is_end).next().unwrap_or_default();
    let follows_dot = |start: usize| clause[..start].last() == Some(&Token::Symbol('.'));
    (0..clause.len())
        .filter(|&start| !follows_dot(start) && !is_modifier(&clause[start]))
        .map(|start| name_at(&clause[start..]))
        .collect()
}

fn name_at(tokens: &[Token]) -> Vec<String> {
    let mut parts = Vec::new();
    for pair in tokens.chunks(2) {
        parts.push(match &pair[0] {
            Token::Word(name) | Token::Quoted(name) => name.clone(),
            Token::Symbol(_) => break,
        });
        if pair.get(1) != Some(&Token::Symbol('.')) {
            break;
        }
    }
    parts
}

/// The event of SQLite's `CREATE TRIGGER`, which is its first verb.
pub(super) fn event_of(source: &str) -> Option<Event> {
    let event = |token: Token| Event::ALL.into_iter().find(|event| token.is(event.verb()));
    tokens(source, Dialect::Sqlite).find_map(event)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn writes(source: &str, dialect: Dialect) -> String {
        let writes = writes_in(source, dialect).into_iter();
        let writes = writes.map(|(event, parts)| format!("{event:?} {}", parts.join("/")));
        writes.collect::<Vec<_>>().join(", ")
    }

    #[test]
    fn the_first_verb_is_the_event() {
        let source = r#"CREATE TRIGGER "delete" AFTER UPDATE OF a ON t BEGIN DELETE FROM u; END"#;
        assert_eq!(event_of(source), Some(Event::Update));
    }

    #[test]
    fn only_a_whole_row_that_always_goes_to_a_history_is_moved() {
        for (source, is_moved) in [
            ("INSERT INTO t_history SELECT OLD.*, current_user", true),
            ("INSERT INTO history.t VALUES (to_jsonb(OLD))", true),
            (
                "IF TG_OP = 'DELETE' THEN INSERT INTO t_hist VALUES (old.a, old.\"b\"); END IF",
                true,
            ),
            (
                "INSERT INTO t_history VALUES (OLD.a, now()); RETURN OLD",
                false,
            ),
            ("INSERT INTO audit SELECT OLD.*", false),
            ("IF OLD.b THEN INSERT INTO t_history SELECT OLD.*", false),
            (
                "IF current_user = 'jobs' THEN RETURN NULL; END IF; INSERT INTO t_history SELECT OLD.*",
                false,
            ),
        ] {
            let found = history_in(source, Dialect::Postgres, &["a", "b"]);
            assert_eq!(found.is_some(), is_moved, "{source}");
        }
    }

    #[test]
    fn a_write_names_only_its_own_table() {
        use Dialect::{Mysql, Postgres, Sqlite};
        for (dialect, source, expected) in [
            (
                Postgres,
                "DELETE FROM Likes WHERE post = OLD.id",
                "Delete likes",
            ),
            (
                Postgres,
                r#"delete from only App . "A b";"#,
                "Delete app/A b",
            ),
            (
                Postgres,
                "-- don't delete from a\ndelete /* b */ from c",
                "Delete c",
            ),
            (Postgres, "RAISE 'do not delete from t'", ""),
            (
                Postgres,
                "TRUNCATE TABLE a; PERFORM replace(b, c, d)",
                "Delete a",
            ),
            (Mysql, "DELETE FROM a WHERE b; SET c = 1", "Delete a"),
            (
                Mysql,
                "DELETE p FROM q, s.`Post` p",
                "Delete p, Delete q, Delete s/Post, Delete p",
            ),
            (
                Mysql,
                "UPDATE IGNORE a SET b = 1; REPLACE INTO c SET d = 2",
                "Update a, Delete c, Insert c",
            ),
            (
                Sqlite,
                "update or ignore [a b] set c = 1; delete from 'é'",
                "Update a b, Delete é",
            ),
            (Sqlite, "delete from \"open", "Delete open"),
            (Mysql, "# don't\nDELETE /* /* */ FROM `a``b`", "Delete a`b"),
            (Sqlite, "delete from", ""),
        ] {
            assert_eq!(writes(source, dialect), expected, "{source}");
        }
    }
}
