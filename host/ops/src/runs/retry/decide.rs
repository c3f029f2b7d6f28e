//! Decides whether a run may be retried, and what to warn of. It has no clock or I/O.

use aedile_control::model::runs;
use aedile_control::{
    Declared, Doubt, Items, RequestedRun, RetriedRun, RunDetail, RunOrigin, RunOutcome, RunState,
    RunTrigger, UnsettledRun,
};
use aedile_log::RunRecord;

use crate::format;

pub(super) const STILL_OPEN: &str = "it has not ended; an enabled job continues it under its id, or ends it if the schedule has changed; a suspended request needs `aedile runs resume`";

/// An entry of the history, with its detail parsed.
#[derive(Clone, Debug)]
pub(super) struct HistoryEntry {
    pub(super) record: RunRecord,
    pub(super) detail: RunDetail,
}

impl HistoryEntry {
    pub(super) fn all(records: impl IntoIterator<Item = RunRecord>) -> Vec<Self> {
        let parse = |record| Self {
            detail: RunDetail::of(&record),
            record,
        };
        records.into_iter().map(parse).collect()
    }

    fn outcome(&self) -> RunOutcome {
        RunOutcome::parse(&self.record.outcome)
    }
}

/// What is known about a run.
#[derive(Clone, Debug, Default)]
pub(super) struct Evidence {
    pub(super) plugin: String,
    pub(super) run_id: String,
    pub(super) continuation: Option<RunOrigin>,
    pub(super) unsettled: Option<UnsettledRun>,
    /// Its entries in the history, newest first.
    pub(super) entries: Vec<HistoryEntry>,
    /// The request that the newest of them has served.
    pub(super) request: Option<RequestedRun>,
    /// The job's latest entries, newest first.
    pub(super) recent: Vec<HistoryEntry>,
    /// The job's latest revision.
    pub(super) revision: u64,
    /// Its revision when the unsettled run was requested or became due; zero if that is not kept.
    pub(super) revision_when_due: Option<u64>,
    pub(super) is_removed: bool,
    /// Whether the job keeps marks of what its runs have done.
    pub(super) is_marking: bool,
    pub(super) is_idempotent: bool,
    pub(super) declared: Option<Declared>,
    /// The description of a live node that knows neither marks nor declarations.
    pub(super) repeating_node: Option<String>,
    pub(super) now: i64,
}

impl Evidence {
    fn details(&self) -> impl Iterator<Item = &RunDetail> {
        self.entries.iter().map(|entry| &entry.detail)
    }

    /// Whether an entry began after the run had first ended.
    fn is_later(&self, entry: &HistoryEntry) -> bool {
        let ended = self.entries.last().map(|entry| entry.record.ended.0);
        let ended = ended.or(self.unsettled.as_ref().map(|run| run.since));
        Some(entry.record.started.0) >= ended
    }

    /// Whether the history shows a key for every write. If a crash has left no entry with a write,
    /// the other runs of its revision stand in.
    fn is_keyed(&self) -> bool {
        let has_written =
            |detail: &&RunDetail| detail.has_keyless_write || detail.key_retention_ms.is_some();
        let mut writes: Vec<&RunDetail> = self.details().filter(has_written).collect();
        if writes.is_empty() {
            let others = self.recent.iter().map(|entry| &entry.detail);
            let alike = others.filter(|detail| detail.revision == Some(self.earliest_revision()));
            writes.extend(alike.filter(has_written));
        }
        !writes.is_empty() && writes.iter().all(|detail| !detail.has_keyless_write)
    }

    /// An attempt that has crashed may have had an earlier revision than any on record.
    fn earliest_revision(&self) -> u64 {
        let first = self.first_revision();
        self.revision_when_due.map_or(first, |due| due.min(first))
    }

    /// The first revision that is on record for the run.
    fn first_revision(&self) -> u64 {
        let revisions = self.details().filter_map(|detail| detail.revision);
        let recorded = self.unsettled.as_ref().map(|run| run.revision);
        revisions.chain(recorded).min().unwrap_or(self.revision)
    }

    /// The newest entry of a later run that has succeeded or may have committed.
    fn later_run(&self) -> Option<&HistoryEntry> {
        self.recent.iter().find(|entry| {
            let run_id = entry.detail.run_id.as_ref();
            let is_other = run_id.is_some_and(|id| *id != self.run_id);
            let has_run = entry.outcome().is_success() || entry.detail.may_have_committed;
            is_other && has_run && self.is_later(entry)
        })
    }
}

#[derive(Debug, PartialEq)]
pub(super) enum Decision {
    Queue {
        run: RetriedRun,
        input: Option<String>,
        notes: Vec<String>,
    },
    /// The request with this id is a retry that is queued, or has succeeded.
    Existing(String),
}

