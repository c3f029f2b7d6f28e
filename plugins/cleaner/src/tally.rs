//! Per-tick counters and the tick summary.

use std::fmt::Write;

use aedile_plugin::{Answer, DeleteOutcome, Host, Mark, ObjectId, Operation, Refusal, Report};

/// The host's retry reason for an object that a delete call did not reach.
const POSTPONED: &str = "postponed";

/// Per-tick counters. Each mark that is not postponed counts in exactly one of `kept`,
/// `deleted`, `absent`, `throttled`, `retry`, `denied` and `refused`.
#[derive(Debug, Default)]
pub(crate) struct Tally {
    /// Marks that keep their data.
    pub(crate) kept: u64,
    /// Marks cleaned by this tick or found to be cleaned already.
    pub(crate) cleaned: u64,
    /// The host's check on the store failed.
    pub(crate) store_suspect: bool,
    /// The host ended a delete call early.
    pub(crate) postponed: bool,
    deleted: u64,
    absent: u64,
    throttled: u64,
    retry: u64,
    denied: u64,
    refused: u64,
    clean_rejected: u64,
    unknown: u64,
    /// The first object that failed, with the reason.
    first_failure: Option<(ObjectId, String)>,
}

/// Whether the mark requires a storage delete before it can be cleaned.
pub(crate) fn needs_delete(mark: &Mark) -> bool {
    mark.operation != Operation::KeepData
}

impl Tally {
    /// Records a delete outcome. Returns true if the object is no longer in storage.
    pub(crate) fn record_delete(&mut self, id: ObjectId, outcome: DeleteOutcome) -> bool {
        let (count, why) = match outcome {
            DeleteOutcome::Deleted => {
                self.deleted += 1;
                return true;
            }
            DeleteOutcome::Absent => {
                self.absent += 1;
                return true;
            }
            DeleteOutcome::Retry(text) if text == POSTPONED => {
                self.postponed = true;
                return false;
            }
            DeleteOutcome::Throttled => (&mut self.throttled, "throttled".to_owned()),
            DeleteOutcome::Retry(text) => (&mut self.retry, text),
            DeleteOutcome::Denied(text) => (&mut self.denied, format!("denied: {text}")),
            DeleteOutcome::Refused(refusal) => {
                self.store_suspect |= matches!(refusal, Refusal::StoreSuspect(_));
                (&mut self.refused, refusal_text(refusal))
            }
        };
        *count += 1;
        self.first_failure.get_or_insert((id, why));
        false
    }

    /// Records the result of a clean.
    pub(crate) fn record_clean(&mut self, id: ObjectId, answer: Answer) {
        match answer {
            Answer::Applied | Answer::Redundant => self.cleaned += 1,
            // The next tick sees whether it was applied.
            Answer::Unknown => self.unknown += 1,
            Answer::Rejected(rule) => {
                self.clean_rejected += 1;
                self.first_failure
                    .get_or_insert((id, format!("clean rejected: {rule}")));
            }
        }
    }

    fn failed(&self) -> u64 {
        self.throttled + self.retry + self.denied + self.refused + self.clean_rejected
    }

    /// Adds this tick's counts to the plugin's metrics.
    pub(crate) fn count(&self, host: &mut impl Host) {
        for (name, by) in [
            ("cleaned", self.cleaned),
            ("deleted", self.deleted),
            ("absent", self.absent),
            ("kept", self.kept),
            ("throttled", self.throttled),
            ("retried_later", self.retry),
            ("denied", self.denied),
            ("refused", self.refused),
            ("clean_rejected", self.clean_rejected),
        ] {
            if by > 0 {
                host.count(name, by);
            }
        }
    }

    /// A log line describing the failures, if any.
    pub(crate) fn failure_line(&self) -> Option<String> {
        let (id, why) = self.first_failure.as_ref()?;
        Some(format!("failed {}; object {id}: {why}", self.failed()))
    }

    /// Builds the report. Requests another tick only after progress, to avoid spinning on
    /// the same failures.
    pub(crate) fn report(&self, waiting: bool) -> Report {
        Report {
            summary: self.summary(),
            done: self.cleaned,
            failed: self.failed(),
            more: waiting && self.cleaned > 0,
        }
    }

    fn summary(&self) -> String {
        let mut line = String::new();
        if self.cleaned > 0 || self.unknown > 0 {
            let parts = [
                ("deleted", self.deleted),
                ("absent", self.absent),
                ("kept", self.kept),
            ];
            let _ = write!(line, "cleaned {}", self.cleaned);
            write_parts(&mut line, &parts);
        }
        if self.unknown > 0 {
            let _ = write!(line, ", {} with an unknown result", self.unknown);
        }
        if self.failed() > 0 {
            let parts = [
                ("throttled", self.throttled),
                ("to retry", self.retry),
                ("denied", self.denied),
                ("refused", self.refused),
                ("clean rejected", self.clean_rejected),
            ];
            let comma = if line.is_empty() { "" } else { ", " };
            let _ = write!(line, "{comma}failed {}", self.failed());
            write_parts(&mut line, &parts);
        }
        line
    }
}

/// Appends ` (3 deleted, 1 absent)`, omitting zero counts.
fn write_parts(line: &mut String, parts: &[(&str, u64)]) {
    let parts: Vec<_> = parts
        .iter()
        .filter(|(_, count)| *count > 0)
        .map(|(name, count)| format!("{count} {name}"))
        .collect();
    let _ = write!(line, " ({})", parts.join(", "));
}

fn refusal_text(refusal: Refusal) -> String {
    match refusal {
        Refusal::NotMarked => "refused: no longer in the destroyed queue".to_owned(),
        Refusal::KeepData => "refused: marked keep-data".to_owned(),
        Refusal::Conflict(text) => format!("conflict: {text}"),
        Refusal::Parked(text) => format!("parked: {text}"),
        Refusal::StoreSuspect(text) => format!("store check failed: {text}"),
    }
}
