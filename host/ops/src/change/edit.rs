//! Derives a plugin's next revision from its live version and its candidate.

use aedile_clock::{Mutant, SharedClock, mutant};
use aedile_control as control;
use aedile_control::{
    Action, ChangeError, ControlError, Current, JobSpec, KnownFacts, Record, Repetition,
    RequestedRun, RetriedRun, Revision, RunLimits, RunStage, UnfinishedRun, force_new_run,
    is_job_name, requested_grants, run_in_doubt, submit_run, waiting_runs, write_keys,
};
use aedile_log::Log;
use aedile_outbound::DatabaseAccess;

use crate::change::nodes::LiveNodes;
use crate::change::report::{VersionRole, added_destructive};
use crate::change::{local, rollback};
use crate::older_nodes::OlderNodes;
use crate::{Author, Edit, Error, Grants, Outcome, Report};

/// Checks the syntax of a plugin name.
///
/// # Errors
/// No plugin can have this name.
pub fn check_name(name: &str) -> Result<&str, Error> {
    if !is_job_name(name) {
        return Err(ControlError::Name(name.escape_debug().to_string()).into());
    }
    Ok(name)
}

/// Edits one plugin through an open log. It loads no module, so a node can use it in its
/// own process. Without an open log, use [`Cluster`](crate::Cluster).
#[derive(Debug)]
pub struct Editor<'a> {
    pub(crate) log: &'a Log,
    pub(crate) name: &'a str,
    author: &'a Author,
    pub(crate) defaults: Option<Record>,
    /// The jobs' health, if the command has read it already.
    pub(crate) facts: Option<&'a KnownFacts>,
}

impl<'a> Editor<'a> {
    /// `defaults` holds the settings of a built-in plugin that has no revision.
    ///
    /// # Errors
    /// The name, author or reason is invalid.
    pub fn new(
        log: &'a Log,
        name: &'a str,
        author: &'a Author,
        defaults: Option<Record>,
    ) -> Result<Self, Error> {
        check_name(name)?;
        control::check_who(&author.who).map_err(Error::setting("who"))?;
        control::check_why(&author.why).map_err(Error::setting("why"))?;
        Ok(Self {
            log,
            name,
            author,
            defaults,
            facts: None,
        })
    }

    /// Writes the edit as a new revision, unless it changes nothing. After a disable or a removal,
    /// [`await_stop_on`](crate::rollout::await_stop_on) waits for a tick in progress.
    ///
    /// # Errors
    /// The edit is invalid for this plugin, conflicts with another, or cannot be written.
    pub async fn apply(&self, edit: &Edit) -> Result<Report, Error> {
        let mut report = self.draft_edit(edit)?;
        self.describe(&mut report).await;
        self.follow_removed_job(&DatabaseAccess::default(), &mut report);
        let older_nodes = OlderNodes::read(self.log).await;
        older_nodes.check_change(&report)?;
        older_nodes.annotate(self.write(report).await)
    }

    /// Asks the leader to run the plugin now, with JSON text as the run's input.
    ///
    /// # Errors
    /// The plugin is unknown or disabled, the input is invalid or would be ignored, the queue is
    /// full, the run could repeat a failed one, or the request cannot be written.
    pub async fn submit_run(
        &self,
        clock: &SharedClock,
        input: Option<&str>,
    ) -> Result<RequestedRun, Error> {
        let view = self.log.view();
        let is_harmless =
            Repetition::of_live(&view.state, self.name).is_some_and(Repetition::is_harmless);
        match run_in_doubt(&view.state, self.name) {
            Some(failed) if !is_harmless => {
                Err(Error::Precondition(failed.refusal(self.name, "--force")))
            }
            _ => self.submit(clock, input, None).await,
        }
    }

    /// [`Editor::submit_run`], even if the run could repeat the work of a failed one.
    ///
    /// # Errors
    /// As [`Editor::submit_run`].
    pub async fn force_run(
        &self,
        clock: &SharedClock,
        input: Option<&str>,
    ) -> Result<RequestedRun, Error> {
        if let Some(force) = force_new_run(&self.log.view().state, self.name) {
            self.current_to_request(clock, input).await?;
            write_keys(self.log, vec![force]).await?;
        }
        self.submit(clock, input, None).await
    }

