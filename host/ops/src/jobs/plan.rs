//! Works out what applying a jobs file would change.

use std::collections::BTreeSet;
use std::time::Duration;

use aedile_control::{KnownFacts, ProposedConfigs};
use aedile_log::{HealthRows, HealthTable};
use aedile_runtime::plan::PreflightCause;
use aedile_state::State;
use serde::Serialize;
use serde_json::Value;

use super::deployed::KnownJob;
use super::draft::Drafter;
use super::file::check_group;
use super::renames::Absentees;
use super::{Job, JobOutcome, JobsFile, Mistake, Modules, Removal};
use crate::change::nodes::LiveNodes;
use crate::change::preflight::Preflights;
use crate::connection::Connection;
use crate::standalone::admission::notices::{Effect, log_notice};
use crate::{Author, Error, ErrorKind, Grants};

/// Longer than a crashed node counts as live.
const DEFAULT_REMOVAL_TIMEOUT: Duration = Duration::from_secs(120);

/// What the operator has decided on the command line.
#[derive(Clone, Debug, Default)]
pub struct ApplyOptions {
    /// The destructive permissions that jobs may get, if they ask for them.
    pub grants: Grants,
    /// The jobs to deploy even if that undoes a rollback.
    pub redeploy: Vec<String>,
    /// The other groups whose jobs the file may take over.
    pub adopt_from: Vec<String>,
    /// Remove the group's jobs that are not in the file.
    pub prune: bool,
    /// How long to wait for the ticks of removed jobs, if not for the default time.
    pub removal_timeout: Option<Duration>,
    /// Validate the jobs without a preflight.
    pub force: bool,
    /// Also run the preflight of the jobs that do not change, as a preview.
    pub previews_all: bool,
}

impl ApplyOptions {
    /// Checks the options, and returns what the file lacks for them.
    pub(super) fn check(&self, file: &JobsFile) -> Result<Option<Mistake>, Error> {
        self.grants.checked_names()?;
        let has_job = |name: &&String| file.entries.iter().any(|entry| entry.name == **name);
        if let Some(name) = self.redeploy.iter().find(|name| !has_job(name)) {
            let reason = format!("the file has no job `{}`", name.escape_debug());
            return Err(Error::setting("redeploy")(reason));
        }
        for group in &self.adopt_from {
            check_group(group).map_err(Error::setting("adopt-from"))?;
        }
        let lack = match file.group {
            None if self.prune => {
                "--prune removes only the jobs of the file's group; add `group = \"NAME\"` above \
                 the first [[job]]"
            }
            None if !self.adopt_from.is_empty() => {
                "--adopt-from moves jobs into the file's group; add `group = \"NAME\"` above the \
                 first [[job]]"
            }
            Some(_) if self.prune && file.entries.is_empty() => {
                "the file has no job, so --prune would remove the whole group; remove its last \
                 jobs with `aedile plugin remove`"
            }
            _ => return Ok(None),
        };
        Ok(Some(Mistake::new(1, None, lack)))
    }
}

/// What applying a file does, and later what it has done.
#[derive(Debug, Default, Serialize)]
pub struct JobsPlan {
    /// The file's group.
    pub group: Option<String>,
    /// The file's valid jobs, in its order.
    pub jobs: Vec<Job>,
    /// The jobs that pruning removes.
    pub removals: Vec<Removal>,
    /// The other deployed jobs that are not in the file. They stay as they are.
    pub not_in_file: Vec<String>,
    /// Those of them that pruning would remove.
    pub prunable: Vec<String>,
    /// How many of them are in other groups, if the file has one.
    #[serde(skip)]
    pub in_other_groups: usize,
    /// The rest of them.
    #[serde(skip)]
    pub unrelated: Vec<String>,
    /// If there are any, nothing can be applied.
    pub mistakes: Vec<Mistake>,
    /// The removals of earlier commands, which may not have waited for their end.
    #[serde(skip)]
    pub(super) earlier_removals: Vec<Removal>,
    #[serde(skip)]
    pub(super) removal_timeout: Duration,
}

impl JobsPlan {
    /// The plan of a file that could not be read to its end.
    pub fn refused(mistakes: Vec<Mistake>) -> Self {
        Self {
            mistakes,
            ..Self::default()
        }
    }

