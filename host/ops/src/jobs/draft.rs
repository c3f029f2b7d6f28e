//! Drafts and checks the change to one job.

use std::sync::Arc;

use aedile_control::{
    Action, KnownFacts, Record, Revision, check_storable, missing_grants, requested_grants,
};
use aedile_log::Log;
use aedile_storage::Store;

use super::check::{check_entry, check_listed};
use super::deployed::KnownJob;
use super::grants::{self, Decision, Request};
use super::renames::Absentees;
use super::report::{Fault, attribution};
use super::{ApplyOptions, Job, JobEntry, JobOutcome, Kept, timetable};
use crate::change::decisions::{History, permissions};
use crate::change::deploy::{SKIPPED_PREFLIGHT, Upload};
use crate::change::module::{Location, Module};
use crate::change::nodes::LiveNodes;
use crate::change::preflight::Preflights;
use crate::{Author, Cluster, Edit, Editor, Error, Grants, Outcome, Report, describe};

/// What remains to be done for a job.
pub(super) enum JobStep {
    Deploy(Box<Upload>, Box<Report>),
    Disable(Box<Report>),
    /// Only its group changes.
    Join(Box<Report>),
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

    /// Makes a draft lose to any revision after `number`, even one that came while it was drafted.
    fn follow(&mut self, number: u64) {
        if let Self::Deploy(_, report) | Self::Disable(report) | Self::Join(report) = self {
            report.follows = Some(number);
        }
    }
}

impl std::fmt::Debug for JobStep {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Deploy(..) => "Deploy",
            Self::Disable(_) => "Disable",
            Self::Join(_) => "Join",
            Self::Await(_) => "Await",
            Self::None => "None",
        })
    }
}

/// Drafts the entries of one file.
pub(super) struct Drafter<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) log: &'a Log,
    pub(super) store: Store,
    pub(super) nodes: &'a LiveNodes,
    /// The jobs' health, unless that cannot be read.
    pub(super) facts: Option<&'a KnownFacts>,
    pub(super) preflights: &'a Preflights<'a>,
    /// The file's group.
    pub(super) group: Option<&'a str>,
    pub(super) options: &'a ApplyOptions,
    pub(super) author: &'a Author,
}

