//! Deploys a file of jobs: `aedile apply`.
//!
//! [`JobsPlan::new`] drafts and checks an ordinary deploy for each entry, and writes nothing.
//! [`JobsPlan::apply`] then writes the drafts one by one. Each follows the revision that it was drafted
//! on, so a change that comes in between wins. Nothing records the file itself: a repeat finds the
//! written jobs unchanged, and so completes an interrupted one.

mod draft;
mod file;
mod grants;
mod lines;
mod report;
mod timetable;

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use aedile_log::Log;
use aedile_runtime::control::{self, ModuleRef};
use aedile_runtime::internal::instance_of;
use aedile_state::State;
use serde::Serialize;

use self::draft::{Drafter, JobStep};
pub use self::file::{JobEntry, JobsFile};
pub use self::report::{Job, JobOutcome, Kept, Mistake};
use crate::change::module::{Module, builtin_job};
use crate::change::{local, rollout};
use crate::connection::with_log;
use crate::standalone::admission::notices::{Effect, log_notice};
use crate::{Author, Cluster, Deploy, Error, ErrorKind, Grants};

/// What the operator has decided on the command line.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ApplyOptions {
    /// The destructive permissions that jobs may get, if they ask for them.
    pub grants: Grants,
    /// The jobs to deploy even if that undoes a rollback.
    pub redeploy: Vec<String>,
    /// Validate the jobs without a preflight.
    pub force: bool,
    /// Also run the preflight of the jobs that do not change, as a preview.
    pub previews_all: bool,
}

/// The checked modules of a file. Its entries share them.
#[derive(Default)]
pub struct Modules(BTreeMap<String, Arc<Module>>);

impl Modules {
    /// Whether the module of this entry must still be read.
    pub fn lacks(&self, entry: &JobEntry) -> bool {
        entry.module.is_some() && !self.0.contains_key(&entry.module_key())
    }

    /// Checks the module that an entry names.
    ///
    /// # Errors
    /// The module or its signature is refused.
    pub fn add(
        &mut self,
        cluster: &Cluster,
        entry: &JobEntry,
        mut read: Deploy,
    ) -> Result<(), Error> {
        let module = Module::take(cluster, &mut read)?;
        self.0.insert(entry.module_key(), Arc::new(module));
        Ok(())
    }

    fn of(&mut self, cluster: &Cluster, entry: &JobEntry) -> Result<Arc<Module>, Error> {
        let key = entry.module_key();
        if let (None, false) = (&entry.module, self.0.contains_key(&key))
            && let Some(job) = builtin_job(&key)
        {
            self.add(cluster, entry, job)?;
        }
        let unread = || Error::Invalid("its module has not been read".to_owned());
        self.0.get(&key).cloned().ok_or_else(unread)
    }
}

impl std::fmt::Debug for Modules {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

/// The jobs whose rollout to wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum WaitFor {
    /// Those that have just been written.
    Written,
    /// Also the unchanged ones, which an interrupted command may have written.
    All,
}

/// What applying a file does, and later what it has done.
#[derive(Debug, Serialize)]
#[non_exhaustive]
pub struct JobsPlan {
    /// The file's valid jobs, in its order.
    pub jobs: Vec<Job>,
    /// The deployed jobs that are not in the file. They stay as they are.
    pub not_in_file: Vec<String>,
    /// If there are any, nothing can be applied.
    pub mistakes: Vec<Mistake>,
}

impl JobsPlan {
    /// The plan of a file that could not be read to its end.
    pub fn refused(mistakes: Vec<Mistake>) -> Self {
        Self {
            jobs: Vec::new(),
            not_in_file: Vec::new(),
            mistakes,
        }
    }

    /// Drafts and checks every job.
    ///
    /// # Errors
    /// The database or the store fails. The file's own faults are in [`Self::mistakes`].
    pub async fn new(
        cluster: &Cluster,
        file: &JobsFile,
        mut modules: Modules,
        options: &ApplyOptions,
        author: &Author,
    ) -> Result<Self, Error> {
        options.grants.checked_names()?;
        if let Some(name) = options.redeploy.iter().find(|name| !file.has(name)) {
            let reason = format!("the file has no job `{}`", name.escape_debug());
            return Err(Error::setting("redeploy")(reason));
        }
        with_log(cluster, async |log| {
            // Changes need no privilege on the heartbeats.
            let nodes = local::live_nodes(log).await.unwrap_or_default();
            let drafter = Drafter {
                cluster,
                log,
                nodes: &nodes,
                next_runs: timetable::reported(&nodes),
                options,
                author,
            };
            let mut plan = Self::refused(Vec::new());
            for entry in &file.entries {
                let drafted = match modules.of(cluster, entry) {
                    Ok(module) => Box::pin(drafter.draft(entry, module)).await,
                    Err(error) => Err(error.into()),
                };
                match drafted {
                    Ok(job) => plan.jobs.push(job),
                    Err(fault) if is_outage(&fault.error) => return Err(fault.error),
                    Err(fault) => plan.mistakes.push(fault.locate(entry)),
                }
            }
            plan.not_in_file = deployed_jobs(&log.view().state);
            plan.not_in_file.retain(|name| !file.has(name));
            // Otherwise the notice follows the changes.
            if options.previews_all || plan.pending() == 0 {
                log_notice(cluster, log, Effect::Unchanged).await;
            }
            Ok(plan)
        })
        .await
    }

