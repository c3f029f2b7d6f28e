//! Says what a draft changes for the live version, and writes it.

use aedile_clock::{Mutant, mutant};
use aedile_log::{HealthRows, HealthTable};
use aedile_runtime::RunLimits;
use aedile_runtime::control::{
    self, Action, ControlError, KnownFacts, Record, Repetition, Revision, Versions, WriteOptions,
    WriteOutcome, inherit_last_run, last_begun_time, last_run_time, missing_grants,
    record_cancellations, requested_grants, write_keys, write_revision,
};

use crate::change::module_use::Reservation;
use crate::change::repeats;
use crate::change::version_settings::VersionSettings;
use crate::{Conflict, Editor, Error, Outcome, Report};

impl Editor<'_> {
    /// The plugin's versions. Read [`Editor::current`] first, so that a later change loses the race.
    pub(crate) fn versions(&self) -> Versions {
        Versions::of(&self.log.view().state, self.name, self.defaults.as_ref())
    }

    /// The plugin's versions once a draft is written.
    pub(crate) fn versions_after(&self, report: &Report) -> Versions {
        let state = &self.log.view().state;
        let is_approved = |record: &Record| {
            let is_new = record.module == report.record.module && report.needs_approval.is_some();
            let requested = is_new.then(|| report.requested.clone());
            (requested.or_else(|| requested_grants(state, self.name, record)))
                .is_none_or(|requested| missing_grants(&requested, record).is_empty())
        };
        let drafts = report
            .live_draft
            .iter()
            .map(|live| &live.record)
            .chain([&report.record]);
        let drafts: Vec<_> = drafts.map(|record| (record, is_approved(record))).collect();
        Versions::after(state, self.name, self.defaults.as_ref(), &drafts)
    }

    /// The settings of one of the [versions after](Self::versions_after) a draft.
    fn drafted_settings(&self, report: &Report, version: Revision) -> VersionSettings {
        let Revision { number, record } = version;
        let follows = report.follows.unwrap_or_default();
        let run_limits = match &report.live_draft {
            _ if number <= follows => return self.settings(number, record),
            Some(live) if number == follows + 1 => live.run_limits,
            _ => report.run_limits,
        };
        VersionSettings { record, run_limits }
    }

    /// Adds to a draft what it alters for the live version, and what becomes of a candidate.
    pub(crate) async fn describe(&self, report: &mut Report) {
        let (before, after) = (self.versions(), self.versions_after(report));
        report.live_beside_candidate = after
            .candidate
            .and(after.live.as_ref())
            .map(|live| live.number);
        let live = before
            .live
            .map(|live| self.settings(live.number, live.record));
        let next = after.live.map(|next| self.drafted_settings(report, next));
        let removed = live.clone().map(|mut live| {
            live.record.removed = true;
            live
        });
        let next = next.or(removed);
        if let Some(next) = &next
            && !mutant(Mutant::HidesLiveChanges)
        {
            report.live_changes = next.differences_from(live.as_ref());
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
            report
                .notes
                .extend(dropped_limits(report.previous_run_limits, &report.record));
            let has_attempts = live
                .run_limits
                .attempts
                .or(next.run_limits.attempts)
                .is_some();
            let schedule = &next.record.schedule;
            let rests = report.rests_since.is_some() && !schedule.on_demand;
            let waits = has_attempts && (rests || schedule.cron.is_some());
            let is_running = next.record.enabled && !next.record.removed;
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
    pub(crate) fn is_idempotent(&self, report: &Report, version: &VersionSettings) -> bool {
        let VersionSettings { record, run_limits } = version;
        let mut repetition = Repetition::of(&self.log.view().state, self.name, record, *run_limits);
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
        report.previous = None;
        report.previous_run_limits = RunLimits::default();
        report.first_tick = None;
        report.preflight.take_if(|_| !report.needs_preview);
        // No run may come before this write.
        if let Some(former) = &report.predecessor
            && let Some(inherit) = inherit_last_run(&self.log.view().state, self.name, former)
        {
            write_keys(self.log, vec![inherit]).await?;
        }
        if let Some(live) = report.live_draft.take() {
            let mut options = WriteOptions::default();
            options.run_limits = Some(live.run_limits);
            match write_revision(self.log, self.name, follows, live.record, options).await? {
                WriteOutcome::Written { number } => {
                    (follows, report.live_revision) = (number, Some(number))
                }
                WriteOutcome::Unchanged { .. } => {}
                WriteOutcome::Lost { winner } => return Err(conflict(report, *winner)),
            }
        }
        let mut options = WriteOptions::default();
        options.requests = report
            .needs_approval
            .as_ref()
            .map(|_| &report.requested[..]);
        options.idempotent_module = report.idempotent_module;
        options.reloads = report.reloads;
        options.group = report.group.as_deref();
        options.run_limits = Some(report.run_limits);
        let approved = report.held.as_ref().filter(|_| report.approves);
        options.approval = approved.map(|held| held.value.as_bytes());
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
            report.record = stored.record;
        }
        if report.record.action == Action::Remove
            && let Err(error) = Box::pin(record_cancellations(self.log, self.name)).await
        {
            tracing::warn!(%error, "the plugin's requested runs will not start; the leader records their cancellation");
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
fn dropped_limits(before: RunLimits, after: &Record) -> Option<String> {
    let kept = before.applicable_to(&after.schedule.settings());
    (kept != before).then(|| "`deadline` is cleared, because it needs a cron schedule".to_owned())
}
