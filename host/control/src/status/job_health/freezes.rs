//! Recognises the lateness that only a freeze has caused, so that it need not page anyone.

use super::GRACE;
use crate::leases::lease_history::TermStatus;
use crate::model::elapsed;

/// The start of such a reason in `health.jobs`, which has no field for it. The notifiers search for it.
const AFTER_FREEZE: &str = "after a freeze, ";

/// A freeze that has ended, in Unix milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Freeze {
    began: i64,
    ended: i64,
}

/// The freezes among `terms`, which are newest first. The caller leads at `now`.
pub fn ended_freezes(terms: &[TermStatus], now: i64) -> Vec<Freeze> {
    let next_starts = std::iter::once(now).chain(terms.iter().map(|term| term.began));
    let mut freezes = Vec::new();
    for (term, next) in terms.iter().zip(next_starts) {
        if term.node.is_empty() {
            freezes.push(Freeze {
                began: term.began,
                // The end is unknown if its record is late, and wrong if another freeze has replaced it.
                ended: term.ended.map_or(next, |ended| ended.min(next)),
            });
        }
    }
    freezes
}

/// The reason for being late from `since` to `until`. After a freeze, a run has the usual time to start.
pub fn explain_lateness(reason: &str, since: i64, until: i64, freezes: &[Freeze]) -> String {
    if freezes.iter().any(|freeze| ends_with(since, until, freeze)) {
        format!("{AFTER_FREEZE}{reason}")
    } else {
        reason.to_owned()
    }
}

/// Whether a lateness from `since` to `until` has ended with this freeze.
fn ends_with(since: i64, until: i64, freeze: &Freeze) -> bool {
    since <= freeze.ended && freeze.began <= until && elapsed(freeze.ended, until) <= GRACE
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: i64 = 60_000;

    fn term(node: &str, began: i64, ended: Option<i64>) -> TermStatus {
        TermStatus {
            lease: String::new(),
            epoch: 0,
            node: node.to_owned(),
            holder: String::new(),
            began: began * MINUTE,
            ended: ended.map(|ended| ended * MINUTE),
            state: String::new(),
            reason: String::new(),
        }
    }

    #[test]
    fn only_lateness_that_ends_with_a_freeze_is_blamed_on_it() {
        let terms = [
            term("", 100, None),
            term("a", 60, Some(100)),
            term("", 20, Some(30)),
            term("", 10, Some(90)),
            term("a", 0, Some(10)),
        ];
        let freezes = ended_freezes(&terms, 110 * MINUTE);
        for (since, until, is_blamed) in [
            (1, 9, false),
            (5, 31, true),
            (15, 32, true),
            (15, 33, false),
            (15, 60, false),
            (70, 80, false),
            (105, 111, true),
            (105, 113, false),
        ] {
            let reason = explain_lateness("late", since * MINUTE, until * MINUTE, &freezes);
            assert_eq!(reason != "late", is_blamed, "{since} to {until}");
        }
    }
}
