//! Approves held runs, and requests the runs that take the approvals.

use aedile_clock::SharedClock;
use aedile_control::{approved_key, delete_keys, put_approval, write_keys};
use aedile_log::Log;

use super::requested::{CATCH_UP, editor};
use super::{HeldRun, RequestedRun};
use crate::connection::with_log;
use crate::jobs::{Selection, select};
use crate::standalone::admission::notices::{Effect, log_notice};
use crate::{Author, Cluster, Editor, Error};

impl Editor<'_> {
    /// Approves the held run that an operator has been shown, and requests a run.
    ///
    /// # Errors
    /// The plugin is unknown or disabled, or no longer holds that run; or the run cannot be requested.
    pub async fn approve(
        &self,
        clock: &SharedClock,
        shown: &HeldRun,
    ) -> Result<RequestedRun, Error> {
        // Another node may have shown it.
        self.log.catch_up(CATCH_UP).await?;
        self.check_approvable(clock, shown).await?;
        let (key, value) = (approved_key(self.name), shown.value.as_bytes());
        // The log does not confirm a write that changes nothing.
        if self.log.view().state.kv_get(&key) != Some(value) {
            write_keys(self.log, vec![put_approval(self.name, value)]).await?;
        }
        let requested = self.force_run(clock, None).await;
        if requested.is_err()
            && let Err(error) = delete_keys(self.log, &[key]).await
        {
            tracing::warn!(%error, plugin = self.name, "the approval stays for the job's next run");
        }
        requested
    }

    async fn check_approvable(&self, clock: &SharedClock, shown: &HeldRun) -> Result<(), Error> {
        self.check_enabled(clock).await?;
        let view = self.log.view();
        // A run would have used it up, so it has come with a change that followed the hold.
        if HeldRun::approval(&view.state, self.name).is_some_and(|other| !other.selects_as(shown)) {
            return Err(Error::Precondition(format!(
                "the next run of `{0}` already has an approval for other settings; start it with \
                 `aedile plugin run {0}`",
                self.name
            )));
        }
        match HeldRun::read(&view.state, self.name)? {
            Some(current) if shown.covers(&current) => Ok(()),
            _ => Err(Error::HoldChanged {
                plugin: self.name.to_owned(),
            }),
        }
    }

    async fn check_enabled(&self, clock: &SharedClock) -> Result<(), Error> {
        if self.is_enabled(clock).await? {
            return Ok(());
        }
        Err(Error::Precondition(format!(
            "`{0}` is disabled, so nothing was approved; enable it first with `aedile plugin \
             enable {0}`",
            self.name
        )))
    }

    async fn is_enabled(&self, clock: &SharedClock) -> Result<bool, Error> {
        let current = self.current_to_run(clock).await?;
        Ok(current.wanted(self.name)?.spec.enabled)
    }
}

/// The held run of each of these plugins, in their order and without repetition.
///
/// # Errors
/// One of them is unknown or disabled, or holds no run; or the database fails.
pub async fn held(
    cluster: &Cluster,
    plugins: &[String],
    author: &Author,
) -> Result<Vec<HeldRun>, Error> {
    with_log(cluster, async |log| {
        let mut runs: Vec<HeldRun> = Vec::new();
        for name in plugins {
            let editor = editor(cluster, log, name, author)?;
            editor.check_enabled(&cluster.clock).await?;
            let Some(run) = HeldRun::read(&log.view().state, name)? else {
                return Err(Error::Precondition(format!(
                    "`{name}` holds no run, so nothing was approved; if its next run is to be \
                     held, first start it with `aedile plugin run {name} --wait`"
                )));
            };
            if runs.iter().all(|known| known.plugin != *name) {
                runs.push(run);
            }
        }
        Ok(runs)
    })
    .await
}

/// The held runs of a group's enabled jobs, by name.
///
/// # Errors
/// There are none, a job's key `held` is malformed, or the database fails.
pub async fn held_in_group(
    cluster: &Cluster,
    group: &str,
    author: &Author,
) -> Result<Vec<HeldRun>, Error> {
    with_log(cluster, async |log| {
        let view = log.view();
        let mut runs = Vec::new();
        for job in select(&view.state, &Selection::Group(group.to_owned()))? {
            let Some(run) = HeldRun::read(&view.state, &job.name)? else {
                continue;
            };
            let editor = editor(cluster, log, &job.name, author)?;
            if editor.is_enabled(&cluster.clock).await? {
                runs.push(run);
            } else {
                tracing::warn!("{} is left out, because it is disabled", job.name);
            }
        }
        if runs.is_empty() {
            return Err(Error::Precondition(format!(
                "no enabled job of the group `{group}` holds a run, so nothing was approved"
            )));
        }
        Ok(runs)
    })
    .await
}

/// [`Editor::approve`] for each of these runs, once all have been checked. Returns the requested runs
/// in the same order.
///
/// # Errors
/// The same. If a write fails, the runs before it stay approved.
pub async fn approve(
    cluster: &Cluster,
    shown: &[HeldRun],
    author: &Author,
) -> Result<Vec<RequestedRun>, Error> {
    with_log(cluster, async |log| {
        let index = log.view().index;
        let mut requests = Vec::new();
        let approved = approve_each(cluster, log, shown, author, &mut requests).await;
        log_notice(cluster, log, Effect::since(index, log)).await;
        if approved.is_err() {
            for RequestedRun { id, plugin, .. } in &requests {
                tracing::warn!("{plugin} was approved before the failure; its run is {id}");
            }
        }
        approved.map(|()| requests)
    })
    .await
}

async fn approve_each(
    cluster: &Cluster,
    log: &Log,
    shown: &[HeldRun],
    author: &Author,
    requests: &mut Vec<RequestedRun>,
) -> Result<(), Error> {
    for run in shown {
        let editor = editor(cluster, log, &run.plugin, author)?;
        editor.check_approvable(&cluster.clock, run).await?;
    }
    for run in shown {
        let editor = editor(cluster, log, &run.plugin, author)?;
        requests.push(Box::pin(editor.approve(&cluster.clock, run)).await?);
    }
    Ok(())
}
