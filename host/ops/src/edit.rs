//! Derives a plugin's next revision from its latest one, and writes it.

use aedile_clock::SharedClock;
use aedile_log::Log;
use aedile_runtime::PluginSettings;
use aedile_runtime::control::{
    self, Action, ChangeError, ControlError, Current, Record, RequestedRun, WriteOutcome,
};
use aedile_runtime::internal::{record_cancellations, submit_run, waiting_runs};

use crate::report::added_destructive;
use crate::{Author, Conflict, Edit, Error, Outcome, Report, local, rollback};

/// Checks the syntax of a plugin name.
///
/// # Errors
/// No plugin can have this name.
pub fn check_name(name: &str) -> Result<&str, Error> {
    let invalid = || ControlError::Name(name.escape_debug().to_string()).into();
    control::is_name(name).then_some(name).ok_or_else(invalid)
}

/// Edits one plugin through an open log. It loads no module, so a node can use it in its
/// own process. Without an open log, use [`Cluster`](crate::Cluster).
#[derive(Debug)]
pub struct Editor<'a> {
    pub(crate) log: &'a Log,
    pub(crate) name: &'a str,
    author: &'a Author,
    pub(crate) defaults: Option<Record>,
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
        })
    }

    /// Writes the edit as a new revision, unless it changes nothing.
    ///
    /// # Errors
    /// The edit is invalid for this plugin, conflicts with another, or cannot be written.
    pub async fn apply(&self, edit: &Edit) -> Result<Report, Error> {
        self.write(self.draft_edit(edit)?).await
    }

    /// Asks the leader to run the plugin now. Returns the request's time in Unix milliseconds.
    ///
    /// # Errors
    /// The plugin is unknown or disabled, or the request cannot be written.
    pub async fn request_tick(&self, clock: &SharedClock) -> Result<i64, Error> {
        self.request_run(clock, None).await
    }

    /// [`Editor::request_tick`] with JSON text as the run's input.
    ///
    /// # Errors
    /// The same, or the input is invalid, or the plugin lacks the grant `run.input`.
    pub async fn request_run(
        &self,
        clock: &SharedClock,
        input: Option<&str>,
    ) -> Result<i64, Error> {
        Ok(self.submit_run(clock, input).await?.at)
    }

    /// [`Editor::request_run`], returning the run's record with its id.
    ///
    /// # Errors
    /// The same, including a full queue.
    pub async fn submit_run(
        &self,
        clock: &SharedClock,
        input: Option<&str>,
    ) -> Result<RequestedRun, Error> {
        let mut current = self.current()?;
        let deployed = current.previous > 0 && current.removed.is_none();
        let runs_locally = match &current.record {
            Some(record) if deployed || record.enabled => false,
            Some(_) => local::is_enabled(self.log, self.name, current.previous).await?,
            None => local::discover(self.log, clock, self.name, current.previous).await?,
        };
        if runs_locally {
            // The nodes have its settings; a request needs to know only that it is enabled.
            current.record = Some(control::builtin_record(
                PluginSettings::default(),
                Vec::new(),
            ));
        }
        existing(&current, self.name)?;
        if let Some(input) = input {
            crate::input::check(self, input).await?;
        }
        Ok(submit_run(
            self.log,
            clock,
            &current,
            self.name,
            &self.author.who,
            input,
        )
        .await?)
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

    pub(crate) fn attribute(&self, record: Record, action: Action) -> Record {
        record.by(action, &self.author.who, &self.author.why)
    }

    /// Drafts a revision by modifying the settings of an existing plugin.
    pub(crate) fn draft(
        &self,
        action: Action,
        modify: impl FnOnce(&mut Record) -> Result<(), Error>,
    ) -> Result<Report, Error> {
        let current = self.current()?;
        let before = existing(&current, self.name)?;
        let mut record = self.attribute(before.clone(), action);
        modify(&mut record)?;
        let fixes_settings = !matches!(action, Action::Enable | Action::Disable);
        if fixes_settings && self.defaults.is_none() && record.config == before.config {
            self.refuse_stale_copy(current.previous)?;
        }
        Ok(Report {
            destructive: added_destructive(current.record.as_ref(), &record),
            ..Report::draft(self.name, current.previous, current.record, record)
        })
    }

    /// Fails if the nodes' files may have changed since revision `number` copied its settings.
    fn refuse_stale_copy(&self, number: u64) -> Result<(), Error> {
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
        let switch = |action| {
            self.draft(action, |record| {
                record.enabled = action == Action::Enable;
                Ok(())
            })
        };
        match edit {
            Edit::Enable => switch(Action::Enable),
            Edit::Disable => switch(Action::Disable),
            Edit::Grant(grants) => self.draft(Action::Grant, |record| grants.add_to(record)),
            Edit::Revoke(grants) => self.draft(Action::Revoke, |record| {
                let names = grants.checked_names()?;
                let prefixes = &grants.kv_prefixes;
                // Without a name prefix, a grant is revoked for all of them.
                let is_revoked = |text: &str| {
                    names
                        .iter()
                        .any(|name| name == text || text.split(':').next() == Some(name))
                };
                record.grants.retain(|text| !is_revoked(text));
                record.kv_prefixes.retain(|old| !prefixes.contains(old));
                Ok(())
            }),
            Edit::Rollback(to) => rollback::without_preflight(self, *to),
            Edit::ForceRollback(to) => rollback::forced(self, *to),
            Edit::Promote => self.draft_promotion(),
            Edit::Remove => self.draft_removal(),
        }
    }

    fn draft_promotion(&self) -> Result<Report, Error> {
        let name = self.name;
        let current = self.current()?;
        let canary = existing(&current, name)?;
        // If the leader has just promoted it, there is nothing to change and no error.
        if canary.canary == 0 && canary.action != Action::Promote {
            return Err(Error::Invalid(format!(
                "cannot promote `{name}`: it has no canary (see `aedile plugin history {name}`). \
                 Start one with `aedile plugin deploy FILE --canary TICKS`"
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
        let mut report = Report::draft(name, current.previous, Some(previous), record);
        if let waiting @ 1.. = waiting_runs(&self.log.view().state, name) {
            let runs = crate::format::count(waiting as u64, "requested run");
            report.notes.push(format!("the removal cancels {runs}"));
        }
        if self.defaults.is_some() || aedile_builtins::find(name).is_some() {
            report.notes.push(format!(
                "{name} is built in: each node reverts to its own module and configuration"
            ));
        }
        Ok(report)
    }

    /// Writes a draft, and drops the fields that only a dry run reports.
    pub(crate) async fn write(&self, mut report: Report) -> Result<Report, Error> {
        let follows = report.follows.take().unwrap_or_default();
        report.previous = None;
        report.first_tick = None;
        let written = control::write(self.log, self.name, follows, report.record.clone()).await?;
        (report.outcome, report.revision) = match written {
            WriteOutcome::Unchanged { number } => (Outcome::Unchanged, Some(number)),
            WriteOutcome::Written { number } => {
                // The stored record has the database's timestamp.
                let stored = control::revision(&self.log.view().state, self.name, number);
                if let Some(Ok(stored)) = stored {
                    report.record = stored.record;
                }
                (Outcome::Written, Some(number))
            }
            WriteOutcome::Lost { winner } => {
                let winner = *winner;
                return Err(Error::Conflict(Box::new(Conflict {
                    attempt: report,
                    winner,
                })));
            }
        };
        if report.record.action == Action::Remove
            && let Err(error) = Box::pin(record_cancellations(self.log, self.name)).await
        {
            tracing::warn!(%error, "the plugin's requested runs will not start; the leader records their cancellation");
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
