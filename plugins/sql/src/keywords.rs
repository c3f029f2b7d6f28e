//! Reads the words with which a statement starts.

/// The first words after the leading comments, in capitals.
pub(crate) fn keywords(statement: &str) -> impl Iterator<Item = String> {
    let is_separator = |character: char| !character.is_alphanumeric() && character != '_';
    let words = without_leading_comments(statement).split(is_separator);
    words
        .filter(|word| !word.is_empty())
        .map(str::to_ascii_uppercase)
}

pub(crate) fn first_keyword(statement: &str) -> String {
    keywords(statement).next().unwrap_or_default()
}

fn without_leading_comments(mut text: &str) -> &str {
    loop {
        text = text.trim_start();
        let end = match text.as_bytes() {
            [b'-', b'-', ..] | [b'#', ..] => "\n",
            [b'/', b'*', ..] => "*/",
            _ => return text,
        };
        text = text.split_once(end).map_or("", |(_, rest)| rest);
    }
}