    /// The number of jobs that applying it would change.
    pub fn pending(&self) -> usize {
        let jobs = self.jobs.iter();
        jobs.filter(|job| job.outcome == JobOutcome::Valid).count()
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
        let mut needed: Vec<_> = self
            .jobs
            .iter()
            .flat_map(|job| job.needs_approval.clone())
            .collect();
        needed.sort();
        needed.dedup();
        Err(Error::Invalid(format!(
            "`{}` in line {} needs a destructive grant, which no file can give, so nothing was \
             written; add --grant {}",
            job.plugin,
            job.line,
            needed.join(" --grant ")
        )))
    }

    /// Writes the jobs that change, in the file's order, and notes each outcome. `on_write` gets each
    /// of them afterwards, and can stop before the next.
    ///
    /// # Errors
    /// [`Self::check`] fails, a job was changed concurrently, or the database or the store fails. The
    /// jobs before that one stay written.
    pub async fn apply(
        &mut self,
        cluster: &Cluster,
        author: &Author,
        mut on_write: impl FnMut(&Job) -> ControlFlow<()>,
    ) -> Result<(), Error> {
        self.check()?;
        if self.pending() == 0 {
            return Ok(());
        }
        with_log(cluster, async |log| {
            let index = log.view().index;
            let written = async {
                let jobs = self.jobs.iter_mut();
                for job in jobs.filter(|job| job.outcome == JobOutcome::Valid) {
                    Box::pin(write(cluster, log, job, author)).await?;
                    if on_write(job).is_break() {
                        break;
                    }
                }
                Ok(())
            };
            let written = written.await;
            log_notice(cluster, log, Effect::since(index, log)).await;
            written
        })
        .await
    }

    /// Waits up to `timeout` in all for the nodes, and notes each job's rollout.
    ///
    /// # Errors
    /// The database cannot be read. The changes stay in effect.
    pub async fn wait(
        &mut self,
        cluster: &Cluster,
        scope: WaitFor,
        timeout: Duration,
    ) -> Result<(), Error> {
        let started = cluster.clock.boot();
        with_log(cluster, async |log| {
            for job in &mut self.jobs {
                let is_awaited = scope == WaitFor::All || job.outcome == JobOutcome::Written;
                if let (JobStep::Await(report), Some(number), true) =
                    (&job.step, job.revision, is_awaited)
                {
                    let change = (&**report, number);
                    let rollout = rollout::wait_since(cluster, log, change, started, timeout);
                    job.rollout = Some(rollout.await?);
                }
            }
            Ok(())
        })
        .await
    }
}

async fn write(cluster: &Cluster, log: &Log, job: &mut Job, author: &Author) -> Result<(), Error> {
    let name = job.plugin.clone();
    let defaults = cluster.builtin_defaults(&name)?;
    let editor = cluster.editor(log, &name, author, defaults).await?;
    let written = match std::mem::replace(&mut job.step, JobStep::None) {
        JobStep::Deploy(upload, report) => upload.install(cluster, &editor, *report).await,
        JobStep::Edit(report) => editor.write(*report).await,
        JobStep::Await(_) | JobStep::None => return Ok(()),
    };
    job.note_write(written)
}

/// Whether an error is no fault of the entry that met it.
fn is_outage(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::Database | ErrorKind::Storage)
        || matches!(error, Error::NoStorage)
}

/// The plugins with a deployed module. A revision that only configures a built-in plugin is no job.
fn deployed_jobs(state: &State) -> Vec<String> {
    let mut names = control::names(state);
    names.retain(|name| match control::latest(state, name) {
        Some(Ok(latest)) if latest.record.removed => false,
        Some(Ok(latest)) => {
            latest.record.module != ModuleRef::Embedded || instance_of(name).is_some()
        }
        _ => true,
    });
    names
}
