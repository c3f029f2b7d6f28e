//! Requests runs, and finds, awaits, cancels and repeats them by id.

use std::time::Duration;

use aedile_clock::{SharedClock, UnixMillis};
use aedile_control as control;
use aedile_control::model::runs::Run;
use aedile_control::{
    Items, RequestFilter, RequestedRun, RunDetail, RunState, Tables, awaits_approval, cancel_run,
    job_of, resume_run,
};
use aedile_log::{Condition, Log, RowKind, RunHistory, RunRecord};
use aedile_state::State;
use serde_json::json;

use super::POLL_INTERVAL;
use super::retry::Retry;
use crate::connection::{with_log, with_reader};
use crate::standalone::admission::notices::{Effect, log_notice};
use crate::{Author, Cluster, Editor, Error, ErrorKind, check_name};

/// How long a lookup waits for the end of the log.
pub(super) const CATCH_UP: Duration = Duration::from_secs(5);

/// How often a wait looks for its reason. A run that starts promptly costs no such queries.
const EXPLAIN_INTERVAL: Duration = Duration::from_secs(2);

/// The run that [`follow_request`] waits for.
#[derive(Clone, Copy, Debug)]
pub enum RunTarget<'a> {
    /// A new one.
    New {
        /// Its plugin.
        plugin: &'a str,
        /// Its input, as JSON text.
        input: Option<&'a str>,
        /// Who requests it.
        author: &'a Author,
        /// Whether it may repeat the work of a failed run.
        force: bool,
    },
    /// A new one with the plugin and input of an earlier one.
    Repeat {
        /// The id of that one.
        id: &'a str,
        /// Who requests it.
        author: &'a Author,
        /// Whether it may repeat the work of a failed run.
        force: bool,
    },
    /// A failed one again, under its id. See [`Retry::find`] for the ways to name it.
    Retry(&'a str, &'a Author, Option<super::Declared>),
    /// The one with this id.
    Existing(&'a str),
    /// The same, which is resumed if it is suspended.
    Resume(&'a str),
}

/// Part of a list of requested runs.
#[derive(Clone, Debug)]
pub struct RequestPage {
    /// The unfinished ones in their order, then the latest others.
    pub requests: Vec<RequestedRun>,
    /// Whether further ones match.
    pub more: bool,
}

/// Receives a run each time that a wait has looked for its reason.
type WaitObserver<'a> = &'a (dyn Fn(&RequestedRun) + Sync);

/// A requested run, and its result so far.
#[derive(Clone, Debug)]
pub struct Requested {
    /// The request's time, in Unix milliseconds.
    pub at: i64,
    /// The history entry with its last tick, if a tick ended it in time.
    pub run: Option<RunRecord>,
    /// Its id and state.
    pub request: RequestedRun,
    /// The warnings about a retry.
    pub notes: Vec<String>,
    /// Whether it has failed, and its plugin awaits an approval.
    pub is_held: bool,
}

/// The requested runs of a cluster, through an open log. [`Editor::submit_run`] adds one.
#[derive(Clone, Copy, Debug)]
pub struct RunQueue<'a> {
    log: &'a Log,
}

impl<'a> RunQueue<'a> {
    /// Uses this log, which may be a node's.
    pub fn new(log: &'a Log) -> Self {
        Self { log }
    }

    /// See [`find`].
    ///
    /// # Errors
    /// [`Error::UnknownRun`], or the database fails.
    pub async fn find(&self, id: &str) -> Result<RequestedRun, Error> {
        // The request may have been made through another node.
        let view = self.log.catch_up(CATCH_UP).await?;
        find_in(Tables::Log(self.log), &view.state, id).await
    }

    /// See [`list`].
    ///
    /// # Errors
    /// The name is invalid, or the database fails.
    pub async fn list(
        &self,
        plugin: Option<&str>,
        limit: usize,
    ) -> Result<Vec<RequestedRun>, Error> {
        let filter = first_requests(plugin, limit)?;
        let view = self.log.view();
        Ok(Tables::Log(self.log).list(&view.state, filter).await?)
    }

