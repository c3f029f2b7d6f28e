//! Prints changed settings: a short one as `before -> after`, and a longer one as a line diff.

use aedile_engine::credentials;
use aedile_ops::{Difference, format};
use serde_json::Value;
use similar::{Algorithm, DiffOp, DiffTag};

use crate::output::line;
use crate::output::style::Style;

/// The most characters of both values on one line.
const MAX_INLINE: usize = 100;
/// The unchanged lines that are shown around a change.
const CONTEXT_LINES: usize = 2;
/// The unchanged characters that are shown around a change in a long line.
const CONTEXT_CHARS: usize = 60;

/// The changes with their credentials masked. A module is named by its digest alone.
fn shown(changes: &[Difference]) -> Vec<Difference> {
    let changes = changes.iter().filter(|change| !is_detail(&change.key));
    changes.map(masked).collect()
}

fn is_detail(key: &str) -> bool {
    key.starts_with("module.") && key != "module.digest"
}

pub(super) fn masked(change: &Difference) -> Difference {
    let mut change = change.clone();
    if let Some(path) = change.key.strip_prefix("config.") {
        credentials::mask(path, &mut change.before);
        credentials::mask(path, &mut change.after);
    }
    change
}

/// Prints each changed setting, after a label.
pub(crate) fn print_lines(label: &str, changes: &[Difference]) {
    let style = Style::stdout();
    let indent = " ".repeat(label.len() - label.trim_start().len() + 2);
    for change in &shown(changes) {
        let key = change.key.escape_debug();
        if fits_one_line(change) {
            let (before, after) = cells(change);
            line(&format!("{label}{key}: {before} -> {after}"));
            continue;
        }
        for Hunk { place, rows } in hunks(&change.before, &change.after) {
            line(&format!("{label}{key}{place}:"));
            for (mark, text) in rows {
                line(&match mark {
                    Mark::Same => format!("{indent}  {text}"),
                    Mark::Removed => style.bad(&format!("{indent}- {text}")),
                    Mark::Added => style.good(&format!("{indent}+ {text}")),
                });
            }
        }
    }
}

/// Prints the settings of something that is new, after an indentation.
pub(super) fn print_new(indent: &str, changes: &[Difference]) {
    for change in &shown(changes) {
        let (key, lines) = (change.key.escape_debug(), lines_of(&change.after));
        if fits_one_line(change) || (lines.len() == 1 && !change.after.is_array()) {
            line(&format!("{indent}{key}: {}", cell(&change.after)));
        } else {
            line(&format!("{indent}{key}:"));
            lines
                .iter()
                .for_each(|text| line(&format!("{indent}  {text}")));
        }
    }
}

/// Only a configuration has text.
pub(super) fn fits_one_line(change: &Difference) -> bool {
    let (before, after) = cells(change);
    let is_short = before.chars().count() + after.chars().count() <= MAX_INLINE;
    !change.key.starts_with("config.")
        || (is_short && !has_lines(&change.before) && !has_lines(&change.after))
}

fn has_lines(value: &Value) -> bool {
    match value {
        Value::String(text) => text.contains('\n'),
        Value::Array(items) => items.iter().any(has_lines),
        Value::Object(pairs) => pairs.values().any(has_lines),
        _ => false,
    }
}

/// Values that differ only in their type are shown as JSON.
fn cells(Difference { before, after, .. }: &Difference) -> (String, String) {
    match (cell(before), cell(after)) {
        (one, other) if one == other && before != after => (before.to_string(), after.to_string()),
        cells => cells,
    }
}

/// A value as it was written, but on one line.
pub(super) fn cell(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::String(text) if text.is_empty() => "\"\"".to_owned(),
        Value::String(text) if is_digest(text) => format::short(text).to_owned(),
        Value::String(text) => printable(text, &['\'', '"']),
        other => other.to_string(),
    }
}

/// Escapes what would not show, and the other special characters except `plain` ones.
fn printable(text: &str, plain: &[char]) -> String {
    String::from_iter(text.chars().map(|character| match character {
        _ if plain.contains(&character) => character.to_string(),
        _ => character.escape_debug().to_string(),
    }))
}

