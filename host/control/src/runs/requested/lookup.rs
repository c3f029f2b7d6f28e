//! Finds requested runs, wherever they are in their life.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use aedile_log::{Condition, HistoryQuery, Log, LogError, Reader, RowKind, RunHistory, RunRecord};
use aedile_state::State;

use super::history::Outcomes;
use super::queue::{self, OUTCOME, Pending};
use super::{RequestedRun, RunState, finish, job_of};
use crate::model::status::{LeaseStatus, lease_statuses};
use crate::status::job_status::Heartbeats;
use crate::status::waiting;

/// Rows to read beyond a page, because the outcomes of different plugins can reach the history out
/// of order.
const ORDER_MARGIN: usize = 100;

/// Selects requested runs.
#[derive(Clone, Copy, Debug, Default)]
pub struct RequestFilter<'a> {
    /// Only those of this plugin.
    pub plugin: Option<&'a str>,
    /// Only those in this state.
    pub state: Option<RunState>,
    /// The number of matches to skip.
    pub offset: usize,
    /// The maximum number to return.
    pub limit: usize,
}

/// Access to the leases and the history. They must be read after the state, from which outcomes
/// move to the history.
#[derive(Clone, Copy, Debug)]
pub enum Tables<'a> {
    /// Through a log client.
    Log(&'a Log),
    /// Without write access.
    Reader(&'a Reader),
}

impl Tables<'_> {
    /// The requested run with this id.
    ///
    /// # Errors
    /// The database fails.
    pub async fn find(self, state: &State, id: &str) -> Result<Option<RequestedRun>, LogError> {
        if let Some(request) = queue::find(state, id) {
            let leases = self.leases_for(std::slice::from_ref(&request)).await?;
            return Ok(Some(describe(&request, state, &leases)));
        }
        let Some(plugin) = job_of(id) else {
            return Ok(None);
        };
        let archived = self.archived(plugin, &[id]).await?;
        Ok(archived.merge(state, finish::outcome(state, id)).pop())
    }

    /// The matching requested runs: the unfinished ones in their order, then the latest others.
    ///
    /// # Errors
    /// The database fails.
    pub async fn list(
        self,
        state: &State,
        filter: RequestFilter<'_>,
    ) -> Result<Vec<RequestedRun>, LogError> {
        let plugin = filter.plugin;
        let is_wanted = |name: &str| plugin.is_none_or(|plugin| plugin == name);
        let mut pending = Vec::new();
        for name in queue::plugins(state) {
            if is_wanted(name) {
                pending.extend(queue::pending(state, name));
            }
        }
        let leases = self.leases_for(&pending).await?;
        let archived = self.archived_page(filter).await?;
        let decided = state
            .kv_scan(OUTCOME, None)
            .filter_map(|(key, _)| finish::outcome(state, &key[OUTCOME.len()..]))
            .filter(|run| is_wanted(&run.plugin));
        let unfinished = pending
            .iter()
            .map(|request| describe(request, state, &leases));
        let mut runs = archived.merge(state, unfinished.chain(decided));
        runs.retain(|run| filter.state.is_none_or(|wanted| run.state == wanted));
        runs.sort_by_key(|run| (run.ended.map(Reverse), run.at));
        runs.drain(..filter.offset.min(runs.len()));
        runs.truncate(filter.limit);
        self.explain(state, &mut runs).await?;
        Ok(runs)
    }

    /// Sets [`RequestedRun::waits_for`]. Makes no query unless one of the runs waits.
    ///
    /// # Errors
    /// The database fails.
    pub async fn explain(self, state: &State, runs: &mut [RequestedRun]) -> Result<(), LogError> {
        let waits = |run: &RequestedRun| {
            matches!(
                run.state,
                RunState::Waiting | RunState::Retrying | RunState::Running
            )
        };
        if !runs.iter().any(waits) {
            return Ok(());
        }
        let (now, nodes) = match self {
            Self::Log(log) => (log.database_now().await?, log.records().nodes().await?),
            Self::Reader(reader) => (reader.database_now().await?, reader.nodes().await?),
        };
        let leases = self.leases().await?;
        let plugins = Heartbeats::stored(&nodes, &leases, now.0).reports();
        let mut first_in_queue = BTreeMap::new();
        for run in runs.iter_mut().filter(|run| waits(run)) {
            let first = first_in_queue
                .entry(run.plugin.clone())
                .or_insert_with(|| queue::active(state, &run.plugin).next());
            let ahead = first.as_ref().map(|first| first.id.as_str());
            let plugin = plugins
                .iter()
                .find(|plugin| plugin.status.name == run.plugin);
            run.waits_for = waiting::of_request(run, ahead, plugin, &leases);
        }
        Ok(())
    }

    /// The history's outcomes for these requests of a plugin.
    pub(super) async fn archived(self, plugin: &str, ids: &[&str]) -> Result<Outcomes, LogError> {
        let has_id = [Condition::DigestIn(ids)];
        let query = RowKind::Requests(Some(plugin)).matching(&has_id);
        self.read(query, usize::MAX).await.map(Outcomes::of)
    }

    /// The outcomes that a page needs: those in the wanted state, and then the newest of any state,
    /// which overrule what the replicated state still says about them.
    async fn archived_page(self, filter: RequestFilter<'_>) -> Result<Outcomes, LogError> {
        let kind = RowKind::Requests(filter.plugin);
        let limit = (filter.offset.saturating_add(filter.limit)).saturating_add(ORDER_MARGIN);
        let mut rows = Vec::new();
        if let Some(state) = filter.state.filter(|state| state.is_final()) {
            let has_state = [Condition::SummaryEndsWith(state.as_str())];
            rows = self.read(kind.matching(&has_state), limit).await?;
        }
        rows.extend(self.read(kind.all(), limit).await?);
        Ok(Outcomes::of(rows))
    }

    async fn read(self, query: HistoryQuery<'_>, limit: usize) -> Result<Vec<RunRecord>, LogError> {
        match self {
            Self::Log(log) => {
                RunHistory::Records(&log.records())
                    .newest(query, limit)
                    .await
            }
            Self::Reader(reader) => RunHistory::Reader(reader).newest(query, limit).await,
        }
    }

    /// The leases, if any of these requests is claimed.
    pub async fn leases_for(self, requests: &[Pending]) -> Result<Vec<LeaseStatus>, LogError> {
        if requests
            .iter()
            .all(|request| request.progress.claim.is_none())
        {
            return Ok(Vec::new());
        }
        self.leases().await
    }

    async fn leases(self) -> Result<Vec<LeaseStatus>, LogError> {
        match self {
            Self::Log(log) => lease_statuses(log).await,
            Self::Reader(reader) => {
                let now = reader.database_now().await?.0;
                let rows = reader.lease_rows().await?.into_iter();
                Ok(rows.map(|row| LeaseStatus::new(row, now)).collect())
            }
        }
    }
}

fn describe(request: &Pending, state: &State, leases: &[LeaseStatus]) -> RequestedRun {
    let reason = request.cancellation(state);
    let state = if reason.is_some() {
        RunState::Cancelling
    } else if request.is_running(leases) {
        RunState::Running
    } else if request.progress.retry_at.is_some() {
        RunState::Retrying
    } else {
        RunState::Waiting
    };
    request.record(state, reason)
}
