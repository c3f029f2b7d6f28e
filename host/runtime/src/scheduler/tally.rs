//! Adds up a run's ticks, so that each one's text describes the whole run. It has no clock or I/O.

use aedile_clock::UnixMillis;
use aedile_control::model::totals::Totals;
use aedile_control::{RunDetail, RunOutcome, join_clauses};
use aedile_log::RunRecord;

use super::{LeaderIdentity, TickResult};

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

    /// Resumes a run from its job's `recent` entries, which are newest first. The totals are a lower
    /// bound if it `may_have_begun` but has no entry, or if its last entry precedes a `loss` of records.
    pub(super) fn resume(
        run_id: &str,
        may_have_begun: bool,
        recent: &[RunRecord],
        leader: &LeaderIdentity,
        loss: Option<UnixMillis>,
    ) -> Self {
        let mut tally = Self::new(run_id);
        let mut entries = (recent.iter())
            .map(|entry| (entry, RunDetail::of(entry)))
            .filter(|(_, detail)| detail.run_id.as_deref() == Some(run_id) && detail.ticks > 0)
            .peekable();
        let Some((last, detail)) = entries.peek() else {
            tally.totals.at_least = may_have_begun;
            return tally;
        };
        if RunOutcome::parse(&last.outcome) == RunOutcome::Done {
            return tally;
        }
        let is_own = last.epoch == leader.epoch && last.node == leader.node;
        let was_handed_over = detail.is_last_of_term && last.epoch + 1 == leader.epoch;
        tally.totals.at_least = !(is_own || was_handed_over) || Some(last.ended) <= loss;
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

    /// Adds a tick, and returns a text for the whole run. That is the tick's own if it `describes_run`.
    pub(super) fn add(&mut self, ticked: &TickResult, describes_run: bool) -> String {
        let (earlier, own) = (self.totals, ticked.totals());
        self.totals.add(own);
        let end = &ticked.end;
        self.totals.at_least |= self.has_unreported_work && end.failure.is_some();
        self.has_unreported_work =
            own.done == 0 && (self.has_unreported_work || own.changed_rows > 0);
        if !end.outcome.is_success() {
            self.result.clear();
            if self.totals.has_work() {
                return join_clauses(&end.text, &clause(self.totals));
            }
            return end.text.clone();
        }
        let is_idle = end.text.is_empty() && !own.has_work();
        if is_idle && !self.result.is_empty() {
            return self.result.clone();
        }
        self.result = if end.text.is_empty() {
            if earlier.has_work() || (earlier.at_least && !is_idle) {
                clause(self.totals)
            } else {
                String::new()
            }
        } else if !describes_run && (earlier.has_work() || earlier.at_least) {
            format!("{}; latest: {}", clause(self.totals), end.text)
        } else {
            end.text.clone()
        };
        self.result.clone()
    }
}

fn clause(totals: Totals) -> String {
    format!("the run has {}", totals.describe())
}

#[cfg(test)]
mod tests {
    use aedile_control::model::schedule::Failure;
    use serde_json::{Value, json};

    use super::*;

    fn entry(epoch: u64, outcome: &str, mut detail: Value) -> RunRecord {
        (detail["run_id"], detail["ticks"]) = (json!("run"), json!(1));
        RunRecord {
            id: 0,
            plugin: String::new(),
            version: String::new(),
            digest: String::new(),
            node: "a".to_owned(),
            epoch,
            started: UnixMillis(0),
            ended: UnixMillis(0),
            outcome: outcome.to_owned(),
            summary: String::new(),
            detail,
        }
    }

    #[test]
    fn a_resumed_count_is_exact_only_if_no_term_can_have_added_to_it() {
        let totals = json!({"done": 7, "failed": 0, "changed_rows": 0, "at_least": false});
        let interim = |epoch| entry(epoch, "more", json!({"totals": totals}));
        let last = |epoch| {
            entry(
                epoch,
                "more",
                json!({"totals": totals, "is_last_of_term": true}),
            )
        };
        let without_totals = |done| entry(4, "more", json!({"done": done}));
        let leader = LeaderIdentity {
            node: "a".to_owned(),
            epoch: 5,
        };
        for (recent, expected) in [
            (vec![interim(5), interim(4)], (7, false)),
            (vec![last(4)], (7, false)),
            (vec![last(3)], (7, true)),
            (vec![interim(4)], (7, true)),
            (
                vec![without_totals(1), without_totals(2), last(3)],
                (10, true),
            ),
            (
                vec![entry(4, "done", json!({"totals": totals}))],
                (0, false),
            ),
            (vec![], (0, true)),
        ] {
            let totals = RunTally::resume("run", true, &recent, &leader, None).totals;
            assert_eq!((totals.done, totals.at_least), expected, "{recent:?}");
        }
        for (loss, is_bound) in [(-1, false), (0, true)] {
            let loss = Some(UnixMillis(loss));
            let totals = RunTally::resume("run", true, &[last(4)], &leader, loss).totals;
            assert_eq!(totals.at_least, is_bound);
        }
    }

    /// The text after these ticks, each with its outcome, text and items.
    fn text_after(ticks: &[(RunOutcome, &str, u64)], describes_run: bool) -> String {
        let mut tally = RunTally::new("run");
        let texts = ticks.iter().map(|&(outcome, text, done)| {
            let failure = outcome.is_failure().then_some(Failure::Reject);
            let mut ticked = TickResult::for_test(text, failure, false);
            (ticked.end.outcome, ticked.done) = (outcome, done);
            tally.add(&ticked, describes_run)
        });
        Vec::from_iter(texts).pop().unwrap()
    }

    #[test]
    fn the_last_text_accounts_for_the_earlier_ticks() {
        use RunOutcome::{Done, More, Reject};
        let first = (More, "copied 100", 100);
        for last in [(Done, "copied 7", 7), (Reject, "denied", 0), (Done, "", 0)] {
            let text = text_after(&[first, last], false);
            let total = (100 + last.2).to_string();
            assert!(text.contains(&total) && text.contains(last.1), "{text}");
        }
        assert_eq!(text_after(&[(Done, "copied 7", 7)], false), "copied 7");
        let whole = (Done, "copied 107", 7);
        assert_eq!(text_after(&[first, whole], true), whole.1);
    }
}
