//! The task that reads the log, applies its rows in order and publishes views.

mod lost_rows;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use aedile_clock::{SharedClock, watch};
use aedile_state::Mode;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::appender::Observation;
use crate::applier::{Applier, PollResult};
use crate::forecast::Forecast;
use crate::losses::Losses;
use crate::pending::Pending;
use crate::records::DivergenceRecord;
use crate::selfcheck::{Mismatch, SelfCheck};
use crate::snapshot_reads::SnapshotReads;
use crate::snapshots::{SnapshotRole, Snapshots};
use crate::store::SqlBackend;
use crate::view::{LogHealth, View};
use crate::{DialectOptions, LogError, LogOptions, Verification, metrics, verification};

/// The longest interval between checks for a cleared divergence.
const DIVERGENCE_POLL: Duration = Duration::from_secs(1);

/// The task that polls and applies the log.
pub(crate) struct Tailer {
    pub(crate) store: Arc<dyn SqlBackend>,
    pub(crate) options: LogOptions,
    pub(crate) dialect: DialectOptions,
    pub(crate) verified: watch::Sender<Option<Verification>>,
    pub(crate) clock: SharedClock,
    pub(crate) pending: Arc<Pending>,
    pub(crate) wake_tailer: Arc<Notify>,
    pub(crate) views: watch::Sender<Arc<View>>,
    pub(crate) observations: watch::Sender<Observation>,
    pub(crate) health: watch::Sender<LogHealth>,
    pub(crate) snapshots: Snapshots,
    pub(crate) check: SelfCheck,
    pub(crate) catch_ups: Arc<CatchUps>,
    pub(crate) losses: Arc<Losses>,
    pub(crate) cancel: CancellationToken,
}

/// Numbered requests to catch up. Only a poll that starts after a request can complete it.
#[derive(Debug, Default)]
pub(crate) struct CatchUps {
    requested: AtomicU64,
    done: watch::Sender<u64>,
}

impl CatchUps {
    /// Makes a request and returns its number.
    pub(crate) fn request(&self) -> u64 {
        self.requested.fetch_add(1, Ordering::SeqCst) + 1
    }

    /// Waits until a poll for this request has reached the end of the log.
    pub(crate) async fn wait(&self, number: u64) {
        let mut done = self.done.subscribe();
        // The sender lives as long as `self`.
        let _ = done.wait_for(|done| *done >= number).await;
    }

    fn requested(&self) -> u64 {
        self.requested.load(Ordering::SeqCst)
    }

    /// The number of the last completed request.
    fn last(&self) -> u64 {
        *self.done.borrow()
    }

    fn done(&self, number: u64) {
        self.done.send_replace(number);
    }
}

/// Marks the client as poisoned if the tailer exits unexpectedly.
struct ExitGuard {
    health: watch::Sender<LogHealth>,
    views: watch::Sender<Arc<View>>,
    pending: Arc<Pending>,
    armed: bool,
}

impl ExitGuard {
    fn disarm(mut self) {
        self.armed = false;
    }
}

impl Drop for ExitGuard {
    fn drop(&mut self) {
        if !self.armed {
            return;
        }
        let index = self.views.borrow().index + 1;
        self.health.send_replace(LogHealth::Poisoned {
            index,
            reason: "the log tailer exited unexpectedly; see this node's log output".to_owned(),
        });
        self.pending.abandon();
    }
}

