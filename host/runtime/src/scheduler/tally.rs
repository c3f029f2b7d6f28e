//! Adds up a run's ticks, so that each one's text describes the whole run. It has no clock or I/O.

use aedile_log::RunRecord;

use super::{LeaderIdentity, TickResult};
use crate::model::outcome::RunOutcome;
use crate::model::run_detail::RunDetail;
use crate::model::totals::Totals;

/// What a run has done so far.
#[derive(Clone, Debug, Default)]
pub(super) struct RunTally {
    pub(super) run_id: String,
    pub(super) totals: Totals,
    /// The text of its last tick, if that has succeeded. It still holds after an idle one.
    result: String,
    /// Whether ticks have changed rows since one last reported an item. A failure loses that count.
    has_unreported_work: bool,
}

impl RunTally {
    pub(super) fn new(run_id: &str) -> Self {
        Self {
            run_id: run_id.to_owned(),
            ..Self::default()
        }
    }

    /// Takes a run up from its job's `recent` entries, which are newest first. It may have left none,
    /// although it is known to have `begun`.
    pub(super) fn resume(
        run_id: &str,
        has_begun: bool,
        recent: &[RunRecord],
        leader: &LeaderIdentity,
    ) -> Self {
        let mut tally = Self::new(run_id);
        let mut entries = (recent.iter())
            .map(|entry| (entry, RunDetail::of(entry)))
            .filter(|(_, detail)| detail.run_id.as_deref() == Some(run_id) && detail.ticks > 0)
            .peekable();
        let Some((last, detail)) = entries.peek() else {
            tally.totals.at_least = has_begun;
            return tally;
        };
        if RunOutcome::parse(&last.outcome) == RunOutcome::Done {
            return tally;
        }
        let is_own = last.epoch == leader.epoch && last.node == leader.node;
        let was_handed_over = detail.is_last_of_term && last.epoch + 1 == leader.epoch;
        tally.totals.at_least = !is_own && !was_handed_over;
        for (_, detail) in entries {
            if let Some(totals) = detail.totals {
                tally.totals.add(totals);
                break;
            }
            tally.totals.add(Totals {
                done: detail.done,
                failed: detail.failed,
                changed_rows: detail.changed_rows,
                at_least: false,
            });
        }
        tally
    }

    /// Adds a tick, and rewrites its text unless that `describes_run` already.
    pub(super) fn add(&mut self, ticked: &mut TickResult, describes_run: bool) {
        let (earlier, own) = (self.totals, ticked.totals());
        self.totals.add(own);
        let end = &mut ticked.end;
        self.totals.at_least |= self.has_unreported_work && end.failure.is_some();
        self.has_unreported_work =
            own.done == 0 && (self.has_unreported_work || own.changed_rows > 0);
        let work = || format!("the run has {}", self.totals.describe());
        if !end.outcome.is_success() {
            if earlier.has_work() || (end.pause().is_some() && own.has_work()) {
                end.text = join(&end.text, &work());
            }
            self.result.clear();
            return;
        }
        let is_idle = end.text.is_empty() && !own.has_work();
        if is_idle && !self.result.is_empty() {
            end.text.clone_from(&self.result);
        } else if end.text.is_empty() && earlier.has_work() {
            end.text = work();
        } else if !is_idle && !describes_run && (earlier.has_work() || earlier.at_least) {
            let label = if end.text.is_empty() { "" } else { "latest: " };
            end.text = join(&work(), &format!("{label}{}", end.text));
        }
        self.result.clone_from(&end.text);
    }
}

fn join(first: &str, second: &str) -> String {
    let separator = if first.is_empty() || second.is_empty() {
        ""
    } else {
        "; "
    };
    format!("{first}{separator}{second}")
}
