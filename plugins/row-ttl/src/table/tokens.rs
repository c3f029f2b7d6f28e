//! Splits SQL that a catalog holds, such as the source of a function, into tokens.

use aedile_plugin::sql::Dialect;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Token {
    /// A keyword or an unquoted name. PostgreSQL's is in lower case.
    Word(String),
    /// Outside PostgreSQL, this includes strings, which can serve as names.
    Quoted(String),
    /// PostgreSQL's string is a `'`.
    Symbol(char),
}

impl Token {
    /// Its text, if it can be a name.
    pub(crate) fn name(&self) -> Option<&str> {
        match self {
            Self::Word(name) | Self::Quoted(name) => Some(name),
            Self::Symbol(_) => None,
        }
    }

    pub(crate) fn is(&self, keyword: &str) -> bool {
        matches!(self, Self::Word(word) if word.eq_ignore_ascii_case(keyword))
    }
}

pub(crate) fn tokens(mut text: &str, dialect: Dialect) -> impl Iterator<Item = Token> {
    std::iter::from_fn(move || {
        let token;
        (token, text) = next_token(skip_blanks(text, dialect), dialect)?;
        Some(token)
    })
}

fn next_token(text: &str, dialect: Dialect) -> Option<(Token, &str)> {
    const STRING: Token = Token::Symbol('\'');
    let is_word = |c: char| c.is_ascii_alphanumeric() || c == '_' || !c.is_ascii();
    let first = text.chars().next()?;
    let rest = &text[first.len_utf8()..];
    let is_postgres = dialect == Dialect::Postgres;
    let name = |quote| {
        let (name, rest) = quoted(rest, quote, None);
        (Token::Quoted(name), rest)
    };
    Some(match first {
        '"' => name(first),
        '\'' | '`' if !is_postgres => name(first),
        '[' if !is_postgres => name(']'),
        '\'' => (STRING, quoted(rest, first, None).1),
        'e' | 'E' if is_postgres && rest.starts_with('\'') => {
            (STRING, quoted(&rest[1..], '\'', Some('\\')).1)
        }
        '$' if is_postgres => match rest.trim_start_matches(is_word).strip_prefix('$') {
            Some(body) => {
                let tag = &text[..text.len() - body.len()];
                (STRING, body.split_once(tag).map_or("", |(_, rest)| rest))
            }
            None => (Token::Symbol(first), rest),
        },
        _ if is_word(first) || first == '$' => {
            let rest = text.trim_start_matches(|c| is_word(c) || c == '$');
            let mut word = text[..text.len() - rest.len()].to_owned();
            if is_postgres {
                word.make_ascii_lowercase();
            }
            (Token::Word(word), rest)
        }
        _ => (Token::Symbol(first), rest),
    })
}

/// The text up to the closing quote, and the text after it.
fn quoted(text: &str, quote: char, escape: Option<char>) -> (String, &str) {
    let (mut inside, mut rest) = (String::new(), text.chars());
    while let Some(character) = rest.next() {
        let is_doubled = character == quote && rest.as_str().starts_with(quote);
        if is_doubled || Some(character) == escape {
            inside.extend(rest.next());
        } else if character == quote {
            break;
        } else {
            inside.push(character);
        }
    }
    (inside, rest.as_str())
}

/// Skips white space and comments, which PostgreSQL can nest.
fn skip_blanks(mut text: &str, dialect: Dialect) -> &str {
    let mut depth = 0_usize;
    loop {
        let mut rest = text.chars();
        text = match (text.get(..2), rest.next()) {
            (Some("/*"), _) if depth == 0 || dialect == Dialect::Postgres => {
                depth += 1;
                &text[2..]
            }
            (Some("*/"), _) if depth > 0 => {
                depth -= 1;
                &text[2..]
            }
            (Some("--"), _) if depth == 0 => after_line(text),
            (_, Some('#')) if depth == 0 && dialect == Dialect::Mysql => after_line(text),
            (_, Some(character)) if depth > 0 || character.is_ascii_whitespace() => rest.as_str(),
            _ => return text,
        };
    }
}

fn after_line(text: &str) -> &str {
    text.trim_start_matches(|c| c != '\n' && c != '\r')
}