/// The error is why the run must not be retried.
pub(super) fn decide(evidence: &Evidence) -> Result<Decision, String> {
    if evidence.is_removed {
        return Err(format!(
            "{} was removed; first deploy it again",
            evidence.plugin
        ));
    }
    if evidence.declared.is_some() && !evidence.is_marking {
        return Err(
            "--done and --not-done apply only to the built-in jobs `sql` and `http`".to_owned(),
        );
    }
    match &evidence.continuation {
        Some(RunOrigin::Retry(id)) if evidence.declared.is_some() => {
            return Err(format!(
                "{id} is already a retry of this run, and would ignore this declaration; wait for \
                 it, or use `aedile runs cancel {id}`"
            ));
        }
        Some(RunOrigin::Retry(id)) => return Ok(Decision::Existing(id.clone())),
        Some(RunOrigin::Pass) => {
            return Err(
                "it has not ended; if its single pass has stopped, the next leader or pass ends it"
                    .to_owned(),
            );
        }
        Some(_) => return Err(STILL_OPEN.to_owned()),
        None => {}
    }
    let retention = evidence
        .details()
        .filter_map(|detail| detail.key_retention_ms)
        .min();
    let input = match (&evidence.unsettled, &evidence.request) {
        (Some(run), _) => run.input.clone(),
        (None, Some(request)) => match request.state {
            RunState::Failed | RunState::Cancelled => request.input.clone(),
            RunState::Succeeded if request.retry => {
                return Ok(Decision::Existing(request.id.clone()));
            }
            RunState::Succeeded => return Err("it has succeeded".to_owned()),
            _ => return Err(STILL_OPEN.to_owned()),
        },
        (None, None) => {
            check_failed(evidence.entries.first(), retention.is_some())?;
            None
        }
    };
    let run = retried_run(evidence);
    if let Some((began, retention)) = run.began.zip(retention)
        && began.saturating_add_unsigned(retention) <= evidence.now
    {
        return Err(format!(
            "it began at {}, which is longer ago than `key-retention`, so its keys may have expired; \
             check the data, and use `aedile plugin run {}` if it is not applied",
            format::time(began),
            evidence.plugin
        ));
    }
    let has_keyless_writes =
        run.may_have_committed && evidence.details().any(|detail| detail.has_keyless_write);
    let needs_mark = evidence.is_marking && !evidence.is_idempotent && has_keyless_writes;
    if let Some(node) = &evidence.repeating_node
        && (needs_mark || run.declared.is_some())
    {
        return Err(format!("{node} first"));
    }
    let notes = notes(evidence, &run);
    Ok(Decision::Queue { run, input, notes })
}

/// Judges a run without a request by its `last` entry.
fn check_failed(last: Option<&HistoryEntry>, is_keyed: bool) -> Result<(), &'static str> {
    let last = last.ok_or("the history no longer has it")?;
    let (outcome, trigger) = (last.outcome(), RunTrigger::of(&last.record));
    // A run that has read its id is recorded for as long as it is open.
    let has_ended = outcome.needs_operator() || is_keyed || trigger == Some(RunTrigger::Pass);
    match outcome {
        _ if trigger == Some(RunTrigger::Request) => {
            Err("its request is no longer recorded, so its input is unknown")
        }
        RunOutcome::Done if Items::of(&last.record).all_failed() => Ok(()),
        RunOutcome::Done => Err("it has succeeded"),
        _ if has_ended && runs::failed(&last.record) => Ok(()),
        _ => Err("it has not failed for good"),
    }
}

fn retried_run(evidence: &Evidence) -> RetriedRun {
    let (unsettled, request) = (evidence.unsettled.as_ref(), evidence.request.as_ref());
    let scheduled_at = (evidence.details().find_map(|detail| detail.scheduled_at))
        .or(unsettled.and_then(|run| run.scheduled_at))
        .or(request.and_then(|request| request.scheduled_at));
    let entries = evidence.entries.iter();
    let begun = entries.filter(|entry| entry.outcome() != RunOutcome::Missed);
    let starts = begun.map(|entry| entry.record.started.0);

    let mut run = RetriedRun::new(evidence.run_id.clone(), scheduled_at);
    run.began = starts.chain(unsettled.map(|run| run.began)).min();
    run.may_have_committed = unsettled.is_some_and(|run| run.doubt == Doubt::MayHaveCommitted)
        || request.is_some_and(|request| request.may_have_committed)
        || evidence.details().any(|detail| detail.may_have_committed);
    run.revision = evidence.earliest_revision();
    let may_have_written = unsettled.is_some()
        || run.may_have_committed
        || evidence.details().any(|detail| detail.has_keyless_write);
    run.is_keyed = evidence.is_keyed() || !may_have_written;
    run.is_lost = !run.is_keyed && unsettled.is_some_and(|run| run.doubt == Doubt::LostSuccess);
    run.declared = evidence.declared;
    run
}

fn notes(evidence: &Evidence, run: &RetriedRun) -> Vec<String> {
    let mut notes = Vec::new();
    let may_repeat = !(evidence.is_marking || evidence.is_idempotent || evidence.is_keyed());
    if run.began.is_some() && may_repeat {
        notes.push(
            "the run is not known to have had a transaction key for every write; whatever it has \
             committed without one, or sent, is repeated"
                .to_owned(),
        );
    }
    let then = evidence.first_revision();
    if then < evidence.revision {
        notes.push(format!(
            "the job has changed since: the run had revision {then}, and the latest is {}",
            evidence.revision
        ));
    }
    if let Some(later) = evidence.later_run() {
        notes.push(format!(
            "the job has run since, at {}, so this run's work may be done already or come out of order",
            format::time(later.record.started.0)
        ));
    }
    notes
}