    /// The revisions that a request with this input follows, if it is valid.
    async fn current_to_request(
        &self,
        clock: &SharedClock,
        input: Option<&str>,
    ) -> Result<Current, Error> {
        let current = self.current_to_run(clock).await?;
        if let Some(input) = input {
            crate::runs::input::check(self, input).await?;
        }
        Ok(current)
    }

    /// [`Self::submit_run`], perhaps as a retry.
    pub(crate) async fn submit(
        &self,
        clock: &SharedClock,
        input: Option<&str>,
        retry: Option<RetriedRun>,
    ) -> Result<RequestedRun, Error> {
        let current = self.current_to_request(clock, input).await?;
        Ok(submit_run(
            self.log,
            clock,
            &current,
            self.name,
            &self.author.who,
            input,
            retry,
        )
        .await?)
    }

    /// [`Self::current`] of a plugin that must exist, even if only the nodes have its settings.
    pub(crate) async fn current_to_run(&self, clock: &SharedClock) -> Result<Current, Error> {
        let mut current = self.current()?;
        let deployed = current.previous > 0 && current.removed.is_none();
        let runs_locally = match &current.record {
            Some(record) if deployed || record.spec.enabled => false,
            Some(_) => local::is_enabled(self.log, self.name, current.previous).await?,
            None => local::discover(self.log, clock, self.name, current.previous).await?,
        };
        if runs_locally {
            // The nodes have its settings; a request needs to know only that it is enabled.
            current.record = Some(control::builtin_record(JobSpec::default(), Vec::new()));
        }
        existing(&current, self.name)?;
        Ok(current)
    }

    pub(crate) fn current(&self) -> Result<Current, Error> {
        let defaults = || Ok::<_, Error>(self.defaults.clone());
        let current = control::current(&self.log.view().state, self.name, defaults)?;
        self.check_revision(current.previous)?;
        Ok(current)
    }

    pub(crate) fn check_revision(&self, latest: u64) -> Result<(), Error> {
        match self.author.if_revision {
            Some(expected) if expected != latest => Err(Error::Stale {
                plugin: self.name.to_owned(),
                expected,
                latest,
            }),
            _ => Ok(()),
        }
    }

    /// Refuses a name that a file in a live node's plugin directory uses.
    pub(crate) async fn check_name_is_free(&self) -> Result<(), Error> {
        LiveNodes::read(self.log)
            .await?
            .check_name_is_free(self.name)
    }

    pub(crate) fn attribute(&self, record: Record, action: Action) -> Record {
        record.by(action, &self.author.who, &self.author.why)
    }

    /// The settings that a new module starts from: those of the version that has this module, or else
    /// of the live one. If both have it, a new canary starts from the candidate.
    ///
    /// `None` unless there are two versions to choose from.
    pub(crate) fn base(&self, digest: Option<&str>, role: VersionRole) -> Option<Record> {
        let versions = self.versions();
        let (live, candidate) = versions.live.zip(versions.candidate)?;
        let has_module = |version: &Revision| version.record.module.digest() == digest;
        let continues =
            has_module(&candidate) && (role == VersionRole::Candidate || !has_module(&live));
        if continues || mutant(Mutant::InheritsFromCandidate) {
            Some(candidate.record)
        } else {
            Some(live.record)
        }
    }

    /// Drafts a change to the live version of an existing plugin, and to its candidate.
    pub(crate) fn draft(
        &self,
        action: Action,
        modify: impl Fn(&mut Record) -> Result<(), Error>,
    ) -> Result<Report, Error> {
        let mut report =
            self.draft_latest(|number, latest| self.modified(number, latest, action, &modify))?;
        let versions = self.versions();
        // A grant can make the candidate live.
        if let (Some(live), Some(_)) = (versions.live, versions.candidate)
            && self.versions_after(&report).candidate.is_some()
        {
            let before = live.record;
            let next = self.modified(live.number, &before, action, &modify)?;
            let is_skipped = match action {
                Action::Revoke => mutant(Mutant::RevokesOnlyCandidate),
                _ => mutant(Mutant::SetsOnlyCandidate),
            };
            if !next.same_setting(&before) && !is_skipped {
                report.live_draft = Some(next);
                report.outcome = Outcome::Valid;
            }
        }
        Ok(report)
    }

