//! Runs a failed run again under its id, so that its keys or its mark keep it from being applied twice.

mod decide;

use aedile_clock::SharedClock;
use aedile_control as control;
use aedile_control::{
    Declared, Doubt, ModuleRef, RECENT_ENTRIES, Repetition, RequestedRun, RunOrigin, Tables,
    UnsettledRun, cancel_run, continuation, latest_number, module_of,
};
use aedile_log::{Log, RunHistory};
use aedile_state::State;

use self::decide::{Decision, Evidence, HistoryEntry, decide};
use super::requested::CATCH_UP;
use super::search::{RunSearch, latest_entries};
use super::{RunQueue, is_id};
use crate::older_nodes::OlderNodes;
use crate::{Editor, Error};

/// The built-in jobs that repeat nothing unasked, and obey an operator's declaration.
const MARKING_JOBS: [&str; 2] = ["http", "sql"];

/// The retry of a run, which has been found but not yet checked or queued.
#[derive(Debug)]
pub struct Retry {
    evidence: Evidence,
}

/// A retry that is queued, or has succeeded.
#[derive(Clone, Debug)]
pub struct Retried {
    /// Its request.
    pub request: RequestedRun,
    /// Warnings for the operator.
    pub notes: Vec<String>,
}

impl Retry {
    /// Finds a run by its id, by the id of its request, or by the number or name of an entry.
    ///
    /// # Errors
    /// The run is unknown, or the database fails.
    pub async fn find(log: &Log, wanted: &str) -> Result<Self, Error> {
        let view = log.catch_up(CATCH_UP).await?;
        let (state, records) = (&view.state, log.records());
        let (tables, history) = (Tables::Log(log), RunHistory::Records(&records));
        let unsettled = UnsettledRun::all(state);
        let named = tables.find(state, wanted).await?;
        let (plugin, run_id) = identify(state, history, &unsettled, named.as_ref(), wanted).await?;
        let of_run = RunSearch::Named(run_id.clone());
        let entries = HistoryEntry::all(of_run.read(history, None, usize::MAX).await?);
        let served = entries
            .first()
            .and_then(|entry| entry.detail.requests.as_ref()?.first());
        let request = match served {
            Some(id) => tables.find(state, id).await?,
            None => named.filter(|_| entries.is_empty()),
        };
        let unsettled = unsettled
            .into_iter()
            .find(|run| run.run_id == run_id && run.doubt != Doubt::Omitted);
        let due = unsettled.as_ref().map(|run| run.began);
        let revision = latest_number(state, &plugin);
        let latest = control::revision(state, &plugin, revision).and_then(Result::ok);
        let is_embedded =
            (latest.as_ref()).is_some_and(|latest| latest.record.module == ModuleRef::Embedded);
        let evidence = Evidence {
            is_marking: is_embedded && MARKING_JOBS.contains(&module_of(&plugin)),
            is_idempotent: Repetition::of_live(state, &plugin).is_some_and(Repetition::is_promised),
            declared: None,
            repeating_node: OlderNodes::read(log).await.repeating_node(),
            continuation: continuation(state, &plugin, &run_id),
            recent: HistoryEntry::all(latest_entries(history, &plugin, RECENT_ENTRIES).await?),
            revision_when_due: due.map(|due| revision_at(state, &plugin, due)),
            is_removed: latest.is_some_and(|latest| latest.record.removed),
            now: log.database_now().await?.0,
            revision,
            unsettled,
            plugin,
            run_id,
            entries,
            request,
        };
        Ok(Self { evidence })
    }

    /// Adds what the operator has found out about the statement or request whose outcome is unknown.
    #[must_use]
    pub fn declaring(mut self, declared: Option<Declared>) -> Self {
        self.evidence.declared = declared;
        self
    }

    /// The run's plugin.
    pub fn plugin(&self) -> &str {
        &self.evidence.plugin
    }

