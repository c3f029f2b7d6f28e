//! Drafts and checks the deploy of one entry.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use aedile_log::{Log, NodeRecord};
use aedile_runtime::control::{Action, DEFAULT_GRANTS, Revision, missing_grants};
use aedile_runtime::internal::{ListedService, check_storable, module_of, requested_grants};

use super::grants::{Decision, Request};
use super::report::attribution;
use super::{ApplyOptions, Job, JobEntry, JobOutcome, Kept, Mistake, timetable};
use crate::change::decisions::{History, permissions};
use crate::change::deploy::{SKIPPED_PREFLIGHT, Upload};
use crate::change::module::{Location, Module};
use crate::change::version_settings::VersionSettings;
use crate::change::{older_nodes, rollout};
use crate::{
    Author, Cluster, Edit, Editor, Error, FileSettings, Grants, Outcome, Report, describe,
};

/// What remains to be done for a job.
pub(super) enum JobStep {
    Deploy(Box<Upload>, Box<Report>),
    Edit(Box<Report>),
    /// Its revision is written, and the nodes can be waited for.
    Await(Box<Report>),
    None,
}

impl JobStep {
    /// No node applies a revision that a revocation has left without a grant.
    pub(super) fn awaiting(report: Report) -> Self {
        if missing_grants(&report.requested, &report.record).is_empty() {
            Self::Await(Box::new(report))
        } else {
            Self::None
        }
    }
}

impl std::fmt::Debug for JobStep {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Deploy(..) => "Deploy",
            Self::Edit(_) => "Edit",
            Self::Await(_) => "Await",
            Self::None => "None",
        })
    }
}

/// Why an entry cannot be deployed.
pub(super) struct Fault {
    pub(super) error: Error,
    /// The key that it is about. By default, the error's text decides.
    key: Option<&'static str>,
}

impl Fault {
    fn at(key: &'static str, text: String) -> Self {
        Self {
            error: Error::Invalid(text),
            key: Some(key),
        }
    }

    pub(super) fn locate(self, entry: &JobEntry) -> Mistake {
        let message = match &self.error {
            // The mistake names its job.
            Error::Refused { source, .. } => describe(&**source),
            error => describe(error),
        };
        let line = match (self.key, &self.error) {
            (Some(key), _) => entry.lines.line(key),
            (None, Error::Setting { name, .. }) => entry.lines.line(name),
            (None, _) => entry.lines.blamed_by(&message, &entry.settings.config),
        };
        Mistake {
            line,
            ..entry.mistake("name", self.error.kind(), message)
        }
    }
}

impl From<Error> for Fault {
    fn from(error: Error) -> Self {
        Self { error, key: None }
    }
}

/// Drafts the entries of one file.
pub(super) struct Drafter<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) log: &'a Log,
    pub(super) nodes: &'a [NodeRecord],
    /// The next run that the nodes have reported for each plugin.
    pub(super) next_runs: BTreeMap<String, i64>,
    pub(super) options: &'a ApplyOptions,
    pub(super) author: &'a Author,
}