    /// See [`cancel`].
    ///
    /// # Errors
    /// The run is unknown, has succeeded or has failed; or the database fails.
    pub async fn cancel(&self, id: &str, author: &Author) -> Result<RequestedRun, Error> {
        control::check_who(&author.who).map_err(Error::setting("who"))?;
        control::check_why(&author.why).map_err(Error::setting("why"))?;
        let mut request = self.find(id).await?;
        if !request.state.is_final() {
            let separator = if author.why.is_empty() { "" } else { ": " };
            let reason = format!("cancelled by {}{separator}{}", author.who, author.why);
            cancel_run(self.log, id, &reason).await?;
            request = self.find(id).await?;
        }
        match request.state {
            RunState::Cancelled | RunState::Cancelling => Ok(request),
            state => Err(Error::Precondition(format!(
                "cannot cancel run {id}: it has already {}",
                state.as_str()
            ))),
        }
    }

    /// Lets a run go on that a restore has suspended. Any other unfinished run is left as it is.
    ///
    /// # Errors
    /// The run is unknown or has ended, or the database fails.
    pub async fn resume(&self, id: &str) -> Result<RequestedRun, Error> {
        let request = self.find(id).await?;
        if request.state.is_final() || request.state == RunState::Cancelling {
            return Err(Error::Precondition(format!(
                "cannot resume run {id}: its state is {}",
                request.state.as_str()
            )));
        }
        if !request.suspended {
            return Ok(request);
        }
        resume_run(self.log, id).await?;
        self.find(id).await
    }

    /// Waits up to `timeout` for a run to end, also through outages of the database.
    ///
    /// # Errors
    /// The run has left the queue without a recorded outcome, or the history cannot be read.
    pub async fn wait(
        &self,
        clock: &SharedClock,
        request: RequestedRun,
        timeout: Duration,
    ) -> Result<Requested, Error> {
        self.observe(clock, request, timeout, &|_| {}).await
    }

    async fn observe(
        &self,
        clock: &SharedClock,
        mut request: RequestedRun,
        timeout: Duration,
        observer: WaitObserver<'_>,
    ) -> Result<Requested, Error> {
        let began = clock.boot();
        let mut explained = began;
        let mut outage = None;
        while !request.state.is_final() && clock.boot().since(began) < timeout {
            if clock.boot().since(explained) >= EXPLAIN_INTERVAL {
                self.explain(&mut request).await;
                observer(&request);
                explained = clock.boot();
            }
            clock.sleep(POLL_INTERVAL.min(timeout)).await;
            outage = None;
            match self.refresh(&request).await {
                Ok(current) => request = current,
                Err(error) if error.kind() == ErrorKind::Database => outage = Some(error),
                Err(error) => return Err(error),
            }
        }
        if let Some(error) = outage {
            return Err(error);
        }
        self.explain(&mut request).await;
        Ok(Requested {
            at: request.at,
            run: self.result(&request).await,
            notes: Vec::new(),
            is_held: self.is_held(&request).await,
            request,
        })
    }

    async fn is_held(&self, request: &RequestedRun) -> bool {
        if request.state != RunState::Failed {
            return false;
        }
        // The run's result can be ahead of this view of the log.
        let view = self.log.catch_up(CATCH_UP).await;
        view.is_ok_and(|view| awaits_approval(&view.state, &request.plugin))
    }

    /// Adds what a run waits for. If the database fails, that is left unknown: the run itself is
    /// queued, and an error would invite a second request.
    async fn explain(&self, request: &mut RequestedRun) {
        let view = self.log.view();
        let runs = std::slice::from_mut(request);
        drop(Tables::Log(self.log).explain(&view.state, runs).await);
    }