fn is_digest(text: &str) -> bool {
    text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// A value's lines. Each item of a list begins with `*`.
fn lines_of(value: &Value) -> Vec<String> {
    let typed = |text: &str| printable(text, &['\'', '"', '\\']);
    let headed = |head: &str, value| {
        let heads = std::iter::once(head).chain(std::iter::repeat("  "));
        let lines = heads.zip(lines_of(value));
        lines
            .map(|(head, line)| format!("{head}{line}"))
            .collect::<Vec<_>>()
    };
    match value {
        Value::String(text) => text.split('\n').map(typed).collect(),
        Value::Array(items) if !items.is_empty() => {
            items.iter().flat_map(|item| headed("* ", item)).collect()
        }
        Value::Object(pairs) if !pairs.is_empty() => (pairs.iter())
            .flat_map(|(key, item)| headed(&format!("{}: ", typed(key)), item))
            .collect(),
        other => vec![other.to_string()],
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mark {
    Same,
    Removed,
    Added,
}

/// Changed lines that are close together.
struct Hunk {
    /// Where in the value the first is, if the value has several lines.
    place: String,
    rows: Vec<(Mark, String)>,
}

fn hunks(before: &Value, after: &Value) -> Vec<Hunk> {
    let lines = |value: &Value| match value {
        Value::Null => Vec::new(),
        _ => lines_of(value),
    };
    let (old, new) = match (lines(before), lines(after)) {
        (old, new) if old == new => (vec![before.to_string()], vec![after.to_string()]),
        different => different,
    };
    let operations = similar::capture_diff_slices(Algorithm::Myers, &old, &new);
    let hunk = |operations: Vec<DiffOp>| {
        let mut changed = operations
            .iter()
            .filter(|operation| operation.tag() != DiffTag::Equal);
        let first = match changed.next() {
            Some(change) if change.tag() == DiffTag::Delete => {
                place(before, &old, change.old_range().start)
            }
            change => change.and_then(|change| place(after, &new, change.new_range().start)),
        };
        let from = changed.next().map_or("", |_| "from ");
        let place = first.map_or(String::new(), |first| format!(", {from}{first}"));
        let rows = operations
            .iter()
            .flat_map(|operation| rows(operation, &old, &new));
        Hunk {
            place,
            rows: rows.collect(),
        }
    };
    let hunks: Vec<_> = (similar::group_diff_ops(operations, CONTEXT_LINES).into_iter())
        .map(hunk)
        .collect();
    if hunks.is_empty() {
        let place = ", in a part that is masked".to_owned();
        let rows = Vec::new();
        return vec![Hunk { place, rows }];
    }
    hunks
}

/// Names the item or the line at a position among a value's `lines`.
fn place(value: &Value, lines: &[String], position: usize) -> Option<String> {
    match value {
        _ if lines.len() < 2 => None,
        Value::Array(_) => {
            let items = lines
                .iter()
                .take(position + 1)
                .filter(|line| line.starts_with('*'));
            Some(format!("item {}", items.count()))
        }
        _ => Some(format!("line {}", position + 1)),
    }
}

fn rows(operation: &DiffOp, old: &[String], new: &[String]) -> Vec<(Mark, String)> {
    let mut removed = old[operation.old_range()].to_vec();
    let mut added = new[operation.new_range()].to_vec();
    if operation.tag() == DiffTag::Equal {
        let start =
            |line: &String| excerpt(&line.chars().collect::<Vec<_>>(), 0, 2 * CONTEXT_CHARS);
        return added.iter().map(|line| (Mark::Same, start(line))).collect();
    }
    for (old, new) in removed.iter_mut().zip(&mut added) {
        (*old, *new) = without_common_ends(old, new);
    }
    let removed = removed.into_iter().map(|line| (Mark::Removed, line));
    let added = added.into_iter().map(|line| (Mark::Added, line));
    removed.chain(added).collect()
}

/// Shortens two long lines to where they differ.
fn without_common_ends(old: &str, new: &str) -> (String, String) {
    let (old, new): (Vec<_>, Vec<_>) = (old.chars().collect(), new.chars().collect());
    let is_same = |(one, other): &(&char, &char)| one == other;
    let start = old.iter().zip(&new).take_while(is_same).count();
    let ends = old[start..].iter().rev().zip(new[start..].iter().rev());
    let end = ends.take_while(is_same).count();
    let hidden = |common: usize| match common {
        _ if old.len().max(new.len()) <= 2 * CONTEXT_CHARS => 0,
        _ => common.saturating_sub(CONTEXT_CHARS),
    };
    let cut = |line: &[char]| excerpt(line, hidden(start), line.len() - hidden(end));
    (cut(&old), cut(&new))
}

fn excerpt(line: &[char], start: usize, end: usize) -> String {
    let before = if start > 0 { "…" } else { "" };
    let after = if end < line.len() { "…" } else { "" };
    let text = String::from_iter(&line[start..end.min(line.len())]);
    format!("{before}{text}{after}")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn changed_rows(before: &Value, after: &Value) -> Vec<(String, Vec<String>)> {
        let changed = |Hunk { place, rows }| {
            let rows = rows.into_iter().filter(|(mark, _)| *mark != Mark::Same);
            (place, rows.map(|(_, text)| text).collect())
        };
        hunks(before, after).into_iter().map(changed).collect()
    }

    #[test]
    fn a_value_is_shown_as_written_but_on_one_line() {
        let condition = format!("{:64}", "state = 'a' OR \"kind\" = 'b'");
        assert_eq!(cell(&json!(condition)), condition);
        assert_eq!(cell(&json!("a\n\u{1b}")), r"a\n\u{1b}");
        assert!(cell(&json!("0f".repeat(32))).len() < 64);
    }

    #[test]
    fn a_diff_has_the_changed_lines_and_their_place() {
        let list = |days| json!(["a\nb", "c\nd", {"sql": format!("e\n{days} days")}, "f"]);
        for (before, after, place, rows) in [
            (
                list(90),
                list(9),
                ", item 3",
                &["    90 days", "    9 days"][..],
            ),
            (json!("a\nb\nc"), json!("a\nc"), ", line 2", &["b"]),
            (
                json!(["a\nb"]),
                json!(["a", "b"]),
                ", item 2",
                &["  b", "* b"],
            ),
            (json!(["1"]), json!([1]), "", &["[\"1\"]", "[1]"]),
            (
                json!(null),
                json!("a\n\u{1b}"),
                ", line 1",
                &["a", r"\u{1b}"],
            ),
        ] {
            let rows = rows.iter().map(|&row| row.to_owned()).collect();
            assert_eq!(changed_rows(&before, &after), [(place.to_owned(), rows)]);
        }
    }

    #[test]
    fn a_long_line_is_cut_to_where_it_differs() {
        let line = |days| json!(format!("{0} {days} days {0}", "é".repeat(500)));
        let (_, rows) = &changed_rows(&line(90), &line(9))[0];
        assert!(rows[0].contains(" 90 days") && rows[1].contains(" 9 days"));
        assert!(rows.iter().all(|row| row.chars().count() < 130), "{rows:?}");
    }
}
