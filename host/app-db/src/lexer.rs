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
    let mut cursor = Cursor {
        rest: text,
        dialect,
    };
    std::iter::from_fn(move || cursor.token())
}

/// Reads a statement from its start.
#[derive(Clone, Copy)]
pub(crate) struct Cursor<'a> {
    rest: &'a str,
    dialect: Dialect,
}

impl<'a> Cursor<'a> {
    pub(crate) fn new(text: &'a str, dialect: Dialect) -> Self {
        let mut cursor = Self {
            rest: text,
            dialect,
        };
        while cursor.accept(";") {}
        cursor
    }

    pub(crate) fn token(&mut self) -> Option<Token<'a>> {
        let (token, rest) = next_token(skip_blanks(self.rest, self.dialect), self.dialect)?;
        self.rest = rest;
        Some(token)
    }

    /// Passes these keywords and symbols, which are separated by spaces, if all of them follow.
    pub(crate) fn accept(&mut self, phrase: &str) -> bool {
        let mut ahead = *self;
        let follows = phrase.split(' ').all(|expected| match ahead.token() {
            Some(Token::Symbol(symbol)) => expected.chars().eq([symbol]),
            token => token.is_some_and(|token| token.is(expected)),
        });
        if follows {
            *self = ahead;
        }
        follows
    }

    /// Passes the first of these phrases that follows.
    pub(crate) fn accept_any(&mut self, phrases: &[&str]) -> bool {
        phrases.iter().any(|phrase| self.accept(phrase))
    }

    /// Whether the phrase occurs anywhere in the rest.
    pub(crate) fn finds(mut self, phrase: &str) -> bool {
        loop {
            if self.accept(phrase) {
                return true;
            }
            if self.token().is_none() {
                return false;
            }
        }
    }

    /// Passes a name that may be qualified, and returns it as PostgreSQL spells it.
    pub(crate) fn name(&mut self) -> Option<String> {
        let mut parts = Vec::new();
        while parts.is_empty() || self.accept(".") {
            parts.push(match self.token()? {
                Token::Word(word) => word.to_owned(),
                Token::Name(name) => format!("\"{name}\""),
                _ => return None,
            });
        }
        Some(parts.join("."))
    }
}

fn next_token(text: &str, dialect: Dialect) -> Option<(Token<'_>, &str)> {
    let first = text.chars().next()?;
    let rest = &text[first.len_utf8()..];
    let has_escapes = dialect == Dialect::Mysql;
    let is_postgres = dialect == Dialect::Postgres;
    if is_postgres && let Some(string) = dollar_quoted(text) {
        return Some(string);
    }
    Some(match first {
        '\'' => quoted(rest, first, has_escapes, Token::Text),
        'E' | 'e' if is_postgres && rest.starts_with('\'') => {
            quoted(&rest[1..], '\'', true, Token::Text)
        }
        '"' => quoted(rest, first, has_escapes, Token::Name),
        '`' => quoted(rest, first, false, Token::Name),
        '[' if dialect == Dialect::Sqlite => quoted(rest, ']', false, Token::Name),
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

fn is_word(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '_' | '$') || !c.is_ascii()
}

/// PostgreSQL's `$tag$ … $tag$`, if the text starts with it.
fn dollar_quoted(text: &str) -> Option<(Token<'_>, &str)> {
    let after_sign = text.strip_prefix('$')?;
    let (tag, rest) = after_sign.split_at(after_sign.find(|c| c == '$' || !is_word(c))?);
    let body = rest.strip_prefix('$')?;
    if tag.starts_with(|c: char| c.is_ascii_digit()) {
        return None;
    }
    let delimiter = &text[..text.len() - body.len()];
    let (contents, rest) = body.split_once(delimiter).unwrap_or((body, ""));
    Some((Token::Text(contents), rest))
}

fn quoted<'a>(
    text: &'a str,
    close: char,
    has_escapes: bool,
    token: fn(&'a str) -> Token<'a>,
) -> (Token<'a>, &'a str) {
    let mut chars = text.char_indices().peekable();
    while let Some((at, c)) = chars.next() {
        if c == '\\' && has_escapes {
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
