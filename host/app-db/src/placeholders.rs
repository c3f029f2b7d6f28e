//! Finds parameters that a statement does not use. PostgreSQL accepts any that have a type, and
//! SQLite those below the highest number.

use std::collections::BTreeSet;

use crate::lexer::{Token, tokens};
use crate::{Dialect, Error, Statement};

/// Fails unless each parameter has a placeholder.
pub(crate) fn require_all(statement: &Statement, dialect: Dialect) -> Result<(), Error> {
    refuse(unused(statement, dialect).first(), dialect)
}

/// Fails if the database would take a parameter's only placeholder as text. Other unused
/// parameters do no harm, and deployed jobs may have them.
pub(crate) fn refuse_quoted(statement: &Statement, dialect: Dialect) -> Result<(), Error> {
    let is_quoted = |position: &&usize| {
        let spellings = [format!("${position}"), format!("?{position}")];
        tokens(&statement.text, dialect).any(|token| match token {
            Token::Text(quoted) | Token::Name(quoted) => {
                spellings.iter().any(|spelling| quoted.contains(spelling))
            }
            _ => false,
        })
    };
    refuse(unused(statement, dialect).iter().find(is_quoted), dialect)
}

fn refuse(position: Option<&usize>, dialect: Dialect) -> Result<(), Error> {
    let Some(&position) = position else {
        return Ok(());
    };
    let message = format!(
        "the statement does not use parameter {position}; write {} for it outside quotes, comments \
         and quoted bodies, or remove the value",
        dialect.placeholder(position)
    );
    Err(Error::of_sqlstate("07001", message))
}

/// The positions, from 1, of the parameters without a placeholder.
fn unused(statement: &Statement, dialect: Dialect) -> Vec<usize> {
    let text = statement.text.as_str();
    // Where such a string ends depends on `sql_mode`, so only the server's count is certain.
    let is_uncertain = dialect == Dialect::Mysql && (text.contains("\\'") || text.contains("\\\""));
    if statement.parameters.is_empty() || is_uncertain {
        return Vec::new();
    }
    let used = match dialect {
        Dialect::Postgres => tokens(text, dialect).filter_map(dollar_number).collect(),
        Dialect::Mysql => {
            let marks = tokens(text, dialect).filter(|token| *token == Token::Symbol('?'));
            (1..=marks.count()).collect()
        }
        Dialect::Sqlite => used_by_sqlite(text),
    };
    (1..=statement.parameters.len())
        .filter(|position| !used.contains(position))
        .collect()
}

/// `?2` and `$2` name a position. Any other new placeholder follows the highest index so far.
fn used_by_sqlite(text: &str) -> BTreeSet<usize> {
    let (mut used, mut names, mut highest) = (BTreeSet::new(), BTreeSet::new(), 0);
    let mut rest = tokens(text, Dialect::Sqlite).peekable();
    while let Some(token) = rest.next() {
        let word = match rest.peek() {
            Some(Token::Word(word)) => word,
            _ => "",
        };
        let is_new = match token {
            Token::Symbol('?') => match leading_number(word) {
                Some(index) => {
                    highest = highest.max(index);
                    used.insert(index);
                    false
                }
                None => true,
            },
            Token::Symbol(sign @ (':' | '@' | '#')) => names.insert((sign, word)),
            Token::Word(name) => name.starts_with('$') && names.insert(('$', name)),
            _ => false,
        };
        if is_new {
            highest = highest.saturating_add(1);
            used.insert(dollar_number(token).unwrap_or(highest));
        }
    }
    used
}

fn dollar_number(token: Token<'_>) -> Option<usize> {
    match token {
        Token::Word(word) => leading_number(word.strip_prefix('$')?),
        _ => None,
    }
}

fn leading_number(word: &str) -> Option<usize> {
    let digits = word.split(|c: char| !c.is_ascii_digit()).next()?;
    digits.parse().ok().filter(|&number| number > 0)
}
