//! Tells an operator about commits that a standalone database has lost.

use std::collections::BTreeSet;
use std::sync::Arc;

use aedile_control as control;
use aedile_control::{Doubt, LossRecord};
use aedile_log::{Log, LogError, LogHealth, View};
use aedile_state::{Mode, State};

use crate::change::repeats::{REPORTED_MS, recently_unsettled};
use crate::change::rollout::CATCH_UP_TIMEOUT;
use crate::{Outcome, Report, format};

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
    if let Some(names) = recently_unsettled(state, Doubt::LostSuccess, now) {
        text = format!(
            "{text}. The success of these runs was lost, and so were their changes if their tables \
             share that server; settle each with `aedile runs retry ID`: {names}"
        );
    }
    Some(text)
}

/// The current view. Fails if the database may have lost the revision of one of these changes.
pub(crate) async fn view_with_changes(
    log: &Log,
    changes: &[(&Report, u64)],
) -> Result<Arc<View>, LogError> {
    let view = log.catch_up(CATCH_UP_TIMEOUT).await;
    let is_in_doubt = |(report, number): &&(&Report, u64)| match &view {
        Ok(view) => !has_change(&view.state, report, *number),
        Err(_) => matches!(*log.health().borrow(), LogHealth::WentBack { .. }),
    };
    if let Some((report, _)) = changes.iter().find(is_in_doubt)
        && Mode::of(&log.view().state).reloads_after_lost_rows()
    {
        return Err(LogError::Stopped(format!(
            "the database has lost rows, which may include this change; repeat it unless `aedile \
             plugin history {}` shows it",
            report.plugin
        )));
    }
    view
}

/// Another revision may have taken the number of a lost one.
fn has_change(state: &State, report: &Report, number: u64) -> bool {
    match control::revision(state, &report.plugin, number) {
        Some(Ok(stored)) if report.outcome == Outcome::Written => stored.record == report.record,
        Some(_) => true,
        None => number < control::first_number(state, &report.plugin),
    }
}
