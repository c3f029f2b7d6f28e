//! Line wrapping, measured in terminal columns.

use unicode_width::UnicodeWidthStr as _;

/// Splits unstyled text into lines of at most `width` columns. Breaks at whitespace, and inside
/// a word only if the word is wider than a line.
pub(crate) fn wrap(text: &str, width: usize) -> Vec<String> {
    if text.width() <= width && !text.contains(char::is_control) {
        return vec![text.to_owned()];
    }
    let mut lines = Vec::new();
    let mut line = String::new();
    for word in words(text, width) {
        if !line.is_empty() {
            if line.width() + 1 + word.width() <= width {
                line.push(' ');
            } else {
                lines.push(std::mem::take(&mut line));
            }
        }
        for character in word.chars() {
            let end = line.len();
            line.push(character);
            if end > 0 && line.width() > width {
                lines.push(line.drain(..end).collect());
            }
        }
    }
    lines.push(line);
    lines
}

/// The words of a text. A command in backticks counts as one while it fits, so that it can be copied.
fn words(text: &str, width: usize) -> Vec<String> {
    let is_open = |word: &str| word.starts_with("`aedile") && word.matches('`').count() == 1;
    let mut words: Vec<String> = Vec::new();
    for word in text.split_whitespace() {
        match words.last_mut() {
            Some(command) if is_open(command) && command.width() + 1 + word.width() <= width => {
                command.extend([" ", word]);
            }
            _ => words.push(word.to_owned()),
        }
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_overlong_words_are_split() {
        assert_eq!(wrap("ab cd\nef", 5), ["ab cd", "ef"]);
        assert_eq!(wrap("a bcdefgh i", 5), ["a", "bcdef", "gh i"]);
        assert_eq!(wrap("注文表", 5), ["注文", "表"]);
        assert_eq!(wrap("", 5), [""]);
    }

    #[test]
    fn a_command_stays_on_one_line() {
        assert_eq!(
            wrap("run `aedile check` now", 15),
            ["run", "`aedile check`", "now"]
        );
    }

    proptest::proptest! {
        #[test]
        fn lines_fit_and_keep_all_text(text in "[a-cé注 \n\t]{0,80}", width in 2_usize..20) {
            let lines = wrap(&text, width);
            proptest::prop_assert!(lines.iter().all(|line| line.width() <= width));
            let visible = |text: &str| text.split_whitespace().collect::<String>();
            proptest::prop_assert_eq!(visible(&lines.concat()), visible(&text));
        }
    }
}
