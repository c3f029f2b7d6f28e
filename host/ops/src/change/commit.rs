//! Says what a draft changes for the live version, and writes it.

use aedile_clock::{Mutant, mutant};
use aedile_control as control;
use aedile_control::{
    Action, ControlError, KnownFacts, Record, Repetition, Revision, Versions, WriteOptions,
    WriteOutcome, inherit_last_run, last_begun_time, last_run_time, missing_grants,
    record_cancellations, requested_grants, write_keys, write_revision,
};
use aedile_log::{HealthRows, HealthTable};
use aedile_state::State;

use crate::change::module_use::Reservation;
use crate::change::repeats;
use crate::{Conflict, Editor, Error, Outcome, Report, differences};

impl Editor<'_> {
    /// The plugin's versions. Read [`Editor::current`] first, so that a later change loses the race.
    pub(crate) fn versions(&self) -> Versions {
        Versions::of(&self.log.view().state, self.name, self.defaults.as_ref())
    }

    /// The plugin's versions once a draft is written.
    pub(crate) fn versions_after(&self, report: &Report) -> Versions {
        let state = &self.log.view().state;
        let drafts = report.live_draft.iter().chain([&report.record]);
        let drafts: Vec<_> = drafts
            .map(|record| (record, self.is_approved(state, record, report)))
            .collect();
        Versions::after(state, self.name, self.defaults.as_ref(), &drafts)
    }

    /// Whether one of the report's drafts has all the grants that its module requests.
    fn is_approved(&self, state: &State, draft: &Record, report: &Report) -> bool {
        let requested = if draft.module == report.record.module && report.needs_approval.is_some() {
            Some(report.requested.clone())
        } else {
            requested_grants(state, self.name, draft)
        };
        requested.is_none_or(|requested| missing_grants(&requested, draft).is_empty())
    }

    /// Adds to a draft what it alters for the live version, and what becomes of a candidate.
    pub(crate) async fn describe(&self, report: &mut Report) {
        let (before, after) = (self.versions(), self.versions_after(report));
        report.live_beside_candidate = after
            .candidate
            .and(after.live.as_ref())
            .map(|live| live.number);
        let live = before.live.map(|live| live.record);
        let next = after.live.map(|next| next.record);
        let removed = live.clone().map(|mut live| {
            live.removed = true;
            live
        });
        let next = next.or(removed);
        if let Some(next) = &next
            && !mutant(Mutant::HidesLiveChanges)
        {
            report.live_changes = differences(live.as_ref(), Some(next));
        }
        if let Some(next) = &next
            && !self.is_idempotent(report, next)
        {
            // The unfinished run of a removed job does not go on.
            let last_run = if live.is_some() {
                last_run_time
            } else {
                last_begun_time
            };
            report.rests_since = last_run(&self.log.view().state, self.name);
        }
        report.had_candidate = before.candidate.is_some();
        report.had_live_version = live.is_some();
        if let (Some(live), Some(next)) = (&live, &next) {
            let previous = report.previous.as_ref().and_then(Option::as_ref);
            report
                .notes
                .extend(previous.and_then(|previous| dropped_limits(previous, &report.record)));
            let has_attempts =
                live.spec.run_limits.attempts.is_some() || next.spec.run_limits.attempts.is_some();
            let schedule = &next.spec.schedule;
            let rests = report.rests_since.is_some() && !schedule.on_demand;
            let waits = has_attempts && (rests || schedule.cron.is_some());
            let is_running = next.spec.enabled && !next.removed;
            if waits && is_running && self.may_have_failed().await {
                let remedy = repeats::remedy(&self.log.view().state, self.name);
                report.notes.push(format!(
                    "if the job's last run has failed, this change does not repeat it; {remedy}"
                ));
            }
        }
        if let Some(candidate) = before.candidate
            && candidate.record.module.digest() != report.record.module.digest()
        {
            let (number, version) = (candidate.number, candidate.record.version);
            report.notes.push(format!(
                "this withdraws the candidate {version} of revision {number}"
            ));
        }
    }

    /// Whether the work of a version after this draft may be done again unasked.
    pub(crate) fn is_idempotent(&self, report: &Report, record: &Record) -> bool {
        let mut repetition = Repetition::of(&self.log.view().state, self.name, record);
        repetition.is_declared |= report.idempotent_module && record.module == report.record.module;
        repetition.is_harmless()
    }

    /// Whether the job's latest attempt has failed, or its outcome is not known.
    async fn may_have_failed(&self) -> bool {
        let has_failed = |facts: &KnownFacts| facts.failure(self.name).is_some();
        if repeats::advice_in_doubt(&self.log.view().state, self.name).is_some() {
            return true;
        }
        if let Some(facts) = self.facts {
            return has_failed(facts);
        }
        let mut health = HealthTable::new(self.log.clone());
        let rows = health.read(HealthRows::Of(self.name)).await.ok();
        rows.is_none() || has_failed(&KnownFacts::stored(rows))
    }

    /// Reserves a draft's module, unless the latest revision names it.
    pub(crate) async fn reserve(&self, report: &Report) -> Result<Option<Reservation>, Error> {
        let follows = report.follows.unwrap_or_default();
        let latest = control::revision(&self.log.view().state, self.name, follows);
        let digest = report.record.module.digest();
        let is_named =
            matches!(&latest, Some(Ok(revision)) if revision.record.module.digest() == digest);
        match digest.filter(|_| !is_named) {
            Some(digest) => Reservation::write(self.log, self.name, follows + 1, digest)
                .await
                .map(Some),
            None => Ok(None),
        }
    }

    /// Writes a draft whose module is in the store.
    pub(crate) async fn write(&self, report: Report) -> Result<Report, Error> {
        let (Action::Rollback, Some(target)) = (report.record.action, report.record.of) else {
            return self.commit(report).await;
        };
        let reservation = self.reserve(&report).await?;
        if target < control::first_number(&self.log.view().state, self.name) {
            return Err(Error::Precondition(format!(
                "revision {target} has just been pruned; nothing was written"
            )));
        }
        let result = self.commit(report).await;
        if let Some(reservation) = reservation {
            reservation.release(self.log).await;
        }
        result
    }

    /// Writes the revisions of a draft, and drops the fields that only a dry run reports.
    ///
    /// The live version comes first. The log cannot make one write depend on another, and this way an
    /// interruption only withdraws the candidate.
    async fn commit(&self, mut report: Report) -> Result<Report, Error> {
        let mut follows = report.follows.take().unwrap_or_default();
        report.forget_dry_run();
        // No run may come before this write.
        if let Some(former) = &report.predecessor
            && let Some(inherit) = inherit_last_run(&self.log.view().state, self.name, former)
        {
            write_keys(self.log, vec![inherit]).await?;
        }
        if let Some(live) = report.live_draft.take() {
            match control::write(self.log, self.name, follows, live).await? {
                WriteOutcome::Written { number } => {
                    (follows, report.live_revision) = (number, Some(number))
                }
                WriteOutcome::Unchanged { .. } => {}
                WriteOutcome::Lost { winner } => return Err(conflict(report, *winner)),
            }
        }
        let approved = report.held.as_ref().filter(|_| report.approves);
        let options = WriteOptions {
            requests: report
                .needs_approval
                .as_ref()
                .map(|_| &report.requested[..]),
            idempotent_module: report.idempotent_module,
            reloads: report.reloads,
            group: report.group.as_deref(),
            approval: approved.map(|held| held.value.as_bytes()),
            ..WriteOptions::default()
        };
        let written =
            write_revision(self.log, self.name, follows, report.record.clone(), options).await;
        (report.outcome, report.revision) = match (written, report.live_revision) {
            (Ok(WriteOutcome::Unchanged { number }), None) => (Outcome::Unchanged, Some(number)),
            (Ok(WriteOutcome::Written { number } | WriteOutcome::Unchanged { number }), _) => {
                (Outcome::Written, Some(number))
            }
            (Ok(WriteOutcome::Lost { winner }), None) => return Err(conflict(report, *winner)),
            (Ok(WriteOutcome::Lost { .. }), Some(live)) => {
                report.live_revision = None;
                report.notes.push(
                    "a concurrent change has withdrawn the candidate; deploy it again".to_owned(),
                );
                (Outcome::Written, Some(live))
            }
            (Err(error), None) => return Err(error.into()),
            (Err(error), Some(live)) => {
                let reason = format!(
                    "revision {live} changed the live version, but its candidate may be withdrawn: {error}"
                );
                return Err(ControlError::Unknown(reason).into());
            }
        };
        if let Some(held) = &mut report.held {
            held.approved = report.approves && report.outcome == Outcome::Written;
        }
        // The stored record has the database's timestamp.
        if let (Outcome::Written, Some(number)) = (report.outcome, report.revision)
            && let Some(Ok(stored)) = control::revision(&self.log.view().state, self.name, number)
        {
            report.set_record(stored.record);
        }
        if report.record.action == Action::Remove
            && let Err(error) = Box::pin(record_cancellations(self.log, self.name)).await
        {
            tracing::warn!(%error, "the job's requested runs will not start; the leader records their cancellation");
        }
        if report.still_granted.is_empty() {
            Ok(report)
        } else {
            Err(Error::StillGranted(Box::new(report)))
        }
    }
}

fn conflict(attempt: Report, winner: Result<Revision, control::Damaged>) -> Error {
    Error::Conflict(Box::new(Conflict { attempt, winner }))
}

/// A note if the deadline in `before` has no meaning for the schedule of `after`.
fn dropped_limits(before: &Record, after: &Record) -> Option<String> {
    let limits = before.spec.run_limits;
    if limits.applicable_to(&after.spec.schedule) == limits {
        return None;
    }
    Some("`deadline` is cleared, because it needs a cron schedule".to_owned())
}
