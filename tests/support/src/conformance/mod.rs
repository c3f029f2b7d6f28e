//! Conformance tests against captures, which are data written by real PicoMQ code. Each
//! capture goes through Aedile's codec, `apply` and snapshot code, and every expected value
//! that it records is compared.
//!
//! `AEDILE_FIXTURES` selects the directory (default `tests/fixtures`) and `AEDILE_DIALECT`
//! the dialect (default `base`). Files are recognised by format rather than by name, so
//! more captures can be added: see the table in `tests/fixtures/README.md`. A file in an
//! unknown format, or a database without an expected state, causes a failure that names the
//! file.

pub mod archive;
pub mod captures;
pub mod codec;
pub mod database;
pub mod report;
pub mod sequence;
pub mod sql;
pub mod words;

use captures::{Capture, Form};
use report::Report;

/// Checks every capture in the list.
pub fn check_all(captures: &[Capture], report: &mut Report) {
    for capture in captures {
        report.begin(&capture.name);
        match &capture.form {
            Form::ApplySequence => sequence::check_apply(&capture.text(), report),
            Form::FuzzSequence => sequence::check_fuzz(&capture.text(), report),
            Form::Codec => codec::check(&capture.text(), report),
            Form::Sqlite { stated } => database::check_sqlite(capture, stated, report),
            Form::Postgres { stated } => database::check_postgres(capture, stated, report),
            Form::Objects { database } => archive::check(capture, database, report),
            Form::Unknown { why } => report.fail(format!("of no known form: {why}")),
        }
    }
}
