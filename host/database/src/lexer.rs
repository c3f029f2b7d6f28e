//! Splits SQL into tokens, far enough to see what kind of statement it is.

use crate::Dialect;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Token<'a> {
    /// A keyword, number or unquoted identifier.
    Word(&'a str),
    /// The contents of a quoted identifier.
    Name(&'a str),
    /// The contents of a string.
    Text(&'a str),
    /// The start of MySQL's `/*! … */`, whose contents run on some versions.
    ConditionalComment,
    Symbol(char),
}

impl Token<'_> {
    pub(crate) fn is(self, keyword: &str) -> bool {
        matches!(self, Self::Word(word) if word.eq_ignore_ascii_case(keyword))
    }
}

/// The tokens of a statement, without its comments. They are exact up to the first string, whose
/// escapes can depend on the server's settings.
pub(crate) fn tokens(text: &str, dialect: Dialect) -> impl Iterator<Item = Token<'_>> {
    let mut rest = text;
    std::iter::from_fn(move || {
        let (token, after) = next_token(skip_blanks(rest, dialect), dialect)?;
        rest = after;
        Some(token)
    })
}

fn next_token(text: &str, dialect: Dialect) -> Option<(Token<'_>, &str)> {
    let is_word = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '$') || !c.is_ascii();
    let first = text.chars().next()?;
    let rest = &text[first.len_utf8()..];
    Some(match first {
        '\'' => quoted(rest, first, dialect, Token::Text),
        '"' | '`' => quoted(rest, first, dialect, Token::Name),
        '[' if dialect == Dialect::Sqlite => quoted(rest, ']', dialect, Token::Name),
        '/' if rest.starts_with('*') => {
            let is_marker = |c: char| c.is_ascii_digit() || matches!(c, '*' | 'M' | '!');
            (
                Token::ConditionalComment,
                rest.trim_start_matches(is_marker),
            )
        }
        _ if is_word(first) => {
            let (word, rest) = text.split_at(text.find(|c| !is_word(c)).unwrap_or(text.len()));
            (Token::Word(word), rest)
        }
        _ => (Token::Symbol(first), rest),
    })
}

fn quoted<'a>(
    text: &'a str,
    close: char,
    dialect: Dialect,
    token: fn(&'a str) -> Token<'a>,
) -> (Token<'a>, &'a str) {
    let mut chars = text.char_indices().peekable();
    while let Some((at, c)) = chars.next() {
        if c == '\\' && close != '`' && dialect == Dialect::Mysql {
            chars.next();
        } else if c == close && chars.next_if(|&(_, next)| next == close).is_none() {
            return (token(&text[..at]), &text[at + 1..]);
        }
    }
    (token(text), "")
}

fn skip_blanks(mut text: &str, dialect: Dialect) -> &str {
    let is_mysql = dialect == Dialect::Mysql;
    loop {
        text = text.trim_start_matches(|c: char| c.is_whitespace() || c == '\u{feff}');
        let has_dashes = text
            .strip_prefix("--")
            .is_some_and(|rest| !is_mysql || !rest.starts_with(|c| c > ' '));
        if has_dashes || (is_mysql && text.starts_with('#')) {
            let ends_line = |c| c == '\n' || (c == '\r' && dialect == Dialect::Postgres);
            text = text.split_once(ends_line).map_or("", |(_, rest)| rest);
        } else if let Some(comment) = text.strip_prefix("/*")
            && !(is_mysql && (comment.starts_with('!') || comment.starts_with("M!")))
        {
            text = after_comment(comment, dialect);
        } else {
            return text;
        }
    }
}

/// Only PostgreSQL nests comments.
fn after_comment(text: &str, dialect: Dialect) -> &str {
    let (mut depth, mut at) = (1_usize, 0);
    while depth > 0 {
        match text.as_bytes().get(at..at + 2) {
            None => return "",
            Some(b"*/") => (depth, at) = (depth - 1, at + 2),
            Some(b"/*") if dialect == Dialect::Postgres => (depth, at) = (depth + 1, at + 2),
            Some(_) => at += 1,
        }
    }
    &text[at..]
}
