//! Fills a gap in a job's facts from its run history, for example after an upgrade.
//!
//! The history has no idle ticks, so a success can be missing after its last failure.

use aedile_engine::Grant;
use aedile_log::RunRecord;
use aedile_state::State;

use super::GRACE;
use super::facts::{AfterTick, Attempt, Event, Facts, RunResult, Tick};
use crate::latest;
use crate::model::elapsed;
use crate::model::outcome::RunOutcome;
use crate::model::run_detail::RunDetail;
use crate::model::trigger::{Items, RunTrigger};
use crate::revisions::read::is_removed_since;

/// How far a node's clock, which dates the history, is assumed to be from the database's at most.
const SKEW_MS: i64 = 5000;

impl Facts {
    /// Whether the job may have run under a leader that stored nothing. `completed` is its last run in the log.
    pub fn have_gap(&self, completed: Option<i64>) -> bool {
        let is_unknown = |run: i64| elapsed(self.active_at.unwrap_or(0), run) > GRACE;
        self.revision.is_none() || completed.is_some_and(is_unknown)
    }

    /// Adds those of `runs`, which are newest first, that came after the last known tick.
    pub fn fill_gap(
        &mut self,
        state: &State,
        name: &str,
        runs: &[RunRecord],
        completed: Option<i64>,
        now: i64,
    ) {
        let before = self.clone();
        let counts_requests = counts_requests(state, name);
        for run in runs.iter().rev() {
            let is_request = RunTrigger::of(run) == Some(RunTrigger::Request);
            if Some(run.started.0) > before.active_at
                && (counts_requests || !is_request)
                && !is_removed_since(state, name, RunDetail::of(run).revision.unwrap_or(0))
                && let Some(tick) = tick(run)
            {
                self.apply(Event::Ticked(tick), run.ended.0);
            }
        }
        self.resolved = before.resolved;
        self.due.take_if(|due| Some(*due) <= completed);
        match &mut self.failure {
            None => {}
            // A stored failure ends only with a success that is on record.
            Some(failure)
                if before
                    .failure
                    .is_some_and(|known| known.since == failure.since) => {}
            Some(_) if completed > self.active_at.map(|time| time.saturating_add(SKEW_MS)) => {
                (self.failure, self.last_attempt) = (None, None);
            }
            // The log omits a frequent job's idle runs too. Its next one comes before an alert would.
            Some(failure) if !failure.is_permanent => failure.since = now,
            Some(_) => {}
        }
    }
}

/// Whether all of the job's requests affect its health. The history does not say which had an input.
fn counts_requests(state: &State, name: &str) -> bool {
    let record = latest(state, name)
        .and_then(Result::ok)
        .map(|latest| latest.record);
    record.is_some_and(|record| {
        record.spec.schedule.on_demand
            || !record.spec.grants.contains(&Grant::RUN_INPUT.to_string())
    })
}

fn tick(run: &RunRecord) -> Option<Tick> {
    let took_ms = run.ended.0.abs_diff(run.started.0);
    let detail = RunDetail::of(run);
    Some(Tick {
        attempt: Attempt {
            result: RunResult::of_outcome(&run.outcome, run.started.0, took_ms)?,
            summary: run.summary.clone(),
            node: run.node.clone(),
            revision: detail.revision,
        },
        items: Items {
            done: detail.done,
            failed: detail.failed,
        },
        run: detail.run_id,
        is_setback: false,
        after_tick: if RunOutcome::parse(&run.outcome).needs_operator() {
            AfterTick::Nothing
        } else {
            AfterTick::AnotherRunSoon
        },
    })
}
