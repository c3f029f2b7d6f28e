//! Tells an operator about commits that a standalone database has lost.

use std::collections::BTreeSet;

use aedile_log::LogError;
use aedile_runtime::control;
use aedile_runtime::internal::LossRecord;
use aedile_state::State;
use aedile_state::internal::Mode;

use crate::{Error, Outcome, Report, format};

/// How long a loss is reported. A job that waits because of it is reported until that ends.
const REPORTED_MS: i64 = 24 * 3_600_000;

/// The warning about recent losses.
pub(crate) fn warning(state: &State, now: i64) -> Option<String> {
    let mut records = LossRecord::all(state);
    records.retain(|record| now.saturating_sub(record.at_ms) < REPORTED_MS);
    let latest = records.iter().map(|record| record.at_ms).max()?;
    let rows = records.iter().map(|record| record.rows).max()?;
    let mut text = format!(
        "the database lost at least {}, as in a failover, and was last reloaded at {}; jobs may \
         have repeated work",
        format::count(rows, "row"),
        format::time(latest)
    );
    let actions = BTreeSet::from_iter(records.into_iter().flat_map(|record| record.actions));
    if !actions.is_empty() {
        text = format!(
            "{text}. Lost with them: {}",
            Vec::from_iter(actions).join("; ")
        );
    }
    Some(text)
}

/// Fails if the database has lost revision `number` of a change. Another may have taken its number.
pub(crate) fn check_survived(state: &State, report: &Report, number: u64) -> Result<(), Error> {
    let name = &report.plugin;
    let has_survived = match control::revision(state, name, number) {
        Some(Ok(stored)) if report.outcome == Outcome::Written => stored.record == report.record,
        Some(_) => true,
        None => number < control::first_number(state, name),
    };
    if has_survived || !Mode::of(state).reloads_after_lost_rows() {
        return Ok(());
    }
    let reason = format!(
        "the database has lost revision {number} of `{name}`; see `aedile plugin history {name}`, \
         and repeat the change"
    );
    Err(LogError::Stopped(reason).into())
}