    /// Drafts and checks every job.
    ///
    /// # Errors
    /// The database or the store fails. The file's own faults are in [`Self::mistakes`].
    pub async fn new(
        connection: &mut Connection<'_>,
        file: &JobsFile,
        modules: Modules,
        options: &ApplyOptions,
        author: &Author,
    ) -> Result<Self, Error> {
        if let Some(mistake) = options.check(file)? {
            return Ok(Self::refused(vec![mistake]));
        }
        let cluster = connection.cluster;
        let (store, log) = (cluster.store()?, connection.log().await?);
        let nodes = LiveNodes::read(log).await;
        let proposed = proposed_configs(&log.view().state, file, options).into();
        let preflights = Preflights::open(cluster, log, PreflightCause::JobsFile(proposed)).await?;
        let health = HealthTable::new(log.clone())
            .read(HealthRows::ChangedFrom(0))
            .await;
        let facts = health.ok().map(|rows| KnownFacts::stored(Some(rows)));
        let unknown_nodes = LiveNodes::default();
        let drafter = Drafter {
            cluster,
            log,
            store,
            nodes: nodes.as_ref().unwrap_or(&unknown_nodes),
            facts: facts.as_ref(),
            preflights: &preflights,
            group: file.group.as_deref(),
            options,
            author,
        };
        let plan = Box::pin(Self::draft(&drafter, file, modules)).await;
        preflights.close().await;
        let plan = plan?;
        // A file that changes nothing needs no privilege on the heartbeats.
        if plan.pending() > 0 {
            nodes?;
        }
        // Otherwise the notice follows the changes.
        if options.previews_all || plan.pending() == 0 {
            log_notice(cluster, log, Effect::Unchanged).await;
        }
        Ok(plan)
    }

    async fn draft(
        drafter: &Drafter<'_>,
        file: &JobsFile,
        mut modules: Modules,
    ) -> Result<Self, Error> {
        let (group, options) = (drafter.group, drafter.options);
        let mut plan = Self {
            group: file.group.clone(),
            removal_timeout: options.removal_timeout.unwrap_or(DEFAULT_REMOVAL_TIMEOUT),
            ..Self::default()
        };
        let view = drafter.log.view();
        let listed: BTreeSet<&String> = file.entries.iter().map(|entry| &entry.name).collect();
        let absent: Vec<_> = KnownJob::all(&view.state)
            .filter(|job| !listed.contains(&job.name))
            .collect();
        for job in &absent {
            let has_left = job.belongs_to(group) && job.latest.is_some();
            if has_left && (options.prune || !job.is_deployed()) {
                match Box::pin(drafter.draft_removal(&job.name)).await? {
                    Some(removal) if removal.outcome == JobOutcome::Unchanged => {
                        plan.earlier_removals.push(removal);
                    }
                    Some(removal) if options.prune => plan.removals.push(removal),
                    // It has just changed.
                    _ => plan.not_in_file.push(job.name.clone()),
                }
            } else if job.is_deployed() {
                plan.not_in_file.push(job.name.clone());
                match job.membership.group() {
                    _ if has_left => plan.prunable.push(job.name.clone()),
                    Some(_) if group.is_some() => plan.in_other_groups += 1,
                    _ => plan.unrelated.push(job.name.clone()),
                }
            }
        }
        let databases = &drafter.cluster.databases;
        let absentees = Absentees::new(&view.state, databases, &absent, group, options.prune);
        for entry in &file.entries {
            let drafted = match modules.of(entry) {
                Ok(module) => Box::pin(drafter.draft(entry, module, &absentees)).await,
                Err(error) => Err(error.into()),
            };
            match drafted {
                Ok(job) => plan.jobs.push(job),
                Err(fault) if is_outage(&fault.error) => return Err(fault.error),
                Err(fault) => plan.mistakes.push(fault.locate(entry)),
            }
        }
        if !options.prune && plan.pending() == 0 {
            plan.earlier_removals.clear();
        }
        Ok(plan)
    }

    /// The number of jobs that applying it would change or remove.
    pub fn pending(&self) -> usize {
        let jobs = self.jobs.iter().map(|job| job.outcome);
        let removals = self.removals.iter().map(|removal| removal.outcome);
        let outcomes = jobs.chain(removals);
        outcomes
            .filter(|outcome| *outcome == JobOutcome::Valid)
            .count()
    }

    /// Fails unless the plan may be applied.
    ///
    /// # Errors
    /// The file has mistakes, or a job needs a destructive permission that the operator has not given.
    pub fn check(&self) -> Result<(), Error> {
        if !self.mistakes.is_empty() {
            let text = "the file has mistakes; nothing was written";
            return Err(Error::Invalid(text.to_owned()));
        }
        let Some(job) = self.jobs.iter().find(|job| !job.needs_approval.is_empty()) else {
            return Ok(());
        };
        let needed = self.jobs.iter().flat_map(|job| job.needs_approval.clone());
        let needed: BTreeSet<_> = needed.collect();
        Err(Error::Invalid(format!(
            "`{}` in line {} needs a destructive grant, which no file can give, so nothing was \
             written; add --grant {}",
            job.plugin,
            job.line,
            needed.into_iter().collect::<Vec<_>>().join(" --grant ")
        )))
    }
}

fn proposed_configs(state: &State, file: &JobsFile, options: &ApplyOptions) -> ProposedConfigs {
    let mut configs = ProposedConfigs::new();
    if options.prune {
        let members = KnownJob::all(state).filter(|job| job.belongs_to(file.group.as_deref()));
        configs.extend(members.map(|job| (job.name, Value::Null)));
    }
    for entry in &file.entries {
        configs.insert(entry.name.clone(), entry.settings.config_value());
    }
    configs
}

/// Whether an error is no fault of the entry that met it.
fn is_outage(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::Database | ErrorKind::Storage)
}