impl Tailer {
    /// Applies rows until cancellation or a fatal error. `recorded` is a divergence recorded
    /// before startup.
    pub(crate) async fn run(mut self, mut applier: Applier, recorded: Option<DivergenceRecord>) {
        applier.snapshot_reads = Some(SnapshotReads::new(self.clock.clone(), &self.options));
        let mut wait = self.options.poll_min;
        let exit_guard = ExitGuard {
            health: self.health.clone(),
            views: self.views.clone(),
            pending: self.pending.clone(),
            armed: true,
        };
        let mut forecast = Forecast::new(applier.view.index, applier.snapshot());
        let mut running = true;
        if let Some(recorded) = recorded {
            tracing::error!(health = %diverged(&recorded), "not following the log because of a recorded divergence");
            running = self
                .wait_until_cleared(&mut applier, recorded, Divergence::Recorded)
                .await;
        }
        // A poll is never cancelled between statements; each has a timeout.
        while running && !self.cancel.is_cancelled() {
            self.pending.expire(self.clock.boot());
            let outcome = self.poll(&mut applier).await;
            // Without PicoMQ, the leader's own calls predict no other rows, and no snapshot
            // removes rows before they can be read.
            let expects_picomq = Mode::of(&applier.view.state).has_streams();
            let is_eager =
                expects_picomq || self.snapshots.role(&applier.view) != SnapshotRole::Writer;
            match outcome {
                PollOutcome::More if is_eager => {
                    wait = self.options.poll_min;
                    continue;
                }
                PollOutcome::More => continue,
                PollOutcome::Appended if is_eager => wait = self.options.poll_min,
                PollOutcome::Advanced => wait = self.options.poll_min,
                PollOutcome::Appended | PollOutcome::Idle | PollOutcome::Unreachable => {}
                PollOutcome::Final => break,
                PollOutcome::Lost(health) => {
                    running = Box::pin(self.outlive_loss(&mut applier, health)).await;
                    forecast = Forecast::new(applier.view.index, applier.snapshot());
                    continue;
                }
                PollOutcome::Diverged(recorded) => {
                    running = self
                        .wait_until_cleared(&mut applier, recorded, Divergence::New)
                        .await;
                    continue;
                }
            }
            let timed = !applier.view.state.dialect().is_prerelease();
            let limit = forecast.observe(
                applier.view.index,
                applier.snapshot(),
                timed,
                self.clock.boot(),
            );
            let is_forecast = expects_picomq && *self.health.borrow() == LogHealth::Healthy;
            if is_forecast && limit.is_zero() {
                tokio::task::yield_now().await;
                continue;
            }
            let pause = if is_forecast { wait.min(limit) } else { wait };
            let mut due = std::pin::pin!(self.clock.sleep(pause));
            loop {
                tokio::select! {
                    biased;
                    () = self.cancel.cancelled() => {}
                    // Leave the change for the next poll to consume.
                    Ok(()) = self.check.found.changed() => self.check.found.mark_changed(),
                    () = self.wake_tailer.notified() => if is_eager {
                        wait = self.options.poll_min;
                    },
                    // Checked first so that a stream of appends cannot starve it.
                    () = &mut due => wait = (wait * 2).min(self.options.poll_max),
                    () = self.pending.expected() => {
                        applier.prepare(&self.pending);
                        continue;
                    }
                }
                break;
            }
        }
        exit_guard.disarm();
        self.pending.abandon();
        self.check.close().await;
        self.snapshots.close().await;
    }

    /// Records a divergence, waits until it is cleared, and reloads the log. Returns
    /// `false` if the client must stop.
    async fn wait_until_cleared(
        &mut self,
        applier: &mut Applier,
        record: DivergenceRecord,
        mut divergence: Divergence,
    ) -> bool {
        self.health.send_replace(diverged(&record));
        self.pending.abandon();
        while !self.cancel.is_cancelled() {
            let is_current = if divergence == Divergence::Recorded {
                let all = self.store.divergences().await;
                all.map(|all| all.iter().any(|recorded| recorded.node == record.node))
            } else {
                verification::save(self.store.as_ref(), None).await;
                self.verified.send_replace(None);
                self.store.record_divergence(&record).await.map(|()| true)
            };
            match is_current {
                Ok(true) => divergence = Divergence::Recorded,
                Ok(false) => match self.reload(applier).await {
                    Ok(()) => return true,
                    Err(error) => match self.failed(applier, error) {
                        PollOutcome::Final => return false,
                        // The database is unreachable, so stay diverged until the reload
                        // succeeds.
                        _ => drop(self.health.send_replace(diverged(&record))),
                    },
                },
                Err(error @ LogError::Replaced { .. }) => {
                    self.failed(applier, error);
                    return false;
                }
                Err(error) => tracing::debug!(%error, "failed to access the divergence record"),
            }
            tokio::select! {
                biased;
                () = self.cancel.cancelled() => {}
                () = self.clock.sleep(self.options.poll_max.min(DIVERGENCE_POLL)) => {}
            }
        }
        false
    }

