//! Answers questions about runs: from memory where that has the whole answer, and otherwise from the
//! database. Clients share its answers, and a repeated search reads only the rows added since.

use std::cmp::Reverse;
use std::collections::{HashSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use aedile_clock::BootInstant;
use aedile_control::model::runs::{is_interim, name};
use aedile_log::{LogError, RunHistory, RunRecord};
use aedile_ops::runs::RunSearch;
use aedile_runtime::Observer;
use tokio::sync::Semaphore;

use crate::cluster_cache::{ClusterCache, MAX_RUNS};

/// How many answers are kept.
const ANSWERS: usize = 16;
/// How long an answer is served without a query.
const FRESH: Duration = Duration::from_secs(1);
/// How long an answer is extended. Until then it can list runs that have been pruned.
const LIFETIME: Duration = Duration::from_secs(3600);
/// The time limit for a search and the wait for its turn. It is below that of a request.
const TIMEOUT: Duration = Duration::from_secs(8);

/// The latest searches of the database.
#[derive(Debug)]
pub(crate) struct RunSearches {
    answers: Mutex<VecDeque<Answer>>,
    /// One search at a time leaves the other connections to the log.
    turn: Semaphore,
}

#[derive(Clone, Debug)]
struct Answer {
    search: RunSearch,
    limit: usize,
    runs: Vec<Arc<RunRecord>>,
    /// No row up to this id needs to be read again.
    settled: Option<i64>,
    reloads: u64,
    fresh_until: BootInstant,
    expires: BootInstant,
}

/// Matching runs, newest first.
#[derive(Debug)]
pub(crate) struct Found {
    pub(crate) runs: Vec<Arc<RunRecord>>,
    /// Why there may be more.
    pub(crate) error: Option<String>,
}

impl RunSearches {
    pub(crate) fn new() -> Self {
        Self {
            answers: Mutex::default(),
            turn: Semaphore::new(1),
        }
    }

    /// Finds the newest `limit` matches, including this node's runs that are not recorded yet.
    pub(crate) async fn find(
        &self,
        node: &Observer,
        cache: &ClusterCache,
        search: &RunSearch,
        limit: usize,
    ) -> Found {
        let mut runs = node.runs();
        let knows_every_run = cache.at.is_some() && runs.len().max(cache.runs.len()) < MAX_RUNS;
        runs.retain(|run| search.takes(run));
        let own = runs.len();
        runs.extend(cache.runs.iter().filter(|run| search.takes(run)).cloned());
        let has_enough = match search {
            RunSearch::Named(_) => !runs.is_empty(),
            // This node's own runs may date from a term long ago.
            _ => runs.len() - own >= limit,
        };
        let mut error = None;
        if !knows_every_run && !has_enough {
            match self.ask(node, cache, search, limit).await {
                Ok(stored) => runs.extend(stored),
                Err(reason) => {
                    let earlier = self.earlier(search, limit);
                    runs.extend(earlier.into_iter().flat_map(|answer| answer.runs));
                    error = Some(reason);
                }
            }
        }
        let mut seen = HashSet::new();
        runs.retain(|run| seen.insert(name(run)));
        runs.sort_by_key(|run| Reverse((run.started, run.ended)));
        runs.truncate(limit);
        Found { runs, error }
    }

    fn answers(&self) -> MutexGuard<'_, VecDeque<Answer>> {
        self.answers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn earlier(&self, search: &RunSearch, limit: usize) -> Option<Answer> {
        self.answers()
            .iter()
            .find(|answer| answer.is_for(search, limit))
            .cloned()
    }

    /// Searches the database, unless the last poll has found it unavailable.
    async fn ask(
        &self,
        node: &Observer,
        cache: &ClusterCache,
        search: &RunSearch,
        limit: usize,
    ) -> Result<Vec<Arc<RunRecord>>, String> {
        if let Some(error) = &cache.error {
            return Err(error.clone());
        }
        let answer = node
            .clock()
            .timeout(TIMEOUT, self.refresh(node, cache, search, limit))
            .await;
        answer
            .map_err(|elapsed| elapsed.to_string())?
            .map_err(|error| error.to_string())
    }

    async fn refresh(
        &self,
        node: &Observer,
        cache: &ClusterCache,
        search: &RunSearch,
        limit: usize,
    ) -> Result<Vec<Arc<RunRecord>>, LogError> {
        let _turn = self.turn.acquire().await;
        let now = node.clock().boot();
        let settled = cache.settled;
        let (mut known, after, expires) = match self.earlier(search, limit) {
            Some(answer) if now < answer.fresh_until => return Ok(answer.runs),
            Some(answer) if now < answer.expires && answer.reloads == cache.reloads => {
                // An interim row may have been replaced.
                let interim = answer.runs.iter().filter(|run| is_interim(run));
                let unchanged = interim.map(|run| Some(run.id - 1));
                let after = unchanged.fold(answer.settled.min(settled), Ord::min);
                (answer.runs, after, answer.expires)
            }
            _ => (Vec::new(), None, now + LIFETIME),
        };
        let records = node.log().records();
        let new = search
            .read(RunHistory::Records(&records), after, limit)
            .await?;
        known.retain(|run| Some(run.id) <= after);
        let runs: Vec<_> = new
            .into_iter()
            .map(Arc::new)
            .chain(known)
            .take(limit)
            .collect();
        let mut answers = self.answers();
        answers.retain(|answer| !answer.is_for(search, limit));
        answers.truncate(ANSWERS - 1);
        answers.push_front(Answer {
            search: search.clone(),
            limit,
            runs: runs.clone(),
            settled,
            reloads: cache.reloads,
            fresh_until: node.clock().boot() + FRESH,
            expires,
        });
        Ok(runs)
    }
}

impl Answer {
    fn is_for(&self, search: &RunSearch, limit: usize) -> bool {
        self.search == *search && self.limit == limit
    }
}
