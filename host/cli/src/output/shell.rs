//! Commands that are printed for a person to paste.

/// A text as one word of a shell command.
pub(crate) fn quoted(text: &str) -> String {
    if text
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"-_./:@=,+".contains(&byte))
    {
        return text.to_owned();
    }
    format!("'{}'", text.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_stays_one_word() {
        assert_eq!(quoted("-2@file://./objects"), "-2@file://./objects");
        assert_eq!(quoted("s3://b?a=1&b='$x'"), r"'s3://b?a=1&b='\''$x'\'''");
    }
}
