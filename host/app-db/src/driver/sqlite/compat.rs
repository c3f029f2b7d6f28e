//! Makes every allowed version of rusqlite behave alike. An embedder's own dependency chooses one.

use crate::Dialect;
use crate::lexer::{Token, tokens};

/// The result of a setter that can fail only in later versions.
pub(super) trait SetterResult {
    fn into_result(self) -> rusqlite::Result<()>;
}

/// A hook, before 0.38.
impl SetterResult for () {
    fn into_result(self) -> rusqlite::Result<()> {
        Ok(())
    }
}

/// A limit, before 0.33.
impl SetterResult for i32 {
    fn into_result(self) -> rusqlite::Result<()> {
        Ok(())
    }
}

impl<T> SetterResult for rusqlite::Result<T> {
    fn into_result(self) -> rusqlite::Result<()> {
        self.map(drop)
    }
}

/// Whether a valid statement is followed by another, which versions before 0.35 would ignore.
pub(super) fn has_second_statement(text: &str) -> bool {
    const SEMICOLON: Token<'_> = Token::Symbol(';');
    const PREFIXES: [&str; 6] = ["EXPLAIN", "QUERY", "PLAN", "CREATE", "TEMP", "TEMPORARY"];
    if !text.contains(';') {
        return false;
    }
    let mut rest = tokens(text, Dialect::Sqlite).skip_while(|token| *token == SEMICOLON);
    let subject = rest.find(|token| !PREFIXES.iter().any(|prefix| token.is(prefix)));
    if subject.is_some_and(|token| token.is("TRIGGER")) {
        // Its body has statements of its own, and ends with `; END`.
        let mut follows_semicolon = false;
        for token in rest.by_ref() {
            if follows_semicolon && token.is("END") {
                break;
            }
            follows_semicolon = token == SEMICOLON;
        }
    }
    rest.skip_while(|token| *token != SEMICOLON)
        .any(|token| token != SEMICOLON)
}