    /// The record that follows from changing revision `number`.
    fn modified(
        &self,
        number: u64,
        before: &Record,
        action: Action,
        modify: impl Fn(&mut Record) -> Result<(), Error>,
    ) -> Result<Record, Error> {
        let mut next = self.attribute(before.clone(), action);
        modify(&mut next)?;
        if self.defaults.is_none() && next.spec.config == before.spec.config {
            self.refuse_stale_copy(number)?;
        }
        Ok(next)
    }

    /// Drafts a revision from the number and the settings of an existing plugin's latest one.
    pub(crate) fn draft_latest(
        &self,
        derive: impl FnOnce(u64, &Record) -> Result<Record, Error>,
    ) -> Result<Report, Error> {
        let current = self.current()?;
        let latest = existing(&current, self.name)?;
        let next = derive(current.previous, &latest)?;
        let destructive = added_destructive(Some(&latest), &next);
        let mut report = Report::draft(self.name, current.previous, Some(latest), next);
        report.destructive = destructive;
        Ok(report)
    }

    /// Fails if the nodes' files may have changed since revision `number` copied its settings.
    pub(crate) fn refuse_stale_copy(&self, number: u64) -> Result<(), Error> {
        let name = self.name;
        if control::uses_local_settings(&self.log.view().state, name, number) {
            return Err(Error::Invalid(format!(
                "`{name}` runs with the settings in the nodes' configuration file, which this \
                 change must copy; pass that file with --config"
            )));
        }
        Ok(())
    }

    pub(crate) fn draft_edit(&self, edit: &Edit) -> Result<Report, Error> {
        match edit {
            Edit::Enable => self.draft_switch(Action::Enable),
            Edit::Disable => self.draft_switch(Action::Disable),
            Edit::Grant(grants) => self.draft(Action::Grant, |next| grants.add_to(&mut next.spec)),
            Edit::Revoke(grants) => self.draft_revocation(grants),
            Edit::Rollback(to) => rollback::without_preflight(self, *to),
            Edit::ForceRollback(to) => rollback::forced(self, *to),
            Edit::Promote => self.draft_promotion(),
            Edit::Withdraw => self.draft_withdrawal(),
            Edit::Remove => self.draft_removal(),
        }
    }

    /// The latest revision decides for every version whether the job runs.
    fn draft_switch(&self, action: Action) -> Result<Report, Error> {
        self.draft_latest(|_, latest| {
            let mut record = self.attribute(latest.clone(), action);
            record.spec.enabled = action == Action::Enable;
            Ok(record)
        })
    }

    fn draft_revocation(&self, grants: &Grants) -> Result<Report, Error> {
        let name = self.name;
        let mut report = self.draft(Action::Revoke, |next| grants.remove_from(next))?;
        // A candidate has at least the rights of the live version.
        let remaining = grants.remaining_in(&report.record);
        report.still_granted = remaining.covering;
        if !remaining.narrower.is_empty() {
            let narrower = remaining.narrower.join(" ");
            report
                .notes
                .push(format!("narrower grants remain: {narrower}"));
        }
        if let Some(Revision { record, .. }) = self.versions_after(&report).live
            && let Some(requested) = requested_grants(&self.log.view().state, name, &record)
            && let missing @ [_, ..] = &control::missing_grants(&requested, &record)[..]
        {
            let command = control::grant_command(name, missing);
            report.stops_plugin = true;
            report.notes.push(format!(
                "the job stops until it has these grants again: {command}"
            ));
        }
        Ok(report)
    }

