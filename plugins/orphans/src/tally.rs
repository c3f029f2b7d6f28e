//! Per-tick counters and the tick summary.

use std::fmt::Write;

use aedile_plugin::{DeleteOutcome, Host, ObjectId, Refusal, Report, Sweep};

/// Per-tick counters. Each attempted delete counts in exactly one.
#[derive(Debug, Default)]
pub(crate) struct Tally {
    /// A store-wide or sweep-wide safety check failed.
    pub(crate) store_suspect: bool,
    deleted: u64,
    absent: u64,
    /// Objects that the host kept, because they are protected or no longer orphans.
    spared: u64,
    failed: u64,
    /// The first object that could not be deleted, and why.
    first_failure: Option<(ObjectId, String)>,
}

impl Tally {
    /// Records delete outcomes. An id without an outcome counts as failed.
    pub(crate) fn outcomes(&mut self, ids: &[ObjectId], outcomes: Vec<DeleteOutcome>) {
        let mut outcomes = outcomes.into_iter();
        for &id in ids {
            let failed = match outcomes.next() {
                Some(DeleteOutcome::Deleted) => {
                    self.deleted += 1;
                    continue;
                }
                Some(DeleteOutcome::Absent) => {
                    self.absent += 1;
                    continue;
                }
                Some(DeleteOutcome::Refused(Refusal::StoreSuspect(text))) => {
                    self.store_suspect = true;
                    text
                }
                Some(DeleteOutcome::Refused(_)) => {
                    self.spared += 1;
                    continue;
                }
                Some(DeleteOutcome::Throttled) => "throttled".to_owned(),
                Some(DeleteOutcome::Retry(text)) => text,
                Some(DeleteOutcome::Denied(text)) => format!("denied: {text}"),
                None => "the host returned no outcome".to_owned(),
            };
            self.failed += 1;
            self.first_failure.get_or_insert((id, failed));
        }
    }

    /// Number of deletes attempted.
    pub(crate) fn attempted(&self) -> u64 {
        self.removed() + self.spared + self.failed
    }

    /// Number of orphans that are no longer in storage.
    pub(crate) fn removed(&self) -> u64 {
        self.deleted + self.absent
    }

    /// Adds this tick's counts to the plugin's metrics.
    pub(crate) fn count(&self, host: &mut impl Host) {
        for (name, by) in [
            ("deleted", self.deleted),
            ("absent", self.absent),
            ("spared", self.spared),
            ("failed", self.failed),
        ] {
            if by > 0 {
                host.count(name, by);
            }
        }
    }

    /// A log line describing the failures, if any.
    pub(crate) fn failure_line(&self) -> Option<String> {
        let (id, why) = self.first_failure.as_ref()?;
        Some(format!("failed {}; object {id}: {why}", self.failed))
    }

    /// The report.
    pub(crate) fn report(&self, more: bool, sweep: Option<&Sweep>) -> Report {
        let mut line = String::new();
        if self.removed() > 0 {
            let _ = write!(line, "deleted {} orphans", self.removed());
        }
        for (count, what) in [
            (self.spared, "protected or in use"),
            (self.failed, "failed"),
        ] {
            if count > 0 {
                let comma = if line.is_empty() { "" } else { ", " };
                let _ = write!(line, "{comma}{count} {what}");
            }
        }
        if let Some(held) = sweep.and_then(|sweep| sweep.held.as_ref()) {
            let comma = if line.is_empty() { "" } else { "; " };
            let _ = write!(line, "{comma}deletion blocked: {held}");
        }
        Report {
            summary: line,
            done: self.removed(),
            failed: self.failed,
            more,
        }
    }
}
