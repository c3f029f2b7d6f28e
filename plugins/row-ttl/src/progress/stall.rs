//! Decides whether a job achieves nothing, because most of its table has expired and must stay.

use aedile_plugin::{Host, TimestampMs, approval};
use serde::{Deserialize, Serialize};

use crate::count::counts::{Count, Kept};
use crate::table::catalog::Name;

const KEY: &str = "last-deletion";
pub(crate) const DAY_MS: i64 = 86_400_000;
/// The stored time is renewed only this often, which spares most ticks a write.
const RENEWAL_MS: i64 = 600_000;
/// So few rows are normal even in a table that has no others.
pub(crate) const FEW_ROWS: u64 = 5;

#[derive(Debug, Serialize, Deserialize)]
struct Deletion {
    table: String,
    at: TimestampMs,
}

fn stored(host: &impl Host) -> Option<Deletion> {
    host.get_json(KEY).ok().flatten()
}

/// About how long ago the job last deleted from this table, if it ever has.
fn age_ms(host: &impl Host, table: &Name) -> Option<i64> {
    let deletion = stored(host).filter(|deletion| deletion.table == table.to_string())?;
    Some(host.now().saturating_sub(deletion.at))
}

/// Notes that the job has deleted rows. If that fails, the next deletion does it.
pub(crate) fn note_deletion(host: &mut impl Host, table: &Name) {
    if age_ms(host, table).is_some_and(|age| (0..RENEWAL_MS).contains(&age)) {
        return;
    }
    let (table, at) = (table.to_string(), host.now());
    if host.set_json(KEY, &Deletion { table, at }).is_err() {
        host.debug(&format!("the key `{KEY}` could not be written"));
    }
}

/// Whether a run that has deleted nothing fails if the rows that it has kept are most of the table.
pub(crate) fn is_suspected(host: &mut impl Host, table: &Name, kept: Kept) -> bool {
    if !are_all_stuck(kept) {
        return false;
    }
    if stored(host).is_none() && approval::settled(host).is_some() {
        // It may have deleted rows at any time, so its day starts now.
        note_deletion(host, table);
        return false;
    }
    age_ms(host, table).is_none_or(|age| age >= DAY_MS + RENEWAL_MS)
}

/// Whether a few rows have faults, in a job that has deleted others within a day.
pub(crate) fn are_faults_isolated(host: &impl Host, table: &Name, kept: Kept) -> bool {
    (1..=FEW_ROWS).contains(&kept.faulty.rows)
        && age_ms(host, table).is_some_and(|age| age < DAY_MS + RENEWAL_MS)
}

fn are_all_stuck(kept: Kept) -> bool {
    kept.stuck() > FEW_ROWS && kept.stuck() == kept.expired()
}

/// Whether these rows are over half of a table, unless more of it must be counted.
pub(crate) fn is_most(stuck: u64, size: Count) -> Option<bool> {
    let is_most = stuck > size.rows / 2;
    (!is_most || !size.is_partial).then_some(is_most)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_more_than_a_few_rows_that_no_run_can_delete_are_stuck() {
        for (protected, slow, locked, expected) in [
            (5, 0, 0, false),
            (6, 0, 0, true),
            (3, 3, 0, true),
            (100, 0, 1, false),
        ] {
            let kept = Kept {
                protected: Count::exactly(protected),
                slow: Count::exactly(slow),
                locked: Count::exactly(locked),
                ..Kept::default()
            };
            assert_eq!(are_all_stuck(kept), expected, "{kept:?}");
        }
    }

    #[test]
    fn the_count_ends_once_the_table_has_twice_as_many_rows() {
        let whole = [99, 100, 101].map(Count::exactly);
        let found = whole.map(|size| is_most(50, size));
        assert_eq!(found, [Some(true), Some(false), Some(false)]);
        let found = whole.map(|size| is_most(50, size.or_more()));
        assert_eq!(found, [None, Some(false), Some(false)]);
    }
}
