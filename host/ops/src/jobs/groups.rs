//! Drafts the changes that a file's group causes: a job joins it, or is pruned from it.

use aedile_control::{Action, UnfinishedRun};

use super::deployed::KnownJob;
use super::draft::{Drafter, JobStep};
use super::report::{Fault, GROUP_KEY};
use super::{Job, JobOutcome, Removal};
use crate::change::repeats::CUTS_RUN_SHORT;
use crate::{Difference, Edit, Editor, Error, Report};

impl Drafter<'_> {
    /// Drafts the removal of one of the group's jobs; `None` if it has just left the group.
    pub(super) async fn draft_removal(&self, name: &str) -> Result<Option<Removal>, Error> {
        let editor = self.editor(name).await?;
        let mut report = editor.draft_edit(&Edit::Remove)?;
        let Some(job) = self.known(name).filter(|job| job.belongs_to(self.group)) else {
            return Ok(None);
        };
        editor.describe(&mut report).await;
        self.sign(&mut report, "pruned from");
        let older_nodes = self.nodes.older();
        older_nodes.check_change(&report)?;
        // A heartbeat shows a tick only some time after its start.
        let is_ticking = self.nodes.is_ticking(name)
            || UnfinishedRun::is_any_in_attempt(&self.log.view().state, name);
        if is_ticking && !report.notes.iter().any(|note| note == CUTS_RUN_SHORT) {
            report.notes.push(CUTS_RUN_SHORT.to_owned());
        }
        Ok(Some(Removal {
            plugin: name.to_owned(),
            outcome: if job.is_deployed() {
                JobOutcome::Valid
            } else {
                JobOutcome::Unchanged
            },
            revision: report.follows.unwrap_or_default(),
            notes: [report.notes.clone(), older_nodes.notes(&report)].concat(),
            rollout: None,
            report: Box::new(report),
        }))
    }

    /// Fails if the job's `owner` is another group, which the operator has not named.
    pub(super) fn check_owner(&self, owner: Option<&str>) -> Result<(), Fault> {
        let is_named = |owner| self.options.adopt_from.iter().any(|named| named == owner);
        match (owner, self.group) {
            (Some(owner), Some(group)) if owner != group && !is_named(owner) => {
                let text = format!(
                    "it belongs to the group `{owner}`; give it another name, or move it to \
                     `{group}` with --adopt-from {owner}"
                );
                Err(Fault::at("name", text))
            }
            _ => Ok(()),
        }
    }

    /// Puts a job into the file's group. If nothing else changes, that takes a copy of its latest
    /// revision, which keeps its candidate, its probation and its last run.
    pub(super) fn add_group(
        &self,
        job: &mut Job,
        editor: &Editor<'_>,
        known: Option<&KnownJob>,
    ) -> Result<(), Error> {
        let is_written = job.outcome == JobOutcome::Valid;
        let owner = known.and_then(|job| job.membership.group());
        if self.group.is_none() || self.group == owner {
            let foreign = owner.filter(|_| is_written && self.group.is_none());
            job.notes.extend(foreign.map(|owner| {
                format!("warning: it stays in the group `{owner}`, whose file can undo this change")
            }));
            return Ok(());
        }
        if !is_written {
            if !known.is_some_and(KnownJob::is_deployed) {
                return Ok(());
            }
            let mut join = editor
                .draft_latest(|_, latest| Ok(editor.attribute(latest.clone(), Action::Set)))?;
            self.sign(&mut join, "joined");
            self.nodes.older().check_change(&join)?;
            (job.outcome, job.step) = (JobOutcome::Valid, JobStep::Join(Box::new(join)));
        }
        job.changes.push(Difference {
            key: GROUP_KEY.to_owned(),
            before: owner.into(),
            after: self.group.into(),
        });
        Ok(())
    }

    /// Gives a draft the file's group and, unless the operator has given one, a reason that names it.
    fn sign(&self, report: &mut Report, action: &str) {
        report.group = self.group.map(str::to_owned);
        if let (Some(group), "") = (self.group, report.record.why.as_str()) {
            report.record.why = format!("{action} the group {group}");
        }
    }
}