impl Drafter<'_> {
    pub(super) async fn draft(&self, entry: &JobEntry, module: Arc<Module>) -> Result<Job, Fault> {
        let (cluster, name) = (self.cluster, entry.name.as_str());
        let defaults = cluster.builtin_defaults(name)?;
        let editor = cluster
            .editor(self.log, name, self.author, defaults)
            .await?;
        let current = editor.current()?;
        let history = History::read(&self.log.view().state, name);
        let live = editor.versions().live;
        let live = live.map(|live| editor.settings(live.number, live.record));
        check_module(entry, &module, live.as_ref())?;

        let settings = FileSettings::new(Path::new(name), entry.settings.clone(), true);
        let settings = settings.with_run_limits(entry.run_limits);
        let mut upload = Upload::entry(cluster, name, module.clone(), settings)?;
        let grants = self.grants(entry, &module, upload.base(&editor)?.as_ref(), &history)?;
        upload.grant(Grants::new(grants.added.clone(), Vec::new()));
        let mut report = upload.outline(&editor)?;
        editor.describe(&mut report).await;

        let mut kept = grants.kept;
        if entry.settings.enabled && !report.record.enabled {
            let remedy = format!("aedile plugin enable {name}");
            kept.push(Kept::new(
                Action::Disable,
                history.disabling(),
                "it was disabled",
                remedy,
            ));
        }
        let obstacle = self.obstacle(&editor, &history, live.as_ref(), &report);
        let outcome = match (&obstacle, report.outcome) {
            (Some(_), _) => JobOutcome::Skipped,
            (None, Outcome::Unchanged) => JobOutcome::Unchanged,
            (None, _) => JobOutcome::Valid,
        };
        kept.extend(obstacle);
        self.examine(&editor, &upload, &mut report, outcome).await?;

        let mut notes = entry.warnings.clone();
        if outcome != JobOutcome::Skipped {
            notes.append(&mut report.notes);
        }
        if outcome == JobOutcome::Valid {
            notes.extend(replaced(&history, current.removed.as_ref(), &report));
        }
        if !grants.surplus.is_empty() {
            notes.push(format!(
                "it keeps permissions that the file does not list; to remove them: aedile plugin \
                 revoke {name} {}",
                grants.surplus.join(" ")
            ));
        }
        let mut job = Job {
            plugin: name.to_owned(),
            line: entry.lines.line("name"),
            outcome,
            revision: live.as_ref().map(|_| current.previous),
            changes: Vec::new(),
            needs_approval: Vec::new(),
            kept,
            schedule: String::new(),
            cron: None,
            next_runs: Vec::new(),
            preflight: report.preflight.take(),
            not_exercised: report.not_exercised.clone(),
            notes,
            rollout: None,
            step: JobStep::None,
        };
        let runs_at_once = outcome == JobOutcome::Valid && !report.rests;
        let due = if runs_at_once {
            Some(cluster.clock.unix().0)
        } else {
            self.next_runs.get(name).copied()
        };
        let in_force = match (outcome, live) {
            // The file can stop a job even if it may change nothing else.
            (JobOutcome::Skipped, Some(live)) if live.record.enabled && !entry.settings.enabled => {
                let mut disable = editor.draft_edit(&Edit::Disable)?;
                editor.describe(&mut disable).await;
                job.outcome = JobOutcome::Valid;
                job.changes.clone_from(&disable.live_changes);
                let settings = disable.settings();
                job.step = JobStep::Edit(Box::new(disable));
                settings
            }
            (JobOutcome::Skipped, Some(live)) => live,
            (JobOutcome::Valid, _) => {
                job.needs_approval = grants.unapproved;
                job.changes = match &report.live_changes[..] {
                    [] => report.differences().unwrap_or_default(),
                    changes => changes.to_vec(),
                };
                let settings = report.settings();
                job.step = JobStep::Deploy(Box::new(upload), Box::new(report));
                settings
            }
            _ => {
                let settings = report.settings();
                report.revision = job.revision;
                job.step = JobStep::awaiting(report);
                settings
            }
        };
        self.add_timetable(&mut job, &module, &in_force, due);
        Ok(job)
    }

    fn grants(
        &self,
        entry: &JobEntry,
        module: &Module,
        base: Option<&VersionSettings>,
        history: &History,
    ) -> Result<Decision, Fault> {
        let requested = &module.inspection.manifest.grants;
        let mut listed = permissions(&entry.settings.grants, &entry.settings.kv_prefixes);
        if module.location == Location::Binary {
            listed.extend(requested.iter().map(ToString::to_string));
        }
        let record = base.map(|base| &base.record);
        let held = match record {
            Some(record) => permissions(&record.grants, &record.kv_prefixes),
            None => DEFAULT_GRANTS.map(str::to_owned).to_vec(),
        };
        let state = &self.log.view().state;
        let before = record.and_then(|record| requested_grants(state, &entry.name, record));
        let offered = &self.options.grants;
        let decision = Request {
            plugin: &entry.name,
            listed: &listed,
            offered: &permissions(&offered.names, &offered.kv_prefixes),
            held: &held,
            requested,
            requested_before: before.as_deref(),
            history,
        }
        .decide();
        if decision.unlisted.is_empty() {
            return Ok(decision);
        }
        let text = format!(
            "its module needs more `grants`: add \"{}\"",
            decision.unlisted.join("\", \"")
        );
        Err(Fault::at("grants", text))
    }

    /// The decision that keeps the entry from being deployed at all.
    fn obstacle(
        &self,
        editor: &Editor<'_>,
        history: &History,
        live: Option<&VersionSettings>,
        report: &Report,
    ) -> Option<Kept> {
        let name = editor.name;
        if report.only_withdraws() {
            let candidate = editor.versions().candidate;
            let what = "a candidate was deployed";
            let remedy = format!("aedile plugin withdraw {name}");
            return Some(Kept::new(Action::Deploy, candidate.as_ref(), what, remedy));
        }
        if self.options.redeploy.iter().any(|given| given == name) {
            return None;
        }
        let rollback = history.undone_rollback(live?, &report.settings())?;
        let what = if history.begins_with(rollback) {
            "this may be the pruned version that was rolled back"
        } else {
            "this version was rolled back"
        };
        let remedy = format!("--redeploy {name}");
        Some(Kept::new(Action::Rollback, Some(rollback), what, remedy))
    }

    /// Runs the checks of a deploy. Those of a job that does not change cannot stop the others.
    async fn examine(
        &self,
        editor: &Editor<'_>,
        upload: &Upload,
        report: &mut Report,
        outcome: JobOutcome,
    ) -> Result<(), Error> {
        let (cluster, name) = (self.cluster, editor.name);
        match outcome {
            JobOutcome::Valid => {
                check_storable(&report.record, &report.requested, report.run_limits)?;
                rollout::check_name_is_free(cluster, name).await?;
                upload.check_store(cluster, editor).await?;
                if self.options.force {
                    upload.validate(cluster, &report.record).await?;
                    report.notes.push(SKIPPED_PREFLIGHT.to_owned());
                } else {
                    upload
                        .preflight(cluster, editor, &report.record)
                        .await?
                        .add_to(report);
                }
                let notes = older_nodes::notes(self.log, report).await;
                report.notes.extend(notes);
            }
            JobOutcome::Skipped => upload.validate(cluster, &report.record).await?,
            _ => {
                // They describe a change.
                report.notes.clear();
                if self.options.previews_all && !self.options.force {
                    match upload.preflight(cluster, editor, &report.record).await {
                        Ok(tried) => tried.add_to(report),
                        Err(error) => report.notes.push(describe(&error)),
                    }
                }
            }
        }
        let services = ListedService::needed_by(&report.requested).into_iter();
        report
            .notes
            .extend(services.filter_map(|service| service.warning(name, self.nodes)));
        Ok(())
    }

    /// `due` is the next run of an interval, if that is known.
    fn add_timetable(
        &self,
        job: &mut Job,
        module: &Module,
        settings: &VersionSettings,
        due: Option<i64>,
    ) {
        let manifest = &module.inspection.manifest;
        let now = self.cluster.clock.unix();
        (job.schedule, job.next_runs) =
            timetable::describe(settings, manifest.schedule.interval, now, due);
        job.cron.clone_from(&settings.record.schedule.cron);
        let state = &self.log.view().state;
        let requested = requested_grants(state, &job.plugin, &settings.record);
        let requested = requested.as_ref().unwrap_or(&manifest.grants);
        if !settings.record.enabled || !missing_grants(requested, &settings.record).is_empty() {
            job.next_runs.clear();
        }
    }
}

