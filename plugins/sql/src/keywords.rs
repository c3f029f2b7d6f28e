//! Reads the words with which a statement starts.

/// The words after the leading comments, in capitals. Those of strings and later comments count too.
pub(crate) fn keywords(statement: &str) -> impl Iterator<Item = String> {
    let words = without_leading_comments(statement).split(|character| !is_in_word(character));
    words
        .filter(|word| !word.is_empty())
        .map(str::to_ascii_uppercase)
}

pub(crate) fn is_in_word(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

pub(crate) fn first_keyword(statement: &str) -> String {
    keywords(statement).next().unwrap_or_default()
}

pub(crate) fn without_leading_comments(mut text: &str) -> &str {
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
