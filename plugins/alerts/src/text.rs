//! Keeps a job's text from mentioning anyone or linking anywhere.

const ZERO_WIDTH_SPACE: char = '\u{200b}';

/// Breaks up what receivers recognise in bare text: mentions, URLs, host names, Markdown links,
/// tags and templates.
pub fn inert(text: &str) -> String {
    let mut result = String::with_capacity(text.len());
    for (position, c) in text.char_indices() {
        result.push(c);
        let rest = &text[position + c.len_utf8()..];
        let is_active = match c {
            '@' | '<' => true,
            ':' => rest.starts_with("//"),
            ']' => rest.starts_with('('),
            '{' => rest.starts_with('{'),
            '.' => rest.starts_with(char::is_alphabetic),
            _ => false,
        };
        if is_active {
            result.push(ZERO_WIDTH_SPACE);
        }
    }
    result
}