/// Checks that the entry's name fits its module, and does not take over the user's own plugin.
fn check_module(
    entry: &JobEntry,
    module: &Module,
    live: Option<&VersionSettings>,
) -> Result<(), Fault> {
    let (name, own) = (&entry.name, module.name());
    if module_of(name) != own {
        let text =
            format!("its module is called `{own}`, so name it \"{own}\" or \"{own}.SUFFIX\"");
        return Err(Fault::at("name", text));
    }
    let runs_own_module = live.is_some_and(|live| live.record.module.digest().is_some());
    if runs_own_module && module.location == Location::Binary {
        let text = format!(
            "it runs a module of your own, which the built-in `{own}` would replace; add `module`, \
             or first run `aedile plugin remove {name}`"
        );
        return Err(Fault::at("name", text));
    }
    Ok(())
}

/// Notes on the operators' earlier changes that a deploy replaces.
fn replaced(history: &History, removal: Option<&Revision>, report: &Report) -> Vec<String> {
    let has_other_settings = report
        .live_changes
        .iter()
        .any(|change| !matches!(change.key.as_str(), "grants" | "kv_prefixes" | "enabled"));
    let earlier = [
        ("deploys it again, after its removal", removal),
        ("replaces the rollback", history.last_rollback()),
        ("replaces the settings that were set", history.last_set()),
    ];
    let notes = earlier.into_iter().filter(|_| has_other_settings);
    notes
        .filter_map(|(what, by)| Some(format!("this {what} {}", attribution(by?))))
        .collect()
}
