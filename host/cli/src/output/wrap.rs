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
    for word in text.split_whitespace() {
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
