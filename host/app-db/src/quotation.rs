//! Marks the part of an error that can quote a row, so that a notification can leave it out.
//!
//! The marks are in the text, because a plugin can store an error and report it in any later tick.

use std::collections::HashSet;

use crate::Error;

const OPEN: char = '‹';
const CLOSE: char = '›';

/// What stands for the rest of a text that has been shortened.
const CUT: char = '…';

/// Leaves room for the SQLSTATE and the advice that follow in a job's reason.
const MAX_BYTES: usize = 512;

/// The SQLSTATEs whose messages can quote a row, and then their classes. The names are PostgreSQL's.
const NAMES: &[(&str, &str)] = &[
    ("22001", "string_data_right_truncation"),
    ("22003", "numeric_value_out_of_range"),
    ("22004", "null_value_not_allowed"),
    ("22007", "invalid_datetime_format"),
    ("22008", "datetime_field_overflow"),
    ("22009", "invalid_time_zone_displacement_value"),
    ("2200N", "invalid_xml_content"),
    ("22011", "substring_error"),
    ("22012", "division_by_zero"),
    ("22015", "interval_field_overflow"),
    ("22018", "invalid_character_value_for_cast"),
    ("2201B", "invalid_regular_expression"),
    ("22021", "character_not_in_repertoire"),
    ("22023", "invalid_parameter_value"),
    ("22025", "invalid_escape_sequence"),
    ("2202E", "array_subscript_error"),
    ("22032", "invalid_json_text"),
    ("22P02", "invalid_text_representation"),
    ("22P03", "invalid_binary_representation"),
    ("22P05", "untranslatable_character"),
    ("23001", "restrict_violation"),
    ("23502", "not_null_violation"),
    ("23503", "foreign_key_violation"),
    ("23505", "unique_violation"),
    ("23514", "check_violation"),
    ("3D000", "invalid_catalog_name"),
    ("3F000", "invalid_schema_name"),
    ("42501", "insufficient_privilege"),
    ("42601", "syntax_error"),
    ("42703", "undefined_column"),
    ("42704", "undefined_object"),
    ("42883", "undefined_function"),
    ("42P01", "undefined_table"),
    ("42S02", "undefined_table"),
    ("42S22", "undefined_column"),
    ("58P01", "undefined_file"),
    ("P0001", "raise_exception"),
    ("P0002", "no_data_found"),
    ("P0003", "too_many_rows"),
    ("P0004", "assert_failure"),
    ("01", "warning"),
    ("02", "no_data"),
    ("09", "triggered_action_exception"),
    ("0A", "feature_not_supported"),
    ("22", "data_exception"),
    ("23", "integrity_constraint_violation"),
    ("2F", "sql_routine_exception"),
    ("38", "external_routine_exception"),
    ("39", "external_routine_invocation_exception"),
    ("42", "syntax_error_or_access_rule_violation"),
    ("45", "user_defined_exception"),
    ("55", "object_not_in_prerequisite_state"),
    ("HV", "fdw_error"),
    ("HY", "general_error"),
    ("P0", "plpgsql_error"),
    ("XX", "internal_error"),
];

impl Error {
    /// Puts the message between the marks, after the name of its SQLSTATE.
    pub(crate) fn quoting_rows(self) -> Self {
        let sqlstate = self.sqlstate.as_deref().unwrap_or_default();
        let known = NAMES.iter().find(|(code, _)| sqlstate.starts_with(code));
        let name = known.map_or("database_error", |(_, name)| name);
        let start = &self.message[..self.message.floor_char_boundary(MAX_BYTES)];
        let rest = if start.len() < self.message.len() {
            "..."
        } else {
            ""
        };
        // Some of the SDKs keep only one line of an error.
        let text = start
            .replace([OPEN, CLOSE], "'")
            .replace(CUT, "...")
            .replace('\n', " ");
        let message = format!("{name} {OPEN}{text}{rest}{CLOSE}");
        Self { message, ..self }
    }
}

/// Whether each word of a name is in a statement. If not, the name may come from a row.
pub(crate) fn is_named_in(name: &str, statement: &str) -> bool {
    let statement = statement.to_lowercase();
    let known: HashSet<&str> = words(&statement).collect();
    words(&name.to_lowercase()).all(|word| known.contains(word))
}

pub(crate) fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_alphanumeric() && c != '_')
        .filter(|word| !word.is_empty())
}

/// Whether [`without_quotations`] would leave out a part of this text.
pub fn has_quotation(text: &str) -> bool {
    text.contains([OPEN, CLOSE])
}

/// A text without the messages that can quote a row, even if it has been shortened within one.
pub fn without_quotations(text: &str) -> String {
    let pieces: Vec<_> = text.split(CUT).map(unquoted).collect();
    pieces.join(&CUT.to_string())
}

fn unquoted(piece: &str) -> String {
    let mut parts = piece.split(OPEN);
    let first = parts.next().unwrap_or_default();
    let mut kept = first.rsplit(CLOSE).next().unwrap_or_default().to_owned();
    for part in parts {
        kept.truncate(kept.trim_end().len());
        kept.extend(part.rsplit_once(CLOSE).map(|(_, after)| after));
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_part_of_a_marked_message_remains() {
        for message in ["jane", "a› jane ‹b", "a… jane\njane", &"jane ".repeat(1000)] {
            let error = Error::of_sqlstate("P0001", message).quoting_rows();
            let reason = format!("first: {error}; then: {error} (SQLSTATE P0001)");
            assert_eq!(
                without_quotations(&reason),
                "first: raise_exception; then: raise_exception (SQLSTATE P0001)"
            );
        }
    }

    #[test]
    fn neither_does_one_of_a_shortened_reason() {
        for (reason, kept) in [
            ("x ‹jane…; run `retry`", "x…; run `retry`"),
            ("x ‹jane … jane› (SQLSTATE 22000)", "x… (SQLSTATE 22000)"),
            ("x ‹jane", "x"),
            ("no marks… at all", "no marks… at all"),
        ] {
            assert_eq!(without_quotations(reason), kept);
        }
    }
}
