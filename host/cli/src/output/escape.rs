//! Keeps text from the database, the store, files and arguments from controlling the terminal.

use std::borrow::Cow;
use std::fmt::Write as _;

use super::style::Style;

/// The sequences that [`Style`] and the logger write, without their introducer.
const STYLES: [&str; 9] = ["0m", "1m", "2m", "3m", "31m", "32m", "33m", "34m", "35m"];

fn is_unsafe(character: char) -> bool {
    (character.is_control() && !matches!(character, '\n' | '\t'))
        || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Escapes control and bidirectional characters in JSON's notation, so that JSON output keeps its
/// meaning. Line feeds and tabs stay, and so do colours if the stream's style has them.
pub(crate) fn controls(text: &str, style: fn() -> Style) -> Cow<'_, str> {
    if !text.contains(is_unsafe) {
        return Cow::Borrowed(text);
    }
    let mut escaped = String::with_capacity(text.len());
    let coloured = style().enabled();
    for (at, character) in text.char_indices() {
        let is_style = || {
            let rest = text[at..].strip_prefix("\x1b[").unwrap_or_default();
            coloured && STYLES.iter().any(|style| rest.starts_with(style))
        };
        if is_unsafe(character) && !is_style() {
            let _ = write!(escaped, "\\u{:04x}", u32::from(character));
        } else {
            escaped.push(character);
        }
    }
    Cow::Owned(escaped)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escaped_json_is_harmless_and_keeps_its_value() {
        let text = "a\x1b[31m\x1b]0;b\x07\r\x7f\u{9b}\u{202e}é";
        let json = serde_json::to_string(text).unwrap();
        let escaped = controls(&json, Style::default);
        assert_eq!(serde_json::from_str::<String>(&escaped).unwrap(), text);
        assert!(
            !escaped.contains(is_unsafe) && !controls(text, Style::default).contains(is_unsafe)
        );
    }
}
