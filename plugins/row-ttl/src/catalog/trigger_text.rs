//! Reads the source of a trigger. It has no I/O.

use aedile_plugin::sql::Dialect;

use super::Event;

#[derive(Debug, PartialEq, Eq)]
enum Token {
    Word(String),
    Quoted(String),
    Sign(char),
}

impl Token {
    fn is(&self, keyword: &str) -> bool {
        matches!(self, Self::Word(word) if word.eq_ignore_ascii_case(keyword))
    }
}

/// Each statement that seems to write, with the parts of its table's name.
pub(super) fn writes_in(source: &str, dialect: Dialect) -> Vec<(Event, Vec<String>)> {
    const BEFORE_TABLE: [&str; 11] = [
        "only",
        "or",
        "abort",
        "fail",
        "ignore",
        "replace",
        "rollback",
        "low_priority",
        "quick",
        "from",
        "into",
    ];
    let write_at = |tokens: &[Token]| {
        let (verb, rest) = tokens.split_first()?;
        let verbs = [
            ("delete", Event::Delete),
            ("update", Event::Update),
            ("into", Event::Insert),
        ];
        let (_, event) = verbs.into_iter().find(|(word, _)| verb.is(word))?;
        // MySQL's `DELETE alias FROM table`.
        let rest = match rest {
            [_, from, rest @ ..] if event == Event::Delete && from.is("from") => rest,
            _ => rest,
        };
        let is_filler = |token: &Token| BEFORE_TABLE.iter().any(|word| token.is(word));
        let start = rest.iter().position(|token| !is_filler(token))?;
        let name = name_at(&rest[start..], dialect);
        (!name.is_empty()).then_some((event, name))
    };
    let tokens = tokens(source);
    (0..tokens.len())
        .filter_map(|start| write_at(&tokens[start..]))
        .collect()
}

fn name_at(tokens: &[Token], dialect: Dialect) -> Vec<String> {
    let mut parts = Vec::new();
    for pair in tokens.chunks(2) {
        parts.push(match &pair[0] {
            Token::Word(word) if dialect == Dialect::Postgres => word.to_ascii_lowercase(),
            Token::Word(name) | Token::Quoted(name) => name.clone(),
            Token::Sign(_) => break,
        });
        if pair.get(1) != Some(&Token::Sign('.')) {
            break;
        }
    }
    parts
}

/// Leaves out comments. A string counts as a name, as it can in SQLite.
fn tokens(mut text: &str) -> Vec<Token> {
    let is_in_word = |letter: char| letter.is_alphanumeric() || matches!(letter, '_' | '$');
    let mut tokens = Vec::new();
    while let Some(first) = text.chars().next() {
        let rest = &text[first.len_utf8()..];
        let split = |end| rest.split_once(end).unwrap_or((rest, ""));
        text = match first {
            '-' if rest.starts_with('-') => split("\n").1,
            '/' if rest.starts_with('*') => split("*/").1,
            '"' | '`' | '\'' | '[' => {
                let (name, after) = split(if first == '[' { "]" } else { &text[..1] });
                tokens.push(Token::Quoted(name.to_owned()));
                after
            }
            _ if is_in_word(first) => {
                let after = text.trim_start_matches(is_in_word);
                tokens.push(Token::Word(text[..text.len() - after.len()].to_owned()));
                after
            }
            _ => {
                tokens.extend((!first.is_whitespace()).then_some(Token::Sign(first)));
                rest
            }
        };
    }
    tokens
}

/// The event of SQLite's `CREATE TRIGGER`, which is its first verb.
pub(super) fn event_of(source: &str) -> Option<Event> {
    let event = |token: &Token| Event::ALL.into_iter().find(|event| token.is(event.verb()));
    tokens(source).iter().find_map(event)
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
            (Mysql, "DELETE p FROM `Post` p JOIN q", "Delete Post"),
            (
                Mysql,
                "UPDATE IGNORE a SET b = 1; REPLACE INTO c SET d = 2",
                "Update a, Insert c",
            ),
            (
                Sqlite,
                "update or replace [a b] set c = 1; delete from 'é'",
                "Update a b, Delete é",
            ),
            (Sqlite, "delete from \"open", "Delete open"),
            (Sqlite, "delete from", ""),
        ] {
            assert_eq!(writes(source, dialect), expected, "{source}");
        }
    }
}
