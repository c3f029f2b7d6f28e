//! Sanitises plugin-supplied text for logs and terminals.

use std::fmt::Write as _;

use serde_json::Value;

/// Longest line, in bytes.
pub(crate) const LINE_BYTES: usize = 4 << 10;

/// Longest import or export name in a message, in bytes.
pub(crate) const NAME_BYTES: usize = 128;

/// Escapes `text` and truncates it to [`LINE_BYTES`].
pub(crate) fn sanitize(text: &str) -> String {
    sanitize_to(text, LINE_BYTES)
}

/// Escapes `text` and truncates it to `max` bytes, including the ellipsis. Control,
/// bidirectional and line-breaking characters are escaped so that a plugin cannot forge log
/// lines or terminal commands.
pub fn sanitize_to(text: &str, max: usize) -> String {
    const ELLIPSIS: char = '…';
    let mut out = String::with_capacity(text.len().min(max));
    let mut ellipsis_at = 0;
    for character in text.chars() {
        let before = out.len();
        if out.len() + ELLIPSIS.len_utf8() <= max {
            ellipsis_at = out.len();
        }
        match character {
            '\\' => out.push_str("\\\\"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            _ if unsafe_on_screen(character) => {
                // Writing to a string cannot fail.
                let _ = write!(out, "\\u{{{:x}}}", u32::from(character));
            }
            _ => out.push(character),
        }
        if out.len() > max {
            out.truncate(ellipsis_at.min(before));
            if out.len() + ELLIPSIS.len_utf8() <= max {
                out.push(ELLIPSIS);
            }
            break;
        }
    }
    out
}

fn unsafe_on_screen(character: char) -> bool {
    character.is_control()
        || matches!(
            character,
            '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}'
        )
}

/// Passes each string value of a JSON document through `rewrite`.
pub fn rewrite_strings(document: &mut Value, rewrite: fn(&str) -> String) {
    match document {
        Value::String(text) => *text = rewrite(text),
        Value::Array(items) => {
            for item in items {
                rewrite_strings(item, rewrite);
            }
        }
        Value::Object(fields) => {
            for value in fields.values_mut() {
                rewrite_strings(value, rewrite);
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_cannot_be_forged() {
        assert_eq!(
            sanitize("a\nERROR b\r\x1b[2J\0\u{85}\u{2028}\u{202e}\\n"),
            "a\\nERROR b\\r\\u{1b}[2J\\u{0}\\u{85}\\u{2028}\\u{202e}\\\\n"
        );
        assert_eq!(sanitize("straße ✓"), "straße ✓");
    }

    #[test]
    fn a_line_is_cut_between_characters_and_never_grows_past_its_bound() {
        for max in 0..20 {
            for text in [
                "aaaaaaaaaaaaaaaaaaaaaaaa",
                "ßßßßßßßßßßßßß",
                "\x1b\x1b\x1b\x1b",
                "✓✓✓✓✓✓✓✓",
            ] {
                let cut = sanitize_to(text, max);
                assert!(cut.len() <= max, "{max}: {cut}");
            }
        }
        assert_eq!(sanitize_to("abcdef", 6), "abcdef");
        assert_eq!(sanitize_to("abcdefg", 6), "abc…");
        assert_eq!(sanitize_to("abc\n", 5), "abc\\n");
        assert_eq!(sanitize_to("abc\nd", 5), "ab…");
    }
}
