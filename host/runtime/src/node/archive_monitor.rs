//! Finds out how current the archive is whenever this node has not just brought it up to date.
//!
//! It takes the word of a node that has. Without one, it reads the archive itself.

use std::convert::Infallible;
use std::time::Duration;

use aedile_backup::archive::ArchiveError;
use aedile_backup::archive::chain::Chain;
use aedile_backup::archive::coverage::Coverage;
use aedile_backup::archive::head::Head;
use aedile_backup::catalog::{Catalog as _, Tailed};
use aedile_clock::BootInstant;
use aedile_control::model::status::is_gone;
use aedile_control::model::{elapsed, lock};
use aedile_control::{ArchiveHealth, Heartbeat};
use aedile_log::{Log, LogError, NodeRecord, is_void, pinned};
use aedile_state::Mode;

use super::archive_health::{self, Writer};
use super::context::NodeContext;
use super::status::StatusBuilder;

/// Gives a starting cluster the time for its first backup.
const FIRST_POLL: Duration = Duration::from_secs(15);
const POLL: Duration = Duration::from_secs(60);
const DECISION_POLL: Duration = Duration::from_secs(1);
/// How long a writer's success is relied on.
pub(super) const RECENT: Duration = Duration::from_secs(120);
/// How often an unchanged archive is replayed, because it can become unreadable.
const REPLAY_INTERVAL: Duration = Duration::from_secs(3600);
const TIMEOUT: Duration = Duration::from_secs(600);

#[derive(Debug)]
struct Replayed {
    head: Head,
    /// Void once the database has lost rows since.
    log: Log,
    at: BootInstant,
    /// The database's last row then.
    index: u64,
    coverage: Option<Coverage>,
}

#[derive(Debug)]
struct Monitor<'a> {
    context: &'a NodeContext,
    replayed: Option<Replayed>,
    /// The last report, which was a writer's or this monitor's.
    last: ArchiveHealth,
}

/// Keeps the node's observation of the archive current for as long as it is polled.
pub(crate) async fn follow(context: &NodeContext) -> Infallible {
    let clock = &context.deps.clock;
    let mut monitor = Monitor {
        context,
        replayed: None,
        last: ArchiveHealth::default(),
    };
    clock.sleep(FIRST_POLL).await;
    monitor.last.absent_since = context.backups_absent_since.get().copied().flatten();
    loop {
        // Without the database, the last observation stands and grows older.
        if let Ok(Ok(observed)) = clock.timeout(TIMEOUT, Box::pin(monitor.observe())).await {
            *lock(&context.observed_archive) = observed;
        }
        let _ = clock.timeout(POLL, monitor.refusal_lifted()).await;
    }
}

/// Since when there has been no usable backup, according to the latest report in these heartbeats.
pub(super) fn absent_since(nodes: &[NodeRecord]) -> Option<i64> {
    let reports = (nodes.iter()).filter_map(|node| Some((node.seen, Heartbeat::of(node).archive?)));
    let (_, latest) = reports.max_by_key(|(seen, _)| *seen)?;
    latest.absent_since
}

impl Monitor<'_> {
    /// Completes once an operator has decided about the divergence that was last reported.
    async fn refusal_lifted(&self) {
        let Some(replayed) = self.replayed.as_ref().filter(|_| self.last.diverged) else {
            return std::future::pending().await;
        };
        let deps = &self.context.deps;
        loop {
            deps.clock.sleep(DECISION_POLL).await;
            if replayed.head.refusal(&deps.log.view().state).is_none() {
                return;
            }
        }
    }

    /// `None` if there is nothing to observe.
    async fn observe(&mut self) -> Result<Option<ArchiveHealth>, LogError> {
        let context = self.context;
        let log = &context.deps.log;
        let is_off = Writer::of(context, &StatusBuilder::new(context).build()) == Writer::Off;
        if is_off
            || !context.admission.owns_archive(log)
            || !Mode::of(&log.view().state).is_claimed()
        {
            self.replayed = None;
            return Ok(None);
        }
        if let Some(written) = archive_health::recently_written(context) {
            (self.replayed, self.last) = (None, written);
            // This is what the node reports if its term ends before the next poll.
            self.last.observed = true;
            return Ok(Some(self.last.clone()));
        }
        let now = log.database_now().await?.0;
        let peers = log.records().nodes().await?;
        let running = peers.iter().filter(|peer| !is_gone(peer, now));
        let mut reports = running.filter_map(|peer| Heartbeat::of(peer).archive);
        let is_recent = |report: &ArchiveHealth| {
            let is_written = !report.observed && report.problem.is_none();
            is_written && (report.current_at).is_some_and(|at| elapsed(at, now) < RECENT)
        };
        self.last = match reports.find(is_recent) {
            Some(written) => {
                self.replayed = None;
                written
            }
            None => match self.inspect(now).await {
                Ok(found) => found,
                Err(ArchiveError::Log(error)) => return Err(error),
                Err(error) => ArchiveHealth {
                    problem: Some(format!("the backups cannot be read: {error}")),
                    ..self.last.clone()
                },
            },
        };
        self.last.observed = true;
        let absent_since = self.last.absent_since.unwrap_or(now);
        self.last.absent_since = self.last.current_at.is_none().then_some(absent_since);
        Ok(Some(self.last.clone()))
    }

    async fn inspect(&mut self, now: i64) -> Result<ArchiveHealth, ArchiveError> {
        let deps = &self.context.deps;
        let log = pinned(&deps.log);
        let catalog = Tailed(log.clone(), deps.options.catch_up);
        let view = catalog.current().await?;
        let mut known = self.replayed.take().filter(|known| {
            // A database that was only outdated forks with its next row.
            let may_have_forked = known.head.is_outdated(&view.state) && known.index != view.index;
            deps.clock.boot().since(known.at) < REPLAY_INTERVAL
                && !may_have_forked
                && !is_void(&known.log)
        });
        if let Some(replayed) = &mut known
            && !replayed.head.is_unchanged(&deps.store).await?
        {
            known = None;
        }
        let replayed = match known {
            Some(replayed) => replayed,
            None => {
                let head = Head::diagnose(&deps.store, &catalog).await?;
                Replayed {
                    coverage: Coverage::of(&head, self.last.current_at),
                    head,
                    log: log.clone(),
                    at: deps.clock.boot(),
                    index: view.index,
                }
            }
        };
        let Replayed { head, coverage, .. } = self.replayed.insert(replayed);
        head.save_note(&deps.log).await;
        if let Some(command) = head.fork_record(&view.state) {
            // The next poll tries again.
            let _ = log.propose(vec![command]).await;
        }
        if let Some(coverage) = coverage {
            *coverage = coverage.advance(&catalog, &view, now).await?;
        }
        let refusal = head.refusal(&view.state);
        Ok(ArchiveHealth {
            current_at: coverage.map(|coverage| coverage.time),
            bytes: head.chains.iter().map(Chain::bytes).sum(),
            diverged: refusal.is_some(),
            problem: refusal,
            ..self.last.clone()
        })
    }
}
