//! Follows a plugin's run history, and runs a plugin on request.

use std::time::Duration;

use aedile_log::{Log, LogError, Reader, RunRecord};
use aedile_runtime::control;

use crate::{Author, Cluster, Editor, Error, check_name, rollout};

/// How often to look for new runs.
pub const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Runs per query.
const PAGE: u32 = 64;
/// Ids to read again, because concurrent inserts can become visible out of order.
const OVERLAP: i64 = 32;

/// A cursor over one plugin's runs, on all nodes.
#[derive(Debug)]
pub struct RunFeed {
    pub(crate) reader: Reader,
    pub(crate) plugin: String,
    /// Runs up to this id have been returned or skipped.
    seen: i64,
}

impl RunFeed {
    /// Opens a cursor before the plugin's oldest run.
    ///
    /// # Errors
    /// The name is invalid, or the database is unreachable.
    pub async fn open(cluster: &Cluster, plugin: &str) -> Result<Self, Error> {
        Ok(Self {
            plugin: check_name(plugin)?.to_owned(),
            reader: cluster.reader().await?,
            seen: 0,
        })
    }

    /// Returns the latest `limit` runs recorded since the previous call, oldest first.
    ///
    /// # Errors
    /// The database cannot be read. The cursor does not move, so a retry misses nothing.
    pub async fn poll(&mut self, limit: usize) -> Result<Vec<RunRecord>, Error> {
        let (mut runs, mut before, mut seen) = (Vec::new(), i64::MAX, self.seen);
        while before > self.seen && runs.len() < limit {
            let page = self.reader.runs_before(before, PAGE).await?;
            before = page.get(PAGE as usize - 1).map_or(0, |last| last.id);
            for run in page.into_iter().filter(|run| run.id > self.seen) {
                seen = seen.max(run.id - OVERLAP);
                if run.plugin == self.plugin {
                    seen = seen.max(run.id);
                    runs.push(run);
                }
            }
        }
        self.seen = seen;
        runs.truncate(limit);
        runs.reverse();
        Ok(runs)
    }

    /// Whether the plugin is built in, is reported by a node or has a revision.
    ///
    /// # Errors
    /// The database cannot be read.
    pub async fn plugin_exists(&self) -> Result<bool, Error> {
        let (name, nodes) = (&self.plugin, self.reader.nodes().await?);
        let mut statuses = nodes.iter().map(|node| &node.status);
        Ok(aedile_builtins::find(name).is_some()
            || statuses.any(|status| rollout::plugin(status, name).is_some())
            || control::latest(&self.reader.view().await?.state, name).is_some())
    }

    /// Closes the database connection.
    pub async fn close(self) {
        self.reader.close().await;
    }
}

/// A request for a tick, and its result so far.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Requested {
    /// The request's time, in Unix milliseconds.
    pub at: i64,
    /// The run that served the request, if it was recorded in time.
    pub run: Option<RunRecord>,
}

/// Asks the leader for a tick, and waits up to `timeout` for its result. A timeout does not
/// withdraw the request.
///
/// # Errors
/// The plugin is unknown or disabled, or the database fails.
pub async fn request(
    cluster: &Cluster,
    plugin: &str,
    author: &Author,
    timeout: Duration,
) -> Result<Requested, Error> {
    request_with_input(cluster, plugin, author, None, timeout).await
}

/// [`request`] with JSON text as the run's input.
///
/// # Errors
/// As [`Editor::request_run`].
pub async fn request_with_input(
    cluster: &Cluster,
    plugin: &str,
    author: &Author,
    input: Option<&str>,
    timeout: Duration,
) -> Result<Requested, Error> {
    let defaults = cluster.builtin_defaults(plugin)?;
    let log = cluster.open_log().await?;
    let result = async {
        let editor = Editor::new(&log, plugin, author, defaults)?;
        if timeout.is_zero() {
            let at = editor.request_run(&cluster.clock, input).await?;
            return Ok(Requested { at, run: None });
        }
        let mut feed = RunFeed::open(cluster, plugin).await?;
        let result = async {
            // Skip the runs that precede the request.
            feed.poll(1).await?;
            let at = editor.request_run(&cluster.clock, input).await?;
            let served = served(cluster, &log, &mut feed, &author.who, at);
            let run = cluster.clock.timeout(timeout, served).await;
            let run = run.ok().transpose()?;
            Ok::<_, Error>(Requested { at, run })
        }
        .await;
        feed.close().await;
        result
    }
    .await;
    log.close().await;
    result
}

/// Waits for the run that serves a request. A run that appears while the request is pending
/// may belong to an earlier request, or to a leader that lost its lease.
async fn served(
    cluster: &Cluster,
    log: &Log,
    feed: &mut RunFeed,
    who: &str,
    at: i64,
) -> Result<RunRecord, Error> {
    loop {
        let pending = control::run_requests(&log.view().state)
            .iter()
            .any(|request| request.plugin == feed.plugin && request.at_ms == at);
        if !pending {
            let requested = |run: &RunRecord| {
                let authors = run.detail["asked_by"].as_array();
                authors.is_some_and(|authors| authors.iter().any(|author| author == who))
            };
            if let Some(run) = feed.poll(usize::MAX).await?.into_iter().rfind(requested) {
                return Ok(run);
            }
        }
        cluster.clock.sleep(POLL_INTERVAL).await;
    }
}

/// Number of runs per query.
const SEARCH_PAGE: u32 = 500;

/// Visits the runs, newest first, until `visit` returns `true`.
///
/// # Errors
/// The database fails.
pub async fn each(
    reader: &Reader,
    mut visit: impl FnMut(RunRecord) -> bool,
) -> Result<(), LogError> {
    let mut before = i64::MAX;
    loop {
        let page = reader.runs_before(before, SEARCH_PAGE).await?;
        let last = page.len() < SEARCH_PAGE as usize;
        for run in page {
            before = run.id;
            if visit(run) {
                return Ok(());
            }
        }
        if last {
            return Ok(());
        }
    }
}
