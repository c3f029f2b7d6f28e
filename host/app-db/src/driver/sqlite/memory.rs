//! Limits the values that a statement builds in the node's memory.
//!
//! SQLite's limit on its heap applies to the whole process, and so would fail the metadata too. Its
//! limit on a value does not apply to the sum of a result's columns or a function's arguments.

use crate::Dialect;
use crate::lexer::{Token, tokens};

/// The largest value or stored row.
pub(super) const MAX_VALUE_BYTES: i32 = 64 << 20;

/// What the values that a statement holds at once may take together.
const SHARED_BYTES: usize = 256 << 20;

/// The functions whose result can be much larger than their arguments.
const GROWING: &[&str] = &[
    "concat",
    "concat_ws",
    "format",
    "group_concat",
    "hex",
    "json_group_array",
    "json_group_object",
    "printf",
    "randomblob",
    "replace",
    "string_agg",
    "zeroblob",
];

/// The largest value for a statement whose result has this many columns.
pub(super) fn value_limit(text: &str, columns: usize) -> i32 {
    let grows = |token: &Token<'_>| match token {
        Token::Word(name) | Token::Name(name) => {
            GROWING.iter().any(|known| name.eq_ignore_ascii_case(known))
        }
        _ => false,
    };
    let calls = tokens(text, Dialect::Sqlite).filter(grows).count();
    let share = SHARED_BYTES / columns.max(calls).max(1);
    i32::try_from(share).map_or(MAX_VALUE_BYTES, |share| share.min(MAX_VALUE_BYTES))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_and_growing_calls_share_the_memory() {
        let calls = format!("SELECT max({})", ["[ZEROBLOB](9)"; 32].join(", "));
        assert_eq!(value_limit(&calls, 1), 8 << 20);
        assert_eq!(value_limit("SELECT * FROM t", 16), 16 << 20);
        assert_eq!(value_limit("INSERT INTO a SELECT * FROM t", 0), 64 << 20);
    }
}