    /// Discards the applied state and loads the log again.
    async fn reload(&mut self, applier: &mut Applier) -> Result<(), LogError> {
        let mut fresh = Applier::new(self.clock.workers(), self.dialect);
        fresh.journal = applier.journal.clone();
        fresh.journal.clear();
        fresh.load(self.store.as_ref(), &self.options).await?;
        self.adopt(applier, fresh);
        tracing::info!(
            index = applier.view.index,
            "the divergence was cleared; reloaded the log"
        );
        Ok(())
    }

    /// Continues with a log that was loaded again.
    fn adopt(&mut self, applier: &mut Applier, mut fresh: Applier) {
        fresh.snapshot_reads = applier.snapshot_reads.take();
        *applier = fresh;
        self.pending.reopen(applier.view.index);
        self.check.found.mark_unchanged();
        self.check.verified.mark_unchanged();
        self.losses.count_reload();
        self.snapshots.view_replaced();
        self.publish(applier);
        self.losses.ensure_era();
        self.health.send_replace(LogHealth::Healthy);
    }

    /// Handles a new failure from the snapshot comparison, if there is one.
    fn found(&mut self) -> Option<PollOutcome> {
        if !self.check.found.has_changed().unwrap_or(false) {
            return None;
        }
        let found = self.check.found.borrow_and_update().clone()?;
        Some(match found {
            Mismatch::Differs(index, section) => {
                let what = "differs from this node's own state at that row";
                self.diverge(index, section, what)
            }
            Mismatch::Unreadable(index, reason) => self.poisoned(index, reason),
        })
    }

    fn diverge(&self, index: u64, section: &str, what: &str) -> PollOutcome {
        let node = &self.options.node;
        let record = DivergenceRecord {
            node: node.clone(),
            index,
            section: section.to_owned(),
            reason: format!(
                "the snapshot at index {index} {what}, starting in section \"{section}\"; \
                 maintenance on this node is suspended; fix the cause, then run: aedile log \
                 clear-divergence --node {node}"
            ),
            // The database fills in its own time.
            found: self.clock.unix(),
        };
        tracing::error!(health = %diverged(&record), "stopped following the log");
        PollOutcome::Diverged(record)
    }

    async fn poll(&mut self, applier: &mut Applier) -> PollOutcome {
        if let Some(poll) = self.found() {
            return poll;
        }
        if self.check.verified.has_changed().unwrap_or(false) {
            let found = *self.check.verified.borrow_and_update();
            if let Some(found) = found {
                applier.verify(found);
                self.publish(applier);
            }
        }
        applier.loss_test = self.losses.test(&applier.view.state);
        let requested = self.catch_ups.requested();
        let store = self.store.as_ref();
        // This client's own rows need no fetch. The next append or poll finds any others.
        let (own, step) = match applier.apply_appended(store, &self.pending).await {
            Some(step) => (true, step),
            None => {
                let step = applier.step(store, &self.options, &self.pending);
                (false, step.await)
            }
        };
        match step {
            Ok(PollResult::Rows(rows)) => {
                self.mark_reachable();
                if rows.count > 0 {
                    self.publish(applier);
                    rows.delivery.send();
                    self.pending.answered(applier.view.index);
                } else {
                    self.observe(applier);
                    // An independent client writes nothing while the log is idle.
                    if self.snapshots.role(&applier.view) != SnapshotRole::Independent {
                        self.offer(applier);
                    }
                }
                if let Some(view) = applier.take_due() {
                    self.check.offer(view);
                }
                if let Some(error) = rows.corrupt {
                    return self.failed(applier, error);
                }
                if rows.all {
                    self.catch_ups.done(requested);
                }
                match (rows.count, rows.all) {
                    _ if own && requested != self.catch_ups.last() => PollOutcome::More,
                    // One wake-up may stand for several appends.
                    _ if own && self.pending.has_landed() => PollOutcome::More,
                    _ if own => PollOutcome::Appended,
                    (0, _) => PollOutcome::Idle,
                    (_, true) => PollOutcome::Advanced,
                    (_, false) => PollOutcome::More,
                }
            }
            Ok(PollResult::Installed) => {
                self.snapshots.view_replaced();
                self.mark_reachable();
                self.publish(applier);
                self.pending.covered(applier.view.index);
                self.pending.answered(applier.view.index);
                tracing::info!(index = applier.view.index, "a snapshot was installed");
                metrics::snapshot("installed");
                PollOutcome::More
            }
            Ok(PollResult::Final(health)) if applier.loss_test.is_some() => {
                PollOutcome::Lost(health)
            }
            Ok(PollResult::Final(health)) => self.halt(health),
            Ok(PollResult::Contradicts(index, section)) => {
                let what = "is inconsistent with the rows that this node applied";
                self.diverge(index, section, what)
            }
            Err(error) => self.failed(applier, error),
        }
    }