    fn draft_withdrawal(&self) -> Result<Report, Error> {
        let name = self.name;
        let current = self.current()?;
        let versions = self.versions();
        let latest = current.removed.as_ref().map(|removal| &removal.record);
        let record = match (versions.candidate, versions.live) {
            (Some(_), Some(Revision { number: 0, record })) => Record {
                // A removal makes each node use its own settings again.
                removed: self
                    .defaults
                    .as_ref()
                    .is_some_and(|defaults| defaults.same_setting(&record)),
                ..record
            },
            (Some(_), Some(Revision { number, record })) => Record {
                of: Some(number),
                ..record
            },
            (Some(_), None) => {
                return Err(Error::Invalid(format!(
                    "cannot withdraw the candidate of `{name}`: there is no live version to keep. \
                     Use `aedile plugin remove {name}`"
                )));
            }
            // If the leader has just rolled it back, there is nothing to change and no error.
            (None, _) => match latest.or(current.record.as_ref()) {
                Some(latest) if latest.action == Action::Rollback => {
                    let same = self.attribute(latest.clone(), Action::Rollback);
                    return Ok(Report::draft(name, current.previous, current.record, same));
                }
                _ => {
                    existing(&current, name)?;
                    return Err(Error::Invalid(format!(
                        "cannot withdraw a candidate of `{name}`: it has none; see `aedile plugin \
                         history {name}`"
                    )));
                }
            },
        };
        let record = self.attribute(record, Action::Rollback);
        Ok(Report::draft(
            name,
            current.previous,
            current.record,
            record,
        ))
    }

    fn draft_promotion(&self) -> Result<Report, Error> {
        let name = self.name;
        let current = self.current()?;
        let canary = existing(&current, name)?;
        // If the leader has just promoted it, there is nothing to change and no error.
        if canary.canary == 0 && canary.action != Action::Promote {
            return Err(Error::Invalid(format!(
                "cannot promote `{name}`: it has no canary (see `aedile plugin history {name}`). \
                 Start one with `aedile plugin deploy FILE --canary RUNS`"
            )));
        }
        let mut record = self.attribute(canary.promoted(), Action::Promote);
        record.of = Some(current.previous);
        Ok(Report::draft(name, current.previous, Some(canary), record))
    }

    fn draft_removal(&self) -> Result<Report, Error> {
        let name = self.name;
        let current = self.current()?;
        if current.previous == 0 {
            return Err(Error::Invalid(format!(
                "cannot remove `{name}`: it was never deployed (see `aedile plugin list`). To \
                 remove a plugin from a node's plugin directory, delete its file; to stop a \
                 built-in plugin, use `aedile plugin disable`"
            )));
        }
        let previous = match &current.removed {
            Some(removal) => removal.record.clone(),
            None => current.wanted(name)?,
        };
        let mut record = self.attribute(previous.clone(), Action::Remove);
        record.removed = true;
        record.canary = 0;
        record.spec.run_limits = RunLimits::default();
        let mut report = Report::draft(name, current.previous, Some(previous), record);
        let state = &self.log.view().state;
        if current.removed.is_none()
            && UnfinishedRun::all(state, name).any(|run| run.stage >= RunStage::Begun)
        {
            report.notes.push(super::repeats::CUTS_RUN_SHORT.to_owned());
        }
        if let waiting @ 1.. = waiting_runs(&self.log.view().state, name) {
            let runs = crate::format::count(waiting as u64, "requested run");
            report.notes.push(format!(
                "the removal cancels {runs}, but a tick that has started may still commit"
            ));
        }
        if self.defaults.is_some() || aedile_builtins::find(name).is_some() {
            report.notes.push(format!(
                "{name} is built in: each node reverts to its own module and configuration"
            ));
        }
        Ok(report)
    }
}

/// The settings of a plugin that must exist.
pub(crate) fn existing(current: &Current, name: &str) -> Result<Record, ChangeError> {
    let needs_config = aedile_builtins::find(name).is_some_and(|plugin| plugin.needs_config());
    if needs_config && current.record.is_none() && current.removed.is_none() {
        return Err(ChangeError::Unknown(format!(
            "`{name}` is built in, but needs configuration: first run `aedile plugin set {name} \
             --plugin-config FILE`. If the nodes enable it under [plugins.{name}], pass their \
             configuration file with --config instead"
        )));
    }
    current.wanted(name)
}
