//! Shortens messages that quote oversized input.
//!
//! This works on the finished message, so it also covers the errors of other libraries, and
//! secrets can be masked first. It cannot rely on quotation marks, which the input may contain.

use std::borrow::Cow;
use std::collections::HashSet;

use crate::text::LINE_BYTES;

/// When a text is cut, and how many bytes remain at each end.
struct Limit {
    max: usize,
    head: usize,
    tail: usize,
}

/// A passage without a new word. The longest path fits, and so does a line of a plugin's output.
const PASSAGE: Limit = Limit {
    max: LINE_BYTES,
    head: 80,
    tail: 80,
};

/// A whole message. A trap fits, with the two lines that it quotes. The tail is the longer part
/// because it has the reason and the remedy, which may list every valid value.
const MESSAGE: Limit = Limit {
    max: 3 * LINE_BYTES,
    head: 400,
    tail: 1200,
};

/// The longest run of letters and digits that counts as a word: a SHA-256 digest.
const WORD_BYTES: usize = 64;

/// A larger message only keeps its ends, which bounds time and memory.
const SEARCHED_BYTES: usize = 4 << 20;

const MARKER: &str = "[…truncated…]";

/// Limits a message to 12 KiB, and marks each cut. A message of up to 4 KiB never changes.
///
/// Mask secrets first, because a part of one is no longer recognised.
pub fn shorten(message: &str) -> Cow<'_, str> {
    if message.len() <= PASSAGE.max || message.len() > SEARCHED_BYTES {
        return MESSAGE.apply(message);
    }
    Cow::Owned(MESSAGE.apply(&cut_passages(message)).into_owned())
}

/// Cuts each long passage that has no new word: an endless name, repetitive input, or a second
/// copy of the input. This preserves a reason that stands between two copies.
fn cut_passages(message: &str) -> String {
    let is_separator = |character: char| !character.is_alphanumeric();
    let mut seen = HashSet::new();
    let mut kept = String::new();
    let (mut passage_start, mut at) = (0, 0);
    for piece in message.split_inclusive(is_separator) {
        let word = piece.trim_end_matches(is_separator);
        if (1..=WORD_BYTES).contains(&word.len()) && seen.insert(word) {
            kept.push_str(&PASSAGE.apply(&message[passage_start..at]));
            kept.push_str(piece);
            passage_start = at + piece.len();
        }
        at += piece.len();
    }
    kept.push_str(&PASSAGE.apply(&message[passage_start..]));
    kept
}

impl Limit {
    fn apply<'a>(&self, text: &'a str) -> Cow<'a, str> {
        if text.len() <= self.max {
            return Cow::Borrowed(text);
        }
        let head = &text[..text.floor_char_boundary(self.head)];
        let tail = &text[text.floor_char_boundary(text.len() - self.tail)..];
        Cow::Owned([head, MARKER, tail].concat())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn numbered(count: usize, separator: &str) -> String {
        (0..count)
            .map(|number| format!("item{number}"))
            .collect::<Vec<_>>()
            .join(separator)
    }

    #[test]
    fn the_reason_and_the_remedy_survive_any_input() {
        let repeated = ["x", "注", "🦀", " ", "a b\n", "`'\"\\"].map(|unit| unit.repeat(20_000));
        let lists = [",", " ", "\n", "`, `"].map(|separator| numbered(5000, separator));
        for input in repeated.iter().chain(&lists) {
            for template in [
                "unknown key `{}`; use one of a, b",
                "cannot read {}: the name is too long",
                "`{}` is not deployed; run `aedile plugin history {}` to see why",
                "{}: no such directory: {}; create {}",
            ] {
                let message = template.replace("{}", input);
                let short = shorten(&message);
                assert!(short.len() < 2000 && short.contains(MARKER), "{short}");
                for part in template.split("{}") {
                    assert!(short.contains(part), "{part:?} is not in {short}");
                }
                assert_eq!(shorten(&short), short);
            }
        }
    }

    #[test]
    fn ordinary_messages_stay_whole() {
        let path = "/directory".repeat(400);
        let frames = "  File \"plugin.py\", line 7, in walk\n".repeat(100);
        for message in [
            String::new(),
            "x".repeat(LINE_BYTES),
            format!("{path} does not exist; run `mkdir {path}`"),
            format!("trap; its last error: {frames}; stderr: {frames}"),
            numbered(1000, "\n"),
        ] {
            assert_eq!(shorten(&message), message);
        }
    }

    #[test]
    fn a_message_that_is_too_large_to_search_keeps_its_ends() {
        let message = format!("key {} is unknown", "注".repeat(SEARCHED_BYTES));
        let short = shorten(&message);
        assert!(short.len() < 2000);
        assert!(short.starts_with("key 注") && short.ends_with("注 is unknown"));
    }
}
