//! Says what a draft changes for the live version, and writes it.

use aedile_clock::{Mutant, mutant};
use aedile_engine::Grant;
use aedile_log::NodeRecord;
use aedile_runtime::control::{self, Action, ControlError, Record, WriteOutcome, missing_grants};
use aedile_runtime::internal::{
    Versions, WriteOptions, instance_of, record_cancellations, requested_grants, write_revision,
};

use crate::difference::differences;
use crate::module_use::Reservation;
use crate::{Conflict, Editor, Error, Outcome, Report, local};

/// The first release whose nodes know the rules for a live version beside a candidate.
const CANDIDATE_RULES: [u64; 3] = [0, 1, 3];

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
        let drafts = report.live_draft.iter().chain([&report.record]);
        let drafts: Vec<_> = drafts.map(|record| (record, is_approved(record))).collect();
        Versions::after(state, self.name, self.defaults.as_ref(), &drafts)
    }

    /// Adds to a draft what it alters for the live version, and what becomes of a candidate.
    pub(crate) fn describe(&self, report: &mut Report) {
        let (before, after) = (self.versions(), self.versions_after(report));
        let live = before.live.map(|live| live.record);
        let removed = live.clone().map(|live| Record {
            removed: true,
            ..live
        });
        if let Some(next) = after.live.map(|live| live.record).or(removed)
            && !mutant(Mutant::HidesLiveChanges)
        {
            report.live_changes = differences(live.as_ref(), &next);
        }
        report.had_live_version = live.is_some();
        if let Some(candidate) = before.candidate
            && candidate.record.module.digest() != report.record.module.digest()
        {
            let (number, version) = (candidate.number, candidate.record.version);
            report.notes.push(format!(
                "this withdraws the candidate {version} of revision {number}"
            ));
        }
    }

    /// Reserves a draft's module, unless the latest revision names it.
    pub(crate) async fn reserve(&self, report: &Report) -> Result<Option<Reservation>, Error> {
        let follows = report.follows.unwrap_or_default();
        let latest = control::revision(&self.log.view().state, self.name, follows);
        let digest = report.record.module.digest();
        let is_named = matches!(&latest, Some(Ok(it)) if it.record.module.digest() == digest);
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
        report.first_tick = None;
        if let Some(live) = report.live_draft.take() {
            match control::write(self.log, self.name, follows, live).await? {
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
        options.reloads = report.reloads;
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
        if report.outcome == Outcome::Written {
            self.complete(&mut report).await;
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

    /// Adds what is known only once a change is written.
    async fn complete(&self, report: &mut Report) {
        // The stored record has the database's timestamp.
        let number = report.revision.unwrap_or_default();
        if let Some(Ok(stored)) = control::revision(&self.log.view().state, self.name, number) {
            report.record = stored.record;
        }
        let Some(limit) = limit_of_older_nodes(report) else {
            return;
        };
        // Changes need no privilege on the heartbeats.
        let nodes = local::live_nodes(self.log).await.unwrap_or_default();
        for NodeRecord { node, version, .. } in nodes.iter().filter(|node| is_older(node)) {
            report.notes.push(format!(
                "node {node} runs {version}, which {limit}; upgrade it"
            ));
        }
    }
}

fn conflict(attempt: Report, winner: Result<control::Revision, control::Damaged>) -> Error {
    Error::Conflict(Box::new(Conflict { attempt, winner }))
}

/// The part of a change that nodes up to 0.1.2 do not honour.
fn limit_of_older_nodes(report: &Report) -> Option<&'static str> {
    let reads_input = || report.requested.contains(&Grant::RUN_INPUT);
    Some(match report.record.action {
        _ if instance_of(&report.plugin).is_some() && !report.record.removed => {
            "does not know instances, so this one does not run while that node leads"
        }
        Action::Revoke => {
            "can fall back to an earlier revision that still has a revoked prefix, and does not \
             report a tick in progress to --wait"
        }
        Action::Remove => "does not report a tick in progress to --wait",
        _ if report.live_revision.is_some() => {
            "undoes this change if it rolls the candidate back before the live version has had a tick"
        }
        Action::Deploy if report.record.canary > 0 && reads_input() => "gives a canary no input",
        _ => return None,
    })
}

fn is_older(node: &NodeRecord) -> bool {
    let numbers = node
        .version
        .split(['.', '-', '+'])
        .map_while(|part| part.parse::<u64>().ok());
    let numbers: Vec<_> = numbers.take(CANDIDATE_RULES.len()).collect();
    numbers.len() == CANDIDATE_RULES.len() && numbers[..] < CANDIDATE_RULES[..]
}
