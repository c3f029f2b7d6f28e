//! Interprets the server's errors and notices.

use aedile_sql::internal::postgres_message;
use fallible_iterator::FallibleIterator as _;
use postgres_protocol::message::backend::{ErrorFields, ErrorResponseBody, NoticeResponseBody};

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

/// How the context starts if a routine's own statement cannot be parsed.
const ROUTINES: [&str; 2] = ["PL/pgSQL function ", "SQL function "];

/// Leaves out the error's detail, which quotes rows, and an invalid value.
/// `sent` has the statements that the error can be about, and their short parameters.
pub(super) fn server_error(body: &ErrorResponseBody, sent: &str) -> Error {
    let field = |tag| field(body.fields(), tag);
    let [sqlstate, message, routine] = b"CMR".map(|tag| field(tag).unwrap_or_default());
    let error = Error::of_sqlstate(&sqlstate, postgres_message(&sqlstate, &message));
    let error = match field(b'H') {
        Some(hint) => error.with_note(hint),
        None if sqlstate == "42P18" => error.with_note("add a cast, as in $1::text"),
        // A table was altered after the statement had been prepared.
        None if routine == "RevalidateCachedQuery" => error.with_kind(ErrorKind::Conflict),
        None => error,
    };
    if can_quote_row(body, sent) {
        return error.quoting_rows();
    }
    error
}

fn can_quote_row(body: &ErrorResponseBody, sent: &str) -> bool {
    let [
        sqlstate,
        message,
        routine,
        severity,
        position,
        inner_position,
        context,
    ] = b"CMRVPpW".map(|tag| field(body.fields(), tag).unwrap_or_default());
    let names = quoted_parts(&message);
    // Such an error is about the statement's text. With a context, it can also be about a type's name.
    let is_of_text = !position.is_empty() && (context.is_empty() || is_named_in(&names, sent));
    if is_of_text || severity == "FATAL" {
        return false;
    }
    if RAISING.iter().any(|start| routine.starts_with(start)) {
        return true;
    }
    match sqlstate.as_str() {
        // A value can be parsed too, as by `to_tsquery`.
        "42601" => true,
        "0A000" => SPLITTING_NAMES.contains(&routine.as_str()),
        code if UNKNOWN_NAME.contains(&code) => {
            !is_written_out(&names, sent, &context, !inner_position.is_empty())
        }
        code => !WITHOUT_VALUES.iter().any(|class| code.starts_with(class)),
    }
}

/// Whether a statement that was sent, or the source of a routine, has these unknown names. `is_inner`
/// means that the server was parsing a statement other than those sent.
fn is_written_out(names: &str, sent: &str, context: &str, is_inner: bool) -> bool {
    let is_of_routine = ROUTINES.iter().any(|start| context.starts_with(start));
    let is_dynamic = DYNAMIC.iter().any(|keyword| context.contains(keyword));
    if is_dynamic || (is_inner && !is_of_routine) {
        // A function's name has no quotes.
        return !names.is_empty() && is_named_in(names, sent);
    }
    is_inner || is_named_in(names, &format!("{sent} {context}"))
}

fn quoted_parts(message: &str) -> String {
    // Translations use other quotation marks.
    let parts: Vec<_> = message.split(['"', '«', '»']).skip(1).step_by(2).collect();
    parts.join(" ")
}

/// The SQLSTATE of a notice that is a warning.
pub(super) fn warning_code(notice: &NoticeResponseBody) -> Option<String> {
    let severity = field(notice.fields(), b'V')?;
    field(notice.fields(), b'C').filter(|_| severity == "WARNING")
}

/// `VACUUM`, `ANALYZE` and `CLUSTER` only warn of a table that the login may not maintain. That is
/// normal for the shared catalogs, when a database's owner maintains all of it.
pub(super) fn skipped_table(notice: &NoticeResponseBody) -> Option<Error> {
    // The warning has no SQLSTATE of its own, and its text is translated.
    let (routine, message) = (field(notice.fields(), b'R')?, field(notice.fields(), b'M')?);
    let is_refusal =
        routine.ends_with("_is_relation_owner") || routine.ends_with("_is_permitted_for_relation");
    let is_catalog = words(&message).any(|word| word.starts_with("pg_"));
    (is_refusal && !is_catalog).then(|| Error::of_sqlstate("42501", message))
}

fn field(mut fields: ErrorFields<'_>, tag: u8) -> Option<String> {
    let found = fields.find(|field| Ok(field.type_() == tag)).ok()??;
    Some(String::from_utf8_lossy(found.value_bytes()).into_owned())
}
