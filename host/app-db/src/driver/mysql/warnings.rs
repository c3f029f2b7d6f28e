//! Asks for a statement's warnings, because the driver drops their count.

use sqlx::Row as _;
use sqlx::mysql::MySqlRow;

use crate::{Rows, Warnings};

/// Their number, and as many of them as the server keeps.
pub(super) const SHOW: &str = "SHOW COUNT(*) WARNINGS; SHOW WARNINGS";

/// Only the list.
pub(super) const LIST: &str = "SHOW WARNINGS";

/// MariaDB keeps warnings and errors until a statement uses a table.
pub(super) const CLEAR: &str = "DO (SELECT 1 FROM (SELECT 1) t)";

/// The note in which MySQL returns the query that `EXPLAIN` has rewritten. It warns of nothing.
const REWRITTEN_QUERY: u64 = 1003;

/// Changes to tables without transactions could not be rolled back.
const INCOMPLETE_ROLLBACK: u64 = 1196;

/// `information_schema` turns a lock timeout, a deadlock and concurrent DDL into these.
const SKIPPED_TABLE: [u64; 3] = [1205, 1213, 1684];

fn code(warning: &MySqlRow) -> u64 {
    warning.try_get_unchecked(1).unwrap_or(0)
}

/// Whether the result of [`LIST`] says that a rollback was incomplete.
pub(super) fn has_incomplete_rollback(listed: &[MySqlRow]) -> bool {
    listed
        .iter()
        .map(code)
        .any(|code| code == INCOMPLETE_ROLLBACK)
}

/// The messages in the result of [`LIST`] that are about a skipped table. Most of them name it.
pub(super) fn skipped_tables(listed: &[MySqlRow]) -> Vec<String> {
    let skipped = (listed.iter()).filter(|warning| SKIPPED_TABLE.contains(&code(warning)));
    let message = |warning: &MySqlRow| warning.try_get_unchecked(2).unwrap_or_default();
    skipped.map(message).collect()
}

/// Counts the result of [`SHOW`].
pub(super) fn count(shown: &[MySqlRow], warnings: &mut Warnings) {
    let Some((total, listed)) = shown.split_first() else {
        return;
    };
    let codes = listed.iter().map(code);
    for code in codes.filter(|&code| code != REWRITTEN_QUERY) {
        warnings.add(&code.to_string(), 1);
    }
    let total = total.try_get_unchecked::<u64, _>(0).unwrap_or(0);
    warnings.add_unlisted(total.saturating_sub(listed.len() as u64));
}

/// Counts the warnings that `CHECK TABLE` and similar statements report as rows.
pub(super) fn count_report(report: &Rows, warnings: &mut Warnings) {
    warnings.add_unlisted(super::errors::messages(report, "warning").count() as u64);
}
