//! Finds the tables and functions that a piece of PostgreSQL's SQL or PL/pgSQL names.

use std::collections::BTreeSet;
use std::iter::Peekable;

use aedile_plugin::sql::Dialect;
use serde::Serialize;

use crate::table::tokens::{Token, tokens};

/// A name as the catalog spells it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(super) struct Mention {
    pub(super) schema: Option<String>,
    pub(super) name: String,
}

/// It can have names that are no table or function, such as an alias or a keyword.
#[derive(Debug, Default)]
pub(super) struct Mentions {
    pub(super) relations: BTreeSet<Mention>,
    pub(super) functions: BTreeSet<Mention>,
    /// Whether it builds a statement from text, which could name anything.
    pub(super) is_dynamic: bool,
    /// Whether it has a word with which a missing row can make it true.
    pub(super) negates: bool,
}

/// The words of [`Mentions::negates`].
const NEGATIONS: [&str; 5] = ["not", "all", "except", "false", "count"];
/// How the names of compiled functions start that run a statement, or read a table, named in a string.
const TEXT_RUNNERS: [&str; 5] = [
    "query_to_xml",
    "table_to_xml",
    "schema_to_xml",
    "crosstab",
    "dblink",
];

/// The place of a token within its parentheses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    BeforeTable,
    /// In a `FROM` clause, where a comma starts another table.
    AfterTable,
    Elsewhere,
}

pub(super) fn mentions(text: &str) -> Mentions {
    let mut found = Mentions::default();
    let (mut place, mut outer) = (Place::Elsewhere, Vec::new());
    let mut tokens = tokens(text, Dialect::Postgres).peekable();
    let mut previous = Token::Symbol(';');
    while let Some(token) = tokens.next() {
        let keyword = match &token {
            Token::Word(word) => word.as_str(),
            _ => "",
        };
        let follows = |word: &str| matches!(&previous, Token::Word(found) if found == word);
        // Where nothing follows it, it is the name of a column.
        let has_operand = !matches!(
            tokens.peek(),
            None | Some(Token::Symbol('=' | '<' | '>' | ')' | ','))
        );
        found.is_dynamic |= keyword == "execute" && has_operand;
        found.negates |= NEGATIONS.contains(&keyword) && !follows("is");
        place = match (&token, keyword, place) {
            (_, "from", _) if follows("distinct") => place,
            (_, "from" | "join" | "table", _) => Place::BeforeTable,
            (_, "only" | "lateral", Place::BeforeTable) => place,
            (_, "select" | "where" | "group" | "order", _) => Place::Elsewhere,
            (Token::Symbol(';'), ..) => Place::Elsewhere,
            (Token::Symbol(','), _, Place::AfterTable) => Place::BeforeTable,
            (Token::Symbol('(' | '['), _, Place::BeforeTable) => {
                outer.push(Place::AfterTable);
                place
            }
            (Token::Symbol('(' | '['), ..) => {
                outer.push(place);
                Place::Elsewhere
            }
            (Token::Symbol(')' | ']'), ..) => outer.pop().unwrap_or(place),
            (Token::Symbol(_), ..) => place,
            (Token::Word(first) | Token::Quoted(first), ..) => {
                let mention = qualified(first.clone(), &mut tokens);
                if tokens.peek() == Some(&Token::Symbol('(')) {
                    found.is_dynamic |= TEXT_RUNNERS
                        .iter()
                        .any(|runner| mention.name.starts_with(runner));
                    found.functions.insert(mention);
                } else if place == Place::BeforeTable {
                    found.relations.insert(mention);
                } else if mention.schema.is_some() || previous == Token::Symbol('.') {
                    // `mail.is_held` can mean `is_held(mail)`.
                    let schema = None;
                    found.functions.insert(Mention { schema, ..mention });
                }
                match place {
                    Place::BeforeTable => Place::AfterTable,
                    _ => place,
                }
            }
        };
        previous = token;
    }
    found
}

/// Reads the rest of a name with dots.
fn qualified(first: String, tokens: &mut Peekable<impl Iterator<Item = Token>>) -> Mention {
    let (mut schema, mut name) = (None, first);
    while tokens.next_if_eq(&Token::Symbol('.')).is_some()
        && let Some(Token::Word(next) | Token::Quoted(next)) =
            tokens.next_if(|token| !matches!(token, Token::Symbol(_)))
    {
        schema = Some(std::mem::replace(&mut name, next));
    }
    Mention { schema, name }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spelled(mentions: &BTreeSet<Mention>) -> String {
        let spell = |Mention { schema, name }: &Mention| match schema {
            Some(schema) => format!("{schema}.{name}"),
            None => name.clone(),
        };
        mentions.iter().map(spell).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn tables_are_found_wherever_a_query_can_have_them() {
        for (text, relations) in [
            ("id NOT IN (SELECT mail FROM Holds)", "holds"),
            (r#"x IN (TABLE db.legal . "Ho""lds")"#, "legal.Ho\"lds"),
            ("EXISTS (SELECT FROM a x, ONLY (b), f(1, z) y, c)", "a b c"),
            (
                "EXISTS (SELECT FROM a JOIN b ON x = ARRAY[y, z], c)",
                "a b c",
            ),
            ("EXISTS (SELECT FROM ((a JOIN b USING (x, y))), c)", "a b c"),
            ("EXISTS (SELECT FROM (SELECT x, y FROM a) s, b)", "a b"),
            (
                "PERFORM 1 FROM -- it's (\n /* /* where */ */ a; f(x, y)",
                "a",
            ),
            (r"x := $t$ it's $t$ || E'\'' || $1; SELECT 'é' FROM a", "a"),
        ] {
            assert_eq!(spelled(&mentions(text).relations), relations, "{text}");
        }
    }

    #[test]
    fn columns_and_strings_are_no_tables() {
        let text = "mails.holds IS DISTINCT FROM holds AND note <> 'from holds' \
            AND x IN (SELECT a, holds FROM t ORDER BY a, holds)";
        assert_eq!(spelled(&mentions(text).relations), "t");
    }

    #[test]
    fn calls_and_dynamic_statements_are_found() {
        let found = mentions("legal.is_held(id) OR t.a OR (t).b OR execute = 1");
        assert_eq!(spelled(&found.functions), "a b or legal.is_held");
        assert!(!found.is_dynamic);
        assert!(mentions("query_to_xml('TABLE a', true, true, '') IS NULL").is_dynamic);
        assert!(mentions("BEGIN EXECUTE format('TABLE %I', t); END").is_dynamic);
    }

    #[test]
    fn a_test_for_null_is_no_negation() {
        assert!(!mentions("a IS NOT NULL AND a IN (TABLE members)").negates);
        assert!(mentions("NOT (a IN (TABLE holds))").negates);
    }
}