    /// Queues the retry through an editor of that plugin, unless the run has one that is queued or
    /// has succeeded.
    ///
    /// # Errors
    /// The run has not failed, or is older than its keys. Otherwise as [`Editor::submit_run`].
    pub async fn submit(&self, editor: &Editor<'_>, clock: &SharedClock) -> Result<Retried, Error> {
        let (log, run_id) = (editor.log, &self.evidence.run_id);
        let queue = RunQueue::new(log);
        let refuse = |reason| Error::Precondition(format!("cannot retry run {run_id}: {reason}"));
        let (request, notes) = match decide(&self.evidence).map_err(refuse)? {
            Decision::Existing(id) => return existing(queue, &id).await,
            Decision::Queue { run, input, notes } => (
                editor.submit(clock, input.as_deref(), Some(run)).await?,
                notes,
            ),
        };
        if let Some(first) = self.earlier_retry(&log.view().state, &request) {
            cancel_run(log, &request.id, &format!("{first} retries the same run")).await?;
            return existing(queue, &first).await;
        }
        Ok(Retried { request, notes })
    }

    /// The retry that a concurrent command has queued before `own`.
    fn earlier_retry(&self, state: &State, own: &RequestedRun) -> Option<String> {
        match continuation(state, &own.plugin, &self.evidence.run_id)? {
            RunOrigin::Retry(first) if first != own.id => Some(first),
            _ => None,
        }
    }
}

/// The plugin's latest revision at a time; zero if that is no longer kept.
fn revision_at(state: &State, plugin: &str, at_ms: i64) -> u64 {
    let revisions = control::history(state, plugin).into_iter().flatten();
    let earlier = revisions.filter(|revision| revision.record.at_ms <= at_ms);
    earlier.map(|revision| revision.number).max().unwrap_or(0)
}

async fn existing(queue: RunQueue<'_>, id: &str) -> Result<Retried, Error> {
    Ok(Retried {
        request: queue.find(id).await?,
        notes: vec![format!(
            "{id} is already a retry of this run, so no other was queued"
        )],
    })
}

/// The plugin and the id of the run that `wanted` stands for. `request` is the one with that id.
async fn identify(
    state: &State,
    history: RunHistory<'_>,
    unsettled: &[UnsettledRun],
    request: Option<&RequestedRun>,
    wanted: &str,
) -> Result<(String, String), Error> {
    let refuse = |reason: &str| {
        let wanted = wanted.escape_debug();
        Err(Error::Precondition(format!(
            "cannot retry run {wanted}: {reason}"
        )))
    };
    let is_wanted =
        |run: &&UnsettledRun| run.run_id == wanted || run.request.as_deref() == Some(wanted);
    if let Some(run) = unsettled.iter().find(is_wanted) {
        return Ok((run.plugin.clone(), run.run_id.clone()));
    }
    let mut plugins = control::names(state).into_iter();
    if let Some(plugin) = plugins.find(|plugin| continuation(state, plugin, wanted).is_some()) {
        return Ok((plugin, wanted.to_owned()));
    }
    let search = match request {
        Some(RequestedRun {
            plugin,
            run_id: Some(run_id),
            ..
        }) => {
            return Ok((plugin.clone(), run_id.clone()));
        }
        Some(request) if !request.state.is_final() => return refuse(decide::STILL_OPEN),
        // An earlier release has the id only in the history.
        Some(RequestedRun {
            last_run: Some(last),
            ..
        }) => RunSearch::Named(last.run.clone()),
        Some(_) => return refuse("it has had no tick; `aedile runs repeat` requests it again"),
        None if is_id(wanted) => {
            return Err(Error::UnknownRun {
                id: wanted.to_owned(),
            });
        }
        None => RunSearch::of(wanted),
    };
    let Some(entry) = HistoryEntry::all(search.read(history, None, 1).await?).pop() else {
        return Err(Error::UnknownRun {
            id: wanted.to_owned(),
        });
    };
    match entry.detail.run_id {
        Some(run_id) => Ok((entry.record.plugin, run_id)),
        None => refuse("it has no id, because it is a canary's or older than Aedile 0.1.4"),
    }
}
