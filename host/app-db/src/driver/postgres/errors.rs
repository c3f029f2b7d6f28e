//! Interprets the server's errors and notices.

use aedile_connect::{POSTGRES_QUOTES, postgres_message};
use fallible_iterator::FallibleIterator as _;
use postgres_protocol::message::backend::{ErrorFields, ErrorResponseBody};

use crate::quotation::{is_named_in, words};
use crate::{Error, ErrorKind};

/// The server's own messages of these classes are about names, privileges, constraints and resources.
const WITHOUT_VALUES: [&str; 22] = [
    "08", "0A", "0L", "0P", "21", "23", "24", "25", "26", "28", "2B", "2D", "34", "3B", "3D", "3F",
    "40", "42", "53", "55", "57", "58",
];

/// In these routines, a procedural language raises a message of its own, with any SQLSTATE.
const RAISING: [&str; 6] = [
    "exec_stmt_raise",
    "exec_stmt_assert",
    "PLy_",
    "plperl",
    "do_util_elog",
    "throw_tcl",
];

/// The SQLSTATEs of a name that does not exist. A cast such as `note::regclass` takes it from a row.
const UNKNOWN_NAME: [&str; 7] = [
    "3D000", "3F000", "42703", "42704", "42883", "42P01", "58P01",
];

/// These routines refuse a name that has a database in it, as `ann@mail.example.com` seems to.
const SPLITTING_NAMES: [&str; 2] = ["RangeVarGetRelidExtended", "DeconstructQualifiedName"];

/// The statements of PL/pgSQL that can run a text which was built from rows.
const DYNAMIC: [&str; 3] = ["EXECUTE", "OPEN", "RETURN QUERY"];

/// How the context's first line ends if the statement that cannot be parsed is a routine's own.
/// Anywhere else in a routine, it can be one that a function such as `query_to_xml` was given.
const OWN_STATEMENTS: [&str; 4] = [
    " at SQL statement",
    " at PERFORM",
    " during startup",
    " during inlining",
];

/// The fields of an error or a notice. One that the server has omitted is empty.
#[derive(Default)]
pub(super) struct Fields {
    severity: String,
    sqlstate: String,
    message: String,
    hint: String,
    /// The function of the server that raised it.
    routine: String,
    context: String,
    /// It points into the statement that was sent.
    has_position: bool,
    /// It points into another statement, which the server was parsing.
    has_inner_position: bool,
}

impl Fields {
    /// Leaves out the detail, which quotes rows.
    pub(super) fn read(mut received: ErrorFields<'_>) -> Self {
        let mut fields = Self::default();
        while let Ok(Some(field)) = received.next() {
            let text = || String::from_utf8_lossy(field.value_bytes()).into_owned();
            match field.type_() {
                b'V' => fields.severity = text(),
                b'C' => fields.sqlstate = text(),
                b'M' => fields.message = text(),
                b'H' => fields.hint = text(),
                b'R' => fields.routine = text(),
                b'W' => fields.context = text(),
                b'P' => fields.has_position = true,
                b'p' => fields.has_inner_position = true,
                _ => {}
            }
        }
        fields
    }
}

/// Leaves out an invalid value. `sent` has the statements that the error can be about, and their
/// short parameters.
pub(super) fn server_error(body: &ErrorResponseBody, sent: &str) -> Error {
    let fields = Fields::read(body.fields());
    let message = postgres_message(&fields.sqlstate, &fields.message);
    let mut error = Error::of_sqlstate(&fields.sqlstate, message);
    if !fields.hint.is_empty() {
        error = error.with_note(&fields.hint);
    } else if fields.sqlstate == "42P18" {
        error = error.with_note("add a cast, as in $1::text");
    } else if fields.routine == "RevalidateCachedQuery" {
        // A table was altered after the statement had been prepared.
        error = error.with_kind(ErrorKind::Conflict);
    }
    if can_quote_row(&fields, sent) {
        return error.quoting_rows();
    }
    error
}

fn can_quote_row(error: &Fields, sent: &str) -> bool {
    let names = quoted_parts(&error.message);
    // Such an error is about the statement's text. With a context, it can also be about a type's name.
    let is_of_text = error.has_position && (error.context.is_empty() || is_named_in(&names, sent));
    if is_of_text || error.severity == "FATAL" {
        return false;
    }
    if RAISING.iter().any(|start| error.routine.starts_with(start)) {
        return true;
    }
    match error.sqlstate.as_str() {
        // A value can be parsed too, as by `to_tsquery`.
        "42601" => true,
        "0A000" => SPLITTING_NAMES.contains(&error.routine.as_str()),
        code if UNKNOWN_NAME.contains(&code) => !is_written_out(&names, sent, error),
        code => !WITHOUT_VALUES.iter().any(|class| code.starts_with(class)),
    }
}

/// Whether a statement that was sent, or the source of a routine, has these unknown names.
fn is_written_out(names: &str, sent: &str, error: &Fields) -> bool {
    let (context, is_inner) = (&error.context, error.has_inner_position);
    let innermost = context.lines().next().unwrap_or_default();
    let is_of_routine = OWN_STATEMENTS.iter().any(|end| innermost.ends_with(end));
    let is_dynamic = DYNAMIC.iter().any(|keyword| context.contains(keyword));
    if is_dynamic || (is_inner && !is_of_routine) {
        // A function's name has no quotes.
        return !names.is_empty() && is_named_in(names, sent);
    }
    is_inner || is_named_in(names, &format!("{sent} {context}"))
}

fn quoted_parts(message: &str) -> String {
    let parts: Vec<_> = message.split(POSTGRES_QUOTES).skip(1).step_by(2).collect();
    parts.join(" ")
}

/// The SQLSTATE of a notice that is a warning.
pub(super) fn warning_code(notice: &Fields) -> Option<&str> {
    (notice.severity == "WARNING").then_some(&notice.sqlstate)
}

/// `VACUUM`, `ANALYZE` and `CLUSTER` only warn of a table that the login may not maintain. That is
/// normal for the shared catalogs, when a database's owner maintains all of it.
pub(super) fn skipped_table(notice: &Fields) -> Option<Error> {
    // The warning has no SQLSTATE of its own, and its text is translated.
    let (routine, message) = (&notice.routine, &notice.message);
    let is_refusal =
        routine.ends_with("_is_relation_owner") || routine.ends_with("_is_permitted_for_relation");
    let is_catalog = words(message).any(|word| word.starts_with("pg_"));
    (is_refusal && !is_catalog).then(|| Error::of_sqlstate("42501", message))
}