    fn failed(&self, applier: &Applier, error: LogError) -> PollOutcome {
        let poison = match &error {
            LogError::Row { index, .. }
            | LogError::Snapshot { index, .. }
            | LogError::WrongDialect { index, .. } => Some(*index),
            LogError::Gap { expected, .. } => Some(*expected),
            LogError::Index { .. } => Some(applier.view.index + 1),
            LogError::Replaced { .. } => {
                return self.halt(LogHealth::went_back(&applier.view, error.to_string()));
            }
            _ => None,
        };
        if let Some(index) = poison {
            return self.poisoned(index, error.to_string());
        }
        let now = self.clock.boot();
        self.health.send_if_modified(|health| {
            let since = match health {
                LogHealth::Unreachable { since, .. } => *since,
                _ => {
                    tracing::warn!(%error, "the metadata database is unreachable");
                    now
                }
            };
            let error = match error {
                // The health message already says that the database is unreachable.
                LogError::Unreachable { reason, .. } => reason.clone(),
                other => other.to_string(),
            };
            *health = LogHealth::Unreachable { since, error };
            true
        });
        PollOutcome::Unreachable
    }

    fn poisoned(&self, index: u64, reason: String) -> PollOutcome {
        self.halt(LogHealth::Poisoned { index, reason })
    }

    fn halt(&self, health: LogHealth) -> PollOutcome {
        tracing::error!(%health, "stopped following the log");
        self.health.send_replace(health);
        PollOutcome::Final
    }

    fn mark_reachable(&self) {
        self.health.send_if_modified(|health| {
            let was = matches!(health, LogHealth::Unreachable { .. });
            if was {
                tracing::info!("the metadata database is reachable again");
                *health = LogHealth::Healthy;
            }
            was
        });
    }

    fn observe(&self, applier: &mut Applier) {
        self.observations
            .send_replace(applier.observe(self.clock.boot()));
    }

    fn publish(&self, applier: &mut Applier) {
        self.verified.send_replace(applier.verification);
        self.views.send_replace(Arc::new(applier.view.clone()));
        self.observe(applier);
        self.offer(applier);
    }

    fn offer(&self, applier: &mut Applier) {
        let view = self.views.borrow().clone();
        self.snapshots.offer(view, applier);
    }
}

/// The outcome of one poll.
#[derive(Debug, PartialEq, Eq)]
enum PollOutcome {
    /// Rows were applied, and more may be available.
    More,
    /// Rows were applied up to the end of the log.
    Advanced,
    /// This client's own rows were applied without a fetch.
    Appended,
    Idle,
    Unreachable,
    Final,
    /// Applied rows are gone. The client stops with this health unless it can reload.
    Lost(LogHealth),
    /// A snapshot contradicts this node.
    Diverged(DivergenceRecord),
}

/// Whether the database already has a divergence's record.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Divergence {
    New,
    Recorded,
}

/// The health status for a recorded divergence.
pub(crate) fn diverged(record: &DivergenceRecord) -> LogHealth {
    LogHealth::Diverged {
        index: record.index,
        section: record.section.clone(),
        reason: record.reason.clone(),
    }
}
