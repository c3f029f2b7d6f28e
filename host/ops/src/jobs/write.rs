//! Writes the changes of a plan, and waits for the nodes.

use std::time::Duration;

use aedile_control::{ControlError, KnownFacts, deployment_ranks};
use aedile_log::{HealthRows, HealthTable, Log, LogError};
use tokio_util::sync::CancellationToken;

use super::draft::JobStep;
use super::{Job, JobOutcome, JobsPlan, Removal};
use crate::change::rollout::{Rollout, Verdict, await_stops, wait_for_all};
use crate::connection::Connection;
use crate::standalone::admission::notices::{Effect, log_notice};
use crate::{Author, Cluster, Editor, Error, ErrorKind, Outcome, Report};

/// A leader stores a tick's result just after it has noted its success in the log.
const RESULT_POLLS: u32 = 10;
const RESULT_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The jobs whose rollout to wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitFor {
    /// Those that have just been written.
    Written,
    /// Also the unchanged ones, which an interrupted command may have written.
    All,
}

/// A step that [`JobsPlan::apply`] has taken.
#[derive(Clone, Copy, Debug)]
pub enum Progress<'a> {
    /// It now waits for an attempt of this job, which the file renames.
    AwaitsAttempt(&'a str),
    /// It has written a removal, unless a concurrent command made the same change.
    Removed(&'a Removal),
    /// It now waits for the ticks of the jobs that it has removed.
    AwaitsRemovals,
    /// The same as `Removed` for one of the file's jobs.
    Deployed(&'a Job),
}

/// How [`JobsPlan::apply`] has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use = "some changes may not have been written"]
pub enum Ending {
    /// Every change is written.
    Complete,
    /// It was asked to stop.
    Stopped,
    /// A node may still be running a removed job, so nothing was deployed.
    RemovalPending,
    /// Every change is written, but a node may still be running a disabled job.
    DisablePending,
}

impl JobsPlan {
    /// Lets the jobs that are renamed end their attempts. Writes the removals, awaits the end of their
    /// ticks, and then writes the jobs that change, in the file's order but with archives first. Then it
    /// awaits the end of the disabled jobs' ticks. It notes each outcome. `stop` ends it between two writes.
    ///
    /// # Errors
    /// [`Self::check`] fails, a renamed job's run is unfinished, a job was changed concurrently, or the
    /// database or the store fails. The changes before that one stay written.
    pub async fn apply(
        &mut self,
        connection: &mut Connection<'_>,
        author: &Author,
        stop: &CancellationToken,
        mut on_progress: impl FnMut(Progress<'_>),
    ) -> Result<Ending, Error> {
        self.check()?;
        let (cluster, has_changes) = (connection.cluster, self.pending() > 0);
        let log = connection.log().await?;
        let index = log.view().index;
        let written = async {
            let handover = Box::pin(self.hand_over(cluster, log, &mut on_progress));
            match stop.run_until_cancelled(handover).await {
                Some(result) => result?,
                None => return Ok(Ending::Stopped),
            }
            for removal in &mut self.removals {
                if stop.is_cancelled() {
                    return Ok(Ending::Stopped);
                }
                Box::pin(remove(log, removal, author)).await?;
                on_progress(Progress::Removed(removal));
            }
            if !self.removals.is_empty() {
                on_progress(Progress::AwaitsRemovals);
            }
            let waiting = Box::pin(self.await_removals(log));
            match stop.run_until_cancelled(waiting).await {
                Some(Ending::Complete) => {}
                other => return Ok(other.unwrap_or(Ending::Stopped)),
            }
            for job in in_order_of_writing(&mut self.jobs) {
                if stop.is_cancelled() {
                    return Ok(Ending::Stopped);
                }
                Box::pin(deploy(cluster, log, job, author)).await?;
                on_progress(Progress::Deployed(job));
            }
            let waiting = stop.run_until_cancelled(Box::pin(self.await_disabled(log)));
            Ok(waiting.await.unwrap_or(Ending::Stopped))
        };
        let written = written.await;
        if has_changes {
            log_notice(cluster, log, Effect::since(index, log)).await;
        }
        written.map_err(|error| match error {
            Error::Control(unknown @ ControlError::Unknown(_)) => {
                let (url, reason) = (cluster.url.to_string(), unknown.to_string());
                LogError::Unreachable { url, reason }.into()
            }
            error => error,
        })
    }

    /// An earlier command's removal joins this one's if it has yet to take effect.
    async fn await_removals(&mut self, log: &Log) -> Ending {
        let removals = self.removals.iter().chain(&self.earlier_removals);
        let changes: Vec<_> = removals
            .map(|removal| (&*removal.report, removal.revision))
            .collect();
        let mut rollouts = await_stops(log, &changes, self.removal_timeout).await;
        for removal in self.removals.iter_mut().chain(&mut self.earlier_removals) {
            removal.rollout = rollouts.remove(&removal.plugin);
        }
        let is_pending = |removal: &Removal| !removal.rollout.iter().all(Rollout::succeeded);
        let earlier = self.earlier_removals.drain(..);
        self.removals.extend(earlier.filter(is_pending));
        if self.removals.iter().any(is_pending) {
            Ending::RemovalPending
        } else {
            Ending::Complete
        }
    }

    /// Includes the unchanged jobs, which an earlier command may have failed to wait for.
    async fn await_disabled(&mut self, log: &Log) -> Ending {
        let changes: Vec<_> = (self.jobs.iter())
            .filter_map(|job| match &job.step {
                JobStep::Await(report)
                    if report.had_live_version && !report.record.spec.enabled =>
                {
                    Some((&**report, job.revision.filter(|number| *number > 0)?))
                }
                _ => None,
            })
            .collect();
        let mut pending = await_stops(log, &changes, self.removal_timeout).await;
        pending.retain(|_, rollout| !rollout.succeeded());
        if pending.is_empty() {
            return Ending::Complete;
        }
        for job in &mut self.jobs {
            job.rollout = pending.remove(&job.plugin);
        }
        Ending::DisablePending
    }

    /// Waits up to `timeout` for the nodes, and notes each job's rollout and result.
    ///
    /// # Errors
    /// The database cannot be read. The changes stay in effect.
    pub async fn wait(
        &mut self,
        connection: &mut Connection<'_>,
        scope: WaitFor,
        timeout: Duration,
    ) -> Result<(), Error> {
        let cluster = connection.cluster;
        let log = connection.log().await?;
        let is_awaited = |job: &&Job| scope == WaitFor::All || job.outcome == JobOutcome::Written;
        let changes: Vec<_> = (self.jobs.iter().filter(is_awaited))
            .filter_map(|job| match &job.step {
                JobStep::Await(report) => Some((&**report, job.revision?)),
                _ => None,
            })
            .collect();
        let mut rollouts = wait_for_all(cluster, log, &changes, timeout).await?;
        for job in &mut self.jobs {
            job.rollout = rollouts.remove(&job.plugin);
        }
        self.add_results(cluster, log).await;
        Ok(())
    }

    /// Adds the attempts that have proved the new revisions, as far as the leaders store them.
    async fn add_results(&mut self, cluster: &Cluster, log: &Log) {
        let mut lacking: Vec<_> = self.jobs.iter_mut().filter(|job| has_run(job)).collect();
        let mut health = HealthTable::new(log.clone());
        for poll in 0..RESULT_POLLS {
            if lacking.is_empty() {
                return;
            }
            if poll > 0 {
                cluster.clock.sleep(RESULT_POLL_INTERVAL).await;
            }
            let Ok(rows) = health.read(HealthRows::ChangedFrom(0)).await else {
                return;
            };
            let facts = KnownFacts::stored(Some(rows));
            lacking.retain_mut(|job| {
                let attempt = facts.last_attempt(&job.plugin);
                job.result = attempt
                    .filter(|last| last.revision == job.revision)
                    .cloned();
                job.result.is_none()
            });
        }
    }
}

/// The jobs that change.
fn in_order_of_writing(jobs: &mut [Job]) -> Vec<&mut Job> {
    let configs: Vec<_> = jobs
        .iter()
        .map(|job| (&*job.plugin, deployed_config(job)))
        .collect();
    let mut ranked: Vec<_> = deployment_ranks(&configs).into_iter().zip(jobs).collect();
    ranked.retain(|(_, job)| job.outcome == JobOutcome::Valid);
    ranked.sort_by_key(|&(rank, _)| rank);
    ranked.into_iter().map(|(_, job)| job).collect()
}

fn deployed_config(job: &Job) -> serde_json::Value {
    match &job.step {
        JobStep::Deploy(_, report) => report.record.spec.config.clone().into(),
        _ => serde_json::Value::Null,
    }
}

/// Whether the command has written a revision that has since had a successful tick.
fn has_run(job: &Job) -> bool {
    let is_accepted = matches!(&job.rollout, Some(rollout) if rollout.verdict == Verdict::Accepted);
    let is_enabled = matches!(&job.step, JobStep::Await(report) if report.record.spec.enabled);
    job.outcome == JobOutcome::Written && is_accepted && is_enabled
}

/// Notes the result of a write in `outcome`, and passes it on.
fn note_outcome(outcome: &mut JobOutcome, written: Result<Report, Error>) -> Result<Report, Error> {
    match &written {
        Ok(report) if report.outcome == Outcome::Unchanged => *outcome = JobOutcome::Unchanged,
        Ok(_) => *outcome = JobOutcome::Written,
        Err(error) if error.kind() == ErrorKind::Conflict => *outcome = JobOutcome::Lost,
        Err(_) => {}
    }
    written
}

async fn remove(log: &Log, removal: &mut Removal, author: &Author) -> Result<(), Error> {
    let editor = Editor::new(log, &removal.plugin, author, None)?;
    let written = editor.write((*removal.report).clone()).await;
    *removal.report = note_outcome(&mut removal.outcome, written)?;
    removal.revision = removal.report.revision.unwrap_or(removal.revision);
    Ok(())
}

async fn deploy(cluster: &Cluster, log: &Log, job: &mut Job, author: &Author) -> Result<(), Error> {
    // The draft already has the settings of a built-in plugin.
    let editor = Editor::new(log, &job.plugin, author, None)?;
    let step = std::mem::replace(&mut job.step, JobStep::None);
    let concerns_nodes = !matches!(step, JobStep::Join(_));
    let written = match step {
        JobStep::Deploy(upload, report) => upload.install(cluster, &editor, *report).await,
        JobStep::Disable(report) | JobStep::Join(report) => editor.write(*report).await,
        JobStep::Await(_) | JobStep::None => return Ok(()),
    };
    let report = note_outcome(&mut job.outcome, written)?;
    job.revision = report.revision;
    job.held.clone_from(&report.held);
    if concerns_nodes {
        job.step = JobStep::awaiting(report);
    }
    Ok(())
}
