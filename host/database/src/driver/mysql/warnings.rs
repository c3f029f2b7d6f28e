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

/// Whether the result of [`LIST`] has that warning.
pub(super) fn has_incomplete_rollback(listed: &[MySqlRow]) -> bool {
    let code = |warning: &MySqlRow| warning.try_get_unchecked::<u64, _>(1).ok();
    listed
        .iter()
        .any(|warning| code(warning) == Some(INCOMPLETE_ROLLBACK))
}

/// Counts the result of [`SHOW`].
pub(super) fn count(shown: &[MySqlRow], warnings: &mut Warnings) {
    let Some((total, listed)) = shown.split_first() else {
        return;
    };
    let number = |row: &MySqlRow, column| row.try_get_unchecked::<u64, _>(column).unwrap_or(0);
    let codes = listed.iter().map(|warning| number(warning, 1));
    for code in codes.filter(|&code| code != REWRITTEN_QUERY) {
        warnings.add(&code.to_string(), 1);
    }
    warnings.add_unlisted(number(total, 0).saturating_sub(listed.len() as u64));
}

/// Counts the warnings that `CHECK TABLE` and similar statements report as rows.
pub(super) fn count_report(report: &Rows, warnings: &mut Warnings) {
    warnings.add_unlisted(super::errors::messages(report, "warning").count() as u64);
}