    async fn refresh(&self, request: &RequestedRun) -> Result<RequestedRun, Error> {
        let RequestedRun { id, plugin, .. } = request;
        let view = self.log.view();
        let current = Tables::Log(self.log).find(&view.state, id).await?;
        current.ok_or_else(|| {
            let reason = format!(
                "run {id} has ended, but its outcome is not recorded; see `aedile plugin logs {plugin}`"
            );
            Error::Backend(reason.into())
        })
    }

    /// The history entry of the tick that ended a run. If the history has lost it, the entry has no
    /// number and no details.
    async fn result(&self, request: &RequestedRun) -> Option<RunRecord> {
        let last = request.last_run.clone()?;
        let items = Items {
            done: request.done_items,
            failed: request.failed_items,
        };
        let was_ended_by_tick = match request.state {
            RunState::Succeeded => true,
            RunState::Failed => last.failed || items.all_failed(),
            _ => false,
        };
        if !was_ended_by_tick {
            return None;
        }
        let is_own = |run: &RunRecord| {
            Run::new(run) == last
                && RunDetail::of(run)
                    .requests
                    .is_none_or(|ids| ids.contains(&request.id))
        };
        let started = [Condition::StartedAt(UnixMillis(last.started))];
        let query = RowKind::Runs(Some(&last.plugin)).matching(&started);
        let records = self.log.records();
        let found = RunHistory::Records(&records)
            .newest_where(query, 1, is_own)
            .await;
        if let Some(run) = found.unwrap_or_default().pop() {
            return Some(run);
        }
        Some(RunRecord {
            id: 0,
            plugin: last.plugin,
            version: last.version,
            digest: last.digest,
            node: last.node,
            epoch: last.epoch,
            started: UnixMillis(last.started),
            ended: UnixMillis(last.ended),
            outcome: last.outcome,
            summary: last.summary,
            detail: (last.totals).map_or_else(|| json!({}), |totals| json!({ "totals": totals })),
        })
    }
}

/// The run with this id, and what it waits for.
async fn find_in(tables: Tables<'_>, state: &State, id: &str) -> Result<RequestedRun, Error> {
    let found = tables.find(state, id).await?;
    let mut request = found.ok_or_else(|| Error::UnknownRun { id: id.to_owned() })?;
    let runs = std::slice::from_mut(&mut request);
    tables.explain(state, runs).await?;
    Ok(request)
}

fn first_requests(plugin: Option<&str>, limit: usize) -> Result<RequestFilter<'_>, Error> {
    Ok(RequestFilter {
        plugin: plugin.map(check_name).transpose()?,
        limit,
        ..RequestFilter::default()
    })
}

/// The requested runs that match a filter.
///
/// # Errors
/// The plugin's name is invalid, or the database fails.
pub async fn request_page(log: &Log, filter: RequestFilter<'_>) -> Result<RequestPage, Error> {
    let with_one_more = RequestFilter {
        plugin: filter.plugin.map(check_name).transpose()?,
        limit: filter.limit.saturating_add(1),
        ..filter
    };
    let view = log.view();
    let mut requests = Tables::Log(log).list(&view.state, with_one_more).await?;
    let more = requests.len() > filter.limit;
    requests.truncate(filter.limit);
    Ok(RequestPage { requests, more })
}

/// Whether the text has the form of a requested run's id.
pub fn is_id(text: &str) -> bool {
    job_of(text).is_some()
}