#[cfg(test)]
mod tests {
    use aedile_clock::UnixMillis;
    use serde_json::{Value, json};

    use super::*;

    const KEPT_MS: i64 = 1000;

    fn entry(outcome: &str, at: i64, detail: Value) -> RunRecord {
        RunRecord {
            id: at,
            plugin: "job".to_owned(),
            version: String::new(),
            digest: String::new(),
            node: String::new(),
            epoch: 1,
            started: UnixMillis(at),
            ended: UnixMillis(at),
            outcome: outcome.to_owned(),
            summary: String::new(),
            detail,
        }
    }

    /// A scheduled run with these outcomes, oldest first.
    fn run(outcomes: &[&str], key_retention_ms: Option<i64>) -> Evidence {
        let detail = json!({"run_id": "a", "ticks": 1, "revision": 1, "scheduled_at": 7, "key_retention_ms": key_retention_ms});
        let entries = outcomes
            .iter()
            .rev()
            .map(|outcome| entry(outcome, 10, detail.clone()));
        Evidence {
            run_id: "a".to_owned(),
            entries: HistoryEntry::all(entries),
            revision: 1,
            now: 20,
            ..Evidence::default()
        }
    }

    fn warnings(evidence: &Evidence) -> Option<usize> {
        match decide(evidence).ok()? {
            Decision::Queue { run, notes, .. } => {
                assert_eq!((run.id.as_str(), run.scheduled_at), ("a", Some(7)));
                Some(notes.len())
            }
            existing @ Decision::Existing(_) => panic!("{existing:?}"),
        }
    }

    #[test]
    fn only_a_run_that_has_ended_without_success_is_retried() {
        for (outcomes, retention, expected) in [
            (&["retry", "failed"][..], Some(KEPT_MS), Some(0)),
            (&["retry", "failed"], None, Some(1)),
            (&["missed"], None, Some(0)),
            (&["retry"], None, None),
            (&["more"], Some(KEPT_MS), None),
            (&["retry", "done"], Some(KEPT_MS), None),
            (&[], None, None),
        ] {
            assert_eq!(
                warnings(&run(outcomes, retention)),
                expected,
                "{outcomes:?}"
            );
        }
    }

    #[test]
    fn a_crashed_run_is_judged_by_the_revision_that_it_was_due_with() {
        let unsettled = json!({"plugin": "job", "run_id": "a", "doubt": "may-have-committed", "began": 5, "since": 10, "revision": 2});
        let keyed = json!({"run_id": "b", "revision": 1, "key_retention_ms": KEPT_MS});
        let denied = json!({"run_id": "a", "revision": 2});
        for (revision, is_keyed) in [(1, true), (2, false)] {
            let evidence = Evidence {
                unsettled: serde_json::from_value(unsettled.clone()).unwrap(),
                entries: HistoryEntry::all([entry("reject", 10, denied.clone())]),
                recent: HistoryEntry::all([entry("done", 1, keyed.clone())]),
                revision: 2,
                revision_when_due: Some(revision),
                ..Evidence::default()
            };
            assert_eq!(retried_run(&evidence).revision, revision);
            assert_eq!(evidence.is_keyed(), is_keyed);
        }
    }

    #[test]
    fn a_declaration_needs_a_job_and_nodes_that_obey_it() {
        let older = Some("node a is older".to_owned());
        for (is_marking, repeating_node, declared, expected) in [
            (true, None, Some(Declared::Done), Some(0)),
            (false, None, Some(Declared::Done), None),
            (true, older.clone(), Some(Declared::Done), None),
            (true, older, None, Some(0)),
        ] {
            let evidence = Evidence {
                is_marking,
                repeating_node,
                declared,
                ..run(&["retry", "failed"], None)
            };
            assert_eq!(warnings(&evidence), expected, "{evidence:?}");
        }
    }

    #[test]
    fn an_open_or_expired_run_is_refused_and_a_changed_job_is_named() {
        let failed = || run(&["retry", "failed"], Some(KEPT_MS));
        let continuation = Some(RunOrigin::Schedule);
        assert_eq!(
            warnings(&Evidence {
                continuation,
                ..failed()
            }),
            None
        );
        assert_eq!(
            warnings(&Evidence {
                now: 9 + KEPT_MS,
                ..failed()
            }),
            Some(0)
        );
        assert_eq!(
            warnings(&Evidence {
                now: 10 + KEPT_MS,
                ..failed()
            }),
            None
        );
        let recent = HistoryEntry::all([entry("done", 15, json!({"run_id": "b"}))]);
        assert_eq!(
            warnings(&Evidence {
                revision: 2,
                recent,
                ..failed()
            }),
            Some(2)
        );
    }
}
