//! What has become of a chain's history, and whether a restore has been carried out in it already.

use aedile_backup::archive::{Chain, History, Lineage, Relation, RestoreRecord, generation};
use aedile_state::State;

use super::report::Restore;
use crate::{Error, format};

/// The newest known state of a history.
#[derive(Debug)]
pub(super) struct Successor {
    pub(super) state: State,
    /// Where it is: at this position among the chains or, if `None`, in the database.
    pub(super) chain: Option<usize>,
    /// Whether a restore lies between. Otherwise it may be a fork whose lost rows were not archived.
    pub(super) is_restored: bool,
}

/// How a later state has come from a chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Descent {
    Continued,
    Restored,
}

/// `None` if `later` is of another history than `chain`, which leads to `history`.
pub(super) fn descent(later: &History, chain: &Chain, history: &History) -> Option<Descent> {
    if generation(&later.state) <= chain.generation {
        return (later.relation_to(history) == Relation::Continues).then_some(Descent::Continued);
    }
    let lineage = Lineage::of(&later.state);
    let is_from_chain = if lineage.restores.is_empty() {
        lineage
            .supersedes
            .is_some_and(|superseded| superseded.chain == chain.name)
    } else {
        let mut restores = lineage.restores.iter();
        restores.any(|record| [record.chain, record.undone_chain].contains(&Some(chain.number)))
    };
    is_from_chain.then_some(Descent::Restored)
}

/// The restore among `done` that a request repeats. `chain` is the number that it names.
///
/// # Errors
/// The request repeats an `--until` that was given as a duration, and now means another time.
pub(super) fn repeated(
    done: &[RestoreRecord],
    request: &Restore,
    chain: Option<u64>,
) -> Result<Option<RestoreRecord>, Error> {
    let has_times =
        |record: &&RestoreRecord| (record.at, record.until) == (request.at, request.until);
    let mut latest_first = done.iter().rev();
    if request.at.is_none() && request.until.is_none() {
        // After `--at` or `--until`, the chain alone undoes that restore.
        let last = latest_first.find(|record| chain.is_some() && record.chain == chain);
        return Ok(last.filter(has_times).copied());
    }
    if let Some(record) = latest_first.find(has_times) {
        return Ok(Some(*record));
    }
    let ago_ms = request.until_ago_ms();
    match (done.last(), request.until) {
        (Some(last), Some(until)) if ago_ms.is_some() && last.until_ago_ms == ago_ms => {
            Err(Error::Precondition(format!(
                "the restore of {} had the same --until, which now means {}, and would drop what \
                 has been written since. If you intend that, pass this time instead of a duration",
                format::time(last.time),
                format::time(until)
            )))
        }
        _ => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn record(time: i64, chain: u64, at: Option<i64>, until: Option<i64>) -> RestoreRecord {
        RestoreRecord {
            time,
            chain: Some(chain),
            at,
            until,
            ..RestoreRecord::default()
        }
    }

    #[test]
    fn repeat_is_told_from_an_undo_and_from_a_new_request() {
        let done = [
            record(1, 1, None, None),
            record(2, 2, None, None),
            record(3, 2, Some(5), Some(6)),
        ];
        for (chain, at, until, expected) in [
            (None, None, None, None),
            (Some(1), None, None, Some(1)),
            (Some(2), None, None, None),
            (Some(3), None, None, None),
            (None, Some(5), Some(6), Some(3)),
            (Some(9), Some(5), Some(6), Some(3)),
            (None, Some(5), None, None),
            (Some(1), None, Some(7), None),
        ] {
            let request = Restore {
                at,
                until,
                ..Restore::default()
            };
            let found = repeated(&done, &request, chain).unwrap();
            assert_eq!(
                found.map(|restore| restore.time),
                expected,
                "{chain:?} {request:?}"
            );
        }
    }

    #[test]
    fn repeated_duration_is_refused() {
        let done = [RestoreRecord {
            until_ago_ms: Some(2000),
            ..record(9, 1, None, Some(7))
        }];
        let request = |seconds| Restore {
            until: Some(50),
            until_ago: Some(Duration::from_secs(seconds)),
            ..Restore::default()
        };
        assert!(repeated(&done, &request(2), None).is_err());
        assert!(repeated(&done, &request(3), None).is_ok_and(|found| found.is_none()));
    }
}