/// Requests a run unless it exists, and waits up to `timeout` for its result. Meanwhile `observer`
/// regularly sees what it waits for.
///
/// # Errors
/// As [`Editor::submit_run`], [`RunQueue::find`], [`input_to_repeat`] and [`RunQueue::wait`].
pub async fn follow_request(
    cluster: &Cluster,
    target: RunTarget<'_>,
    timeout: Duration,
    observer: WaitObserver<'_>,
) -> Result<Requested, Error> {
    with_log(cluster, async |log| {
        let queue = RunQueue::new(log);
        let mut notes = Vec::new();
        let request = match target {
            RunTarget::New {
                plugin,
                input,
                author,
                force,
            } => submit(cluster, log, plugin, author, input, force).await?,
            RunTarget::Repeat { id, author, force } => {
                let earlier = queue.find(id).await?;
                let input = input_to_repeat(&earlier)?;
                submit(cluster, log, &earlier.plugin, author, input, force).await?
            }
            RunTarget::Retry(run, author, declared) => {
                let retry = Retry::find(log, run).await?.declaring(declared);
                let editor = editor(cluster, log, retry.plugin(), author)?;
                let retried = retry.submit(&editor, &cluster.clock).await?;
                notes = retried.notes;
                retried.request
            }
            RunTarget::Existing(id) => queue.find(id).await?,
            RunTarget::Resume(id) => queue.resume(id).await?,
        };
        let effect = match target {
            RunTarget::Existing(_) => Effect::Unchanged,
            _ => Effect::of_request(&request.plugin),
        };
        for note in &notes {
            tracing::warn!("{note}");
        }
        log_notice(cluster, log, effect).await;
        let requested = queue
            .observe(&cluster.clock, request, timeout, observer)
            .await?;
        Ok(Requested { notes, ..requested })
    })
    .await
}

async fn submit(
    cluster: &Cluster,
    log: &Log,
    plugin: &str,
    author: &Author,
    input: Option<&str>,
    force: bool,
) -> Result<RequestedRun, Error> {
    let editor = editor(cluster, log, plugin, author)?;
    if force {
        editor.force_run(&cluster.clock, input).await
    } else {
        editor.submit_run(&cluster.clock, input).await
    }
}

pub(super) fn editor<'a>(
    cluster: &Cluster,
    log: &'a Log,
    plugin: &'a str,
    author: &'a Author,
) -> Result<Editor<'a>, Error> {
    Editor::new(log, plugin, author, cluster.builtin_defaults(plugin)?)
}

/// The input with which to repeat a run.
///
/// # Errors
/// The run has not ended, so its work would be done twice.
pub fn input_to_repeat(earlier: &RequestedRun) -> Result<Option<&str>, Error> {
    if earlier.state.is_final() {
        return Ok(earlier.input.as_deref());
    }
    Err(Error::Precondition(format!(
        "cannot repeat run {}: it is still {}; wait for it, or cancel it",
        earlier.id,
        earlier.state.as_str()
    )))
}

/// Cancels a run. A waiting one ends at once. A running one is [`RunState::Cancelling`] until its
/// current tick has ended, and that tick can still complete it.
///
/// # Errors
/// As [`RunQueue::cancel`].
pub async fn cancel(cluster: &Cluster, id: &str, author: &Author) -> Result<RequestedRun, Error> {
    with_log(cluster, async |log| {
        let index = log.view().index;
        let result = RunQueue::new(log).cancel(id, author).await;
        log_notice(cluster, log, Effect::since(index, log)).await;
        result
    })
    .await
}

/// The requested run with this id. Needs only read access.
///
/// # Errors
/// [`Error::UnknownRun`], or the database fails.
pub async fn find(cluster: &Cluster, id: &str) -> Result<RequestedRun, Error> {
    with_reader(cluster.reader(), async |reader| {
        find_in(Tables::Reader(reader), &reader.view().await?.state, id).await
    })
    .await
}

/// Up to `limit` requested runs: the unfinished ones in their order, then the latest others. Needs
/// only read access.
///
/// # Errors
/// The name is invalid, or the database fails.
pub async fn list(
    cluster: &Cluster,
    plugin: Option<&str>,
    limit: usize,
) -> Result<Vec<RequestedRun>, Error> {
    let filter = first_requests(plugin, limit)?;
    with_reader(cluster.reader(), async |reader| {
        let state = reader.view().await?.state;
        Ok(Tables::Reader(reader).list(&state, filter).await?)
    })
    .await
}