impl Drafter<'_> {
    pub(super) async fn editor<'a>(&'a self, name: &'a str) -> Result<Editor<'a>, Error> {
        let defaults = self.cluster.builtin_defaults(name)?;
        let editor = self.cluster.editor(self.log, name, self.author, defaults);
        let mut editor = editor.await?;
        editor.facts = self.facts;
        Ok(editor)
    }

    /// The job as it is now. Call it after [`Editor::current`], so that a later change loses the race.
    pub(super) fn known(&self, name: &str) -> Option<KnownJob> {
        KnownJob::named(&self.log.view().state, name.to_owned())
    }

    pub(super) async fn draft(
        &self,
        entry: &JobEntry,
        module: Arc<Module>,
        absentees: &Absentees<'_>,
    ) -> Result<Job, Fault> {
        let name = entry.name.as_str();
        check_entry(entry, &module, self.group)?;
        let editor = self.editor(name).await?;
        let current = editor.current()?;
        let known = self.known(name);
        let owner = known.as_ref().and_then(|job| job.membership.group());
        self.check_owner(owner)?;
        let history = History::read(&self.log.view().state, name);
        let live = editor.versions().live;
        let live = live.map(|live| live.record);
        check_replaceable(entry, &module, live.as_ref())?;

        let pruned = known.as_ref().filter(|job| !job.is_deployed());
        let pruned = pruned.and_then(|job| job.latest.clone());
        let settings = entry.file_settings();
        let mut upload = Upload::entry(name, module.clone(), self.store.clone(), settings, pruned);
        let grants = self.grants(entry, &upload, &editor, &history)?;
        upload.grant(Grants::new(grants.added.clone(), Vec::new()));
        let mut report = upload.outline(&editor)?;
        report.group = self.group.map(str::to_owned);
        editor.describe(&mut report).await;
        if editor.needs_predecessor(&report) {
            absentees.predecessors.link(&mut report);
        }

        let mut kept = grants.kept;
        if entry.settings.enabled && !report.record.spec.enabled {
            let (by, remedy) = (history.disabling(), format!("aedile plugin enable {name}"));
            kept.push(Kept::new(Action::Disable, by, "it was disabled", remedy));
        }
        let obstacle = self.obstacle(&editor, &history, live.as_ref(), &report);
        let outcome = match (&obstacle, report.outcome) {
            (Some(_), _) => JobOutcome::Skipped,
            (None, Outcome::Unchanged) => JobOutcome::Unchanged,
            (None, _) => JobOutcome::Valid,
        };
        kept.extend(obstacle);
        if outcome == JobOutcome::Valid
            && live.is_none()
            && let Some(refusal) = absentees.refusal(name, &report)
        {
            return Err(Fault::at("name", refusal));
        }
        self.examine(&editor, &upload, &mut report, outcome).await?;

        let mut notes = entry.warnings.clone();
        if outcome != JobOutcome::Skipped {
            notes.append(&mut report.notes);
        }
        if outcome == JobOutcome::Valid {
            notes.extend(replaced(&history, current.removed.as_ref(), &report));
            if live.is_none() {
                notes.extend(absentees.warning(name, &report));
            }
        }
        notes.extend(surplus_note(name, &grants.surplus));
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
            held: report.held.clone(),
            not_exercised: report.not_exercised.clone(),
            notes,
            rollout: None,
            result: None,
            step: JobStep::None,
        };
        let due = match (outcome, report.rests_since) {
            (JobOutcome::Valid, Some(last)) => {
                let interval = report.record.spec.schedule.interval();
                let interval = interval.unwrap_or(module.inspection.manifest.schedule.interval);
                i64::try_from(interval.as_millis())
                    .ok()
                    .map(|span| last.saturating_add(span))
            }
            (JobOutcome::Valid, None) => Some(self.cluster.clock.unix().0),
            _ => self.nodes.next_run(name),
        };
        let in_force = match (outcome, live) {
            // The file can stop a job even if it may change nothing else.
            (JobOutcome::Skipped, Some(live)) if live.spec.enabled && !entry.settings.enabled => {
                let mut disable = editor.draft_edit(&Edit::Disable)?;
                disable.group = report.group;
                editor.describe(&mut disable).await;
                job.outcome = JobOutcome::Valid;
                job.changes.clone_from(&disable.live_changes);
                let settings = disable.record.clone();
                job.step = JobStep::Disable(Box::new(disable));
                settings
            }
            (JobOutcome::Skipped, Some(live)) => live,
            (JobOutcome::Valid, _) => {
                job.needs_approval = grants.unapproved;
                job.changes = match &report.live_changes[..] {
                    [] => report.differences().unwrap_or_default(),
                    changes => changes.to_vec(),
                };
                let settings = report.record.clone();
                job.step = JobStep::Deploy(Box::new(upload), Box::new(report));
                settings
            }
            _ => {
                let settings = report.record.clone();
                report.revision = job.revision;
                job.step = JobStep::awaiting(report);
                settings
            }
        };
        self.add_group(&mut job, &editor, known.as_ref())?;
        job.step.follow(current.previous);
        self.add_timetable(&mut job, &module, &in_force, due);
        Ok(job)
    }

    fn grants(
        &self,
        entry: &JobEntry,
        upload: &Upload,
        editor: &Editor<'_>,
        history: &History,
    ) -> Result<Decision, Fault> {
        let base = upload.base(editor)?;
        let held = upload.inherited(base.as_ref());
        let state = &self.log.view().state;
        let earlier = upload.pruned().or(base.as_ref());
        let before = earlier.and_then(|record| requested_grants(state, &entry.name, record));
        let offered = &self.options.grants;
        let decision = Request {
            plugin: &entry.name,
            listed: &grants::listed(entry, upload.requested()),
            offered: &permissions(&offered.names, &offered.kv_prefixes),
            held: &permissions(&held.spec.grants, &held.spec.kv_prefixes),
            requested: upload.requested(),
            requested_before: before.as_deref(),
            history,
        }
        .decide();
        check_listed(&decision)?;
        Ok(decision)
    }

    /// The decision that keeps the entry from being deployed at all.
    fn obstacle(
        &self,
        editor: &Editor<'_>,
        history: &History,
        live: Option<&Record>,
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
        let rollback =
            history.undone_rollback(live.or(history.before_pruning())?, &report.record)?;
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
                let group = self.group;
                check_storable(&report.record, &report.requested, group)?;
                self.nodes.check_name_is_free(name)?;
                upload.check_store(cluster, editor).await?;
                if self.options.force {
                    upload.validate(cluster, &report.record).await?;
                    report.notes.push(SKIPPED_PREFLIGHT.to_owned());
                } else {
                    let tried = self.preflights.run(upload, &report.record).await?;
                    tried.add_to(report);
                }
                let older_nodes = self.nodes.older();
                older_nodes.check_change(report)?;
                let notes = older_nodes.notes(report);
                report.notes.extend(notes);
            }
            JobOutcome::Skipped => upload.validate(cluster, &report.record).await?,
            _ => {
                // They describe a change.
                report.notes.clear();
                if self.options.previews_all && !self.options.force {
                    match self.preflights.run(upload, &report.record).await {
                        Ok(tried) => tried.add_to(report),
                        Err(error) => report.notes.push(describe(&error)),
                    }
                }
            }
        }
        let warnings = self.nodes.service_warnings(name, &report.requested);
        report.notes.extend(warnings);
        Ok(())
    }

    /// `due` is the next run of an interval, if that is known.
    fn add_timetable(&self, job: &mut Job, module: &Module, settings: &Record, due: Option<i64>) {
        let manifest = &module.inspection.manifest;
        let now = self.cluster.clock.unix();
        (job.schedule, job.next_runs) =
            timetable::describe(settings, manifest.schedule.interval, now, due);
        job.cron.clone_from(&settings.spec.schedule.cron);
        let state = &self.log.view().state;
        let requested = requested_grants(state, &job.plugin, settings);
        let requested = requested.as_ref().unwrap_or(&manifest.grants);
        let stays_removed = job.revision.is_none() && job.outcome == JobOutcome::Skipped;
        if stays_removed
            || !settings.spec.enabled
            || !missing_grants(requested, settings).is_empty()
        {
            job.next_runs.clear();
        }
    }
}

/// Checks that a built-in job does not replace the user's own plugin.
fn check_replaceable(
    entry: &JobEntry,
    module: &Module,
    live: Option<&Record>,
) -> Result<(), Fault> {
    let (name, own) = (&entry.name, module.name());
    let runs_own_module = live.is_some_and(|live| live.module.digest().is_some());
    if runs_own_module && module.location == Location::Binary {
        let text = format!(
            "it runs a module of your own, which the built-in `{own}` would replace; add `module`, \
             or first run `aedile plugin remove {name}`"
        );
        return Err(Fault::at("name", text));
    }
    Ok(())
}

fn surplus_note(name: &str, surplus: &[String]) -> Option<String> {
    if surplus.is_empty() {
        return None;
    }
    Some(format!(
        "it keeps permissions that the file does not list; to remove them: aedile plugin revoke {name} {}",
        surplus.join(" ")
    ))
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
