//! The log client's public handle.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use aedile_clock::{SharedClock, UnixMillis, watch};
use aedile_state::Command;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{Mutex, Notify, mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::appender::{Appender, History};
use crate::applier::Applier;
use crate::history::writer::HistoryWriter;
use crate::journal::Journal;
use crate::losses::{ERA_ENDED, Era, Losses};
use crate::pending::{Pending, Waiter};
use crate::proposer::{Proposal, Proposer, first_row};
use crate::records::Records;
use crate::selfcheck::SelfCheck;
use crate::sender::{Encoding, write_obstacle};
use crate::snapshots::{SnapshotControl, Snapshots};
use crate::store::{self, Access, SqlBackend};
use crate::tailer::{CatchUps, Tailer, diverged};
use crate::view::{Answer, LogHealth, View};
use crate::{DialectOptions, Fence, LogError, LogOptions, MetaUrl, Verification, schema};

/// Most commands in one call of [`Log::propose`].
const PROPOSE_MAX: usize = 100_000;

/// How often another sender is chosen for commands whose sender has gone.
const SENDER_RETRIES: usize = 4;

/// A client of the metadata log. Clones share one client.
#[derive(Clone)]
pub struct Log {
    inner: Arc<Inner>,
    /// The only era in which this handle works, if it is pinned.
    pin: Option<Era>,
}

struct Inner {
    url: String,
    store: Arc<dyn SqlBackend>,
    options: LogOptions,
    clock: SharedClock,
    dialect: DialectOptions,
    verification: watch::Receiver<Option<Verification>>,
    queue: mpsc::Sender<Proposal>,
    history: HistoryWriter,
    wake_tailer: Arc<Notify>,
    catch_ups: Arc<CatchUps>,
    journal: Journal,
    losses: Arc<Losses>,
    snapshots: SnapshotControl,
    views: watch::Receiver<Arc<View>>,
    health: watch::Receiver<LogHealth>,
    cancel: CancellationToken,
    tasks: Mutex<Vec<JoinHandle<()>>>,
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.cancel.cancel();
    }
}

impl Log {
    /// Connects, creates missing tables and loads the log. A node with a recorded
    /// divergence starts as [`LogHealth::Diverged`].
    ///
    /// # Errors
    /// [`LogError::Unreachable`], [`LogError::ReadOnly`], [`LogError::ForeignTable`], or a
    /// row or snapshot that cannot be decoded. The database is left unchanged.
    pub async fn open(
        url: &MetaUrl,
        options: LogOptions,
        clock: SharedClock,
    ) -> Result<Self, LogError> {
        Self::open_with(url, options, DialectOptions::default(), clock).await
    }

    /// Like [`Log::open`], with options for the dialect.
    ///
    /// # Errors
    /// As [`Log::open`], and [`LogError::WrongDialect`].
    pub async fn open_with(
        url: &MetaUrl,
        options: LogOptions,
        dialect: DialectOptions,
        clock: SharedClock,
    ) -> Result<Self, LogError> {
        let store = store::connect(url, Access::Write, &options, &clock).await?;
        match Self::start(url, store.clone(), options, dialect, clock).await {
            Ok(log) => Ok(log),
            Err(error) => {
                store.close().await;
                Err(error)
            }
        }
    }

    /// Like [`crate::Reader::trace`], over this client's connections.
    ///
    /// # Errors
    /// [`LogError::Gap`] if the log is truncated concurrently, or a database error.
    pub async fn trace<T: PartialEq + Clone>(
        &self,
        select: impl Fn(&aedile_state::State) -> T,
    ) -> Result<crate::Trace<T>, LogError> {
        let inner = &self.inner;
        crate::reader::trace::follow(
            inner.store.as_ref(),
            inner.dialect.empty_state(),
            inner.options.fetch,
            &select,
        )
        .await
    }

    pub(crate) async fn start(
        url: &MetaUrl,
        store: Arc<dyn SqlBackend>,
        options: LogOptions,
        dialect: DialectOptions,
        clock: SharedClock,
    ) -> Result<Self, LogError> {
        crate::metrics::register();
        store.writable().await?;
        let mut applier = Applier::new(clock.workers(), dialect);
        // Load before creating tables, so that an unreadable log is left untouched.
        let tables = schema::inspect(store.as_ref(), url.backend()).await?;
        let log_exists = tables.iter().all(|table| table.present || !table.of_log);
        if log_exists {
            applier.load(store.as_ref(), &options).await?;
        }
        schema::ensure(store.as_ref(), url.backend(), &tables).await?;
        if !log_exists {
            applier.load(store.as_ref(), &options).await?;
        }
        let (observed, observations) = watch::channel(applier.observe(clock.boot()));
        let recorded = store.divergences().await?;
        let recorded = recorded
            .into_iter()
            .find(|recorded| recorded.node == options.node);

        let (view_sender, views) = watch::channel(Arc::new(applier.view.clone()));
        let (health_sender, health) =
            watch::channel(recorded.as_ref().map_or(LogHealth::Healthy, diverged));
        let (verified, verification) = watch::channel(applier.verification);
        let own = Arc::new(AtomicU64::new(0));
        let losses = Arc::new(Losses::default());
        let (queue, queued) = mpsc::channel(options.queue.max(1));
        let cancel = CancellationToken::new();
        let wake_tailer = Arc::new(Notify::new());
        let catch_ups = Arc::new(CatchUps::default());
        let pending = Arc::new(Pending::default());
        pending.answered(applier.view.index);
        let proposer = Proposer {
            appender: Appender {
                store: store.clone(),
                clock: clock.clone(),
                pending: pending.clone(),
                wake_tailer: wake_tailer.clone(),
                views: views.clone(),
                observations,
                health: health.clone(),
                cancel: cancel.clone(),
                losses: losses.clone(),
                history: History::default(),
            },
            options: options.clone(),
            clock: clock.clone(),
            cancel: cancel.clone(),
            own_epoch: 0,
        };
        let tailer = Tailer {
            snapshots: Snapshots::start(store.clone(), &options, clock.clone(), own.clone()),
            check: SelfCheck::start(store.clone(), clock.clone(), own),
            store: store.clone(),
            options: options.clone(),
            clock: clock.clone(),
            pending,
            wake_tailer: wake_tailer.clone(),
            dialect,
            verified,
            views: view_sender,
            observations: observed,
            health: health_sender,
            catch_ups: catch_ups.clone(),
            losses: losses.clone(),
            cancel: cancel.clone(),
        };
        let journal = applier.journal.clone();
        let (history, writing) =
            HistoryWriter::start(url, store.clone(), clock.clone(), cancel.clone());
        let snapshots = tailer.snapshots.control.clone();
        let tasks = vec![
            writing,
            tokio::spawn(proposer.run(queued)),
            tokio::spawn(tailer.run(applier, recorded)),
        ];
        Ok(Self {
            pin: None,
            inner: Arc::new(Inner {
                url: url.to_string(),
                store,
                options,
                clock,
                dialect,
                verification,
                queue,
                history,
                wake_tailer,
                catch_ups,
                journal,
                losses,
                snapshots,
                views,
                health,
                cancel,
                tasks: Mutex::new(tasks),
            }),
        })
    }

    pub(crate) fn store(&self) -> &dyn SqlBackend {
        self.inner.store.as_ref()
    }

    pub(crate) fn journal(&self) -> &Journal {
        &self.inner.journal
    }

    /// The client's clock.
    pub fn clock(&self) -> &SharedClock {
        &self.inner.clock
    }

    pub(crate) fn losses(&self) -> &Losses {
        &self.inner.losses
    }

    /// The era of this handle's calls.
    pub(crate) fn era(&self) -> Era {
        self.pin.unwrap_or_else(|| self.inner.losses.era())
    }

    pub(crate) fn pinned_to(&self, era: Era) -> Self {
        Self {
            inner: self.inner.clone(),
            pin: Some(era),
        }
    }

    /// The handle with which a node directs this client's snapshots.
    pub fn snapshots(&self) -> &SnapshotControl {
        &self.inner.snapshots
    }

    /// The newest view.
    pub fn view(&self) -> Arc<View> {
        self.inner.views.borrow().clone()
    }

    /// Subscribes to new views. One update may cover several rows.
    pub fn views(&self) -> watch::Receiver<Arc<View>> {
        self.inner.views.clone()
    }

    /// When a replayed state last matched a snapshot of this cluster, if ever.
    pub fn verification(&self) -> Option<Verification> {
        *self.inner.verification.borrow()
    }

    /// Why the dialect allows no append right now, if it does not.
    pub fn write_obstacle(&self) -> Option<String> {
        write_obstacle(&self.view().state, self.inner.dialect)
    }

    /// Subscribes to the client's health.
    pub fn health(&self) -> watch::Receiver<LogHealth> {
        self.inner.health.clone()
    }

    /// Appends commands and returns one answer per command, in order. Concurrent proposals
    /// are batched. A view that includes the commands is published before this returns.
    ///
    /// Other writers' rows may land between [`Log::view`] and the commands. The answers
    /// reflect the state at the commands' actual position.
    ///
    /// In dialects with senders, a command that names no node is sent on behalf of a live
    /// node, and resent on behalf of another if that node has gone.
    ///
    /// Dropping the future does not withdraw the commands.
    ///
    /// # Errors
    /// - [`LogError::NotAppended`]: no command was appended. If only some rows of a large
    ///   proposal fail, their commands are answered [`Answer::Unknown`] instead.
    /// - [`LogError::Stopped`], [`LogError::Diverged`] or [`LogError::Closed`]: the client
    ///   stopped first. The commands may have been appended.
    pub async fn propose(&self, commands: Vec<Command>) -> Result<Vec<Answer>, LogError> {
        self.propose_with(commands, None).await
    }

    /// Like [`Log::propose`], but commits only while the fence's term is current.
    /// Afterwards, commands are not appended and are answered [`Answer::FencedOut`]. They
    /// share a row only with commands under the same fence.
    ///
    /// # Errors
    /// As [`Log::propose`].
    pub async fn propose_fenced(
        &self,
        commands: Vec<Command>,
        fence: &Fence,
    ) -> Result<Vec<Answer>, LogError> {
        self.propose_with(commands, Some(Arc::new(fence.clone())))
            .await
    }

    async fn propose_with(
        &self,
        commands: Vec<Command>,
        fence: Option<Arc<Fence>>,
    ) -> Result<Vec<Answer>, LogError> {
        if commands.len() > PROPOSE_MAX {
            return Err(LogError::TooMany {
                count: commands.len(),
                limit: PROPOSE_MAX,
            });
        }
        if commands.is_empty() {
            return Ok(Vec::new());
        }
        let mut encoding = self.encoding()?;
        if !encoding.dialect.has_senders() {
            return self.submit(commands, encoding, fence).await;
        }
        let mut answers = self
            .submit(commands.clone(), encoding, fence.clone())
            .await?;
        for _ in 0..SENDER_RETRIES {
            let lost = |at: &usize| encoding.lost_sender(&commands[*at], &answers[*at]);
            let lost: Vec<usize> = (0..commands.len()).filter(lost).collect();
            if lost.is_empty() {
                break;
            }
            // Without another sender the rejections are the answer.
            let Ok(next) = self.encoding() else { break };
            encoding = next;
            let again = lost.iter().map(|&at| commands[at].clone()).collect();
            let retried = match self.submit(again, encoding, fence.clone()).await {
                Err(LogError::NotAppended { .. }) => break,
                other => other?,
            };
            for (at, answer) in lost.into_iter().zip(retried) {
                answers[at] = answer;
            }
        }
        Ok(answers)
    }

    fn encoding(&self) -> Result<Encoding, LogError> {
        Encoding::choose(&self.view().state, self.inner.dialect.sender_id)
    }

    /// Queues the commands in rows and collects their answers.
    async fn submit(
        &self,
        mut commands: Vec<Command>,
        encoding: Encoding,
        fence: Option<Arc<Fence>>,
    ) -> Result<Vec<Answer>, LogError> {
        let count = commands.len();
        let era = self.era();
        let batch = self.inner.options.batch_max.max(1);
        let until = self.inner.clock.boot() + self.inner.options.propose_timeout;
        let mut replies = Vec::with_capacity(count.div_ceil(batch));
        while !commands.is_empty() {
            let rest = commands.split_off(first_row(&commands, batch));
            let (reply, answer) = oneshot::channel();
            let waiter = Waiter {
                count: commands.len(),
                reply,
            };
            replies.push((commands.len(), answer));
            let proposal = Proposal {
                commands,
                encoding,
                era,
                waiter,
                until,
                fence: fence.clone(),
            };
            if self.queue(proposal).await.is_err() {
                return Err(self.ended());
            }
            commands = rest;
        }
        let mut answers = Vec::with_capacity(count);
        let mut appended = false;
        let mut failure = None;
        for (count, reply) in replies {
            // The sender is dropped if no answer will come.
            match reply.await {
                Ok(Ok(more)) => {
                    appended = true;
                    answers.extend(more);
                }
                Ok(Err(error)) => {
                    failure = Some(error);
                    answers.extend(std::iter::repeat_n(Answer::Unknown, count));
                }
                Err(_) if self.has_ended() => return Err(self.ended()),
                Err(_) => {
                    appended = true;
                    answers.extend(std::iter::repeat_n(Answer::Unknown, count));
                }
            }
        }
        match failure {
            Some(error) if !appended => Err(error),
            // The rows that were answered may be among the lost ones.
            _ if self.inner.losses.has_ended(era) => Err(self.era_ended()),
            _ => Ok(answers),
        }
    }

    async fn queue(&self, proposal: Proposal) -> Result<(), ()> {
        if self.has_ended() {
            return Err(());
        }
        let proposal = match self.inner.queue.try_send(proposal) {
            Ok(()) => return Ok(()),
            Err(TrySendError::Closed(_)) => return Err(()),
            Err(TrySendError::Full(proposal)) => proposal,
        };
        tokio::select! {
            biased;
            () = self.inner.cancel.cancelled() => Err(()),
            sent = self.inner.queue.send(proposal) => sent.map_err(|_| ()),
        }
    }

    fn has_ended(&self) -> bool {
        self.inner.cancel.is_cancelled() || self.inner.health.borrow().has_stopped()
    }

    fn era_ended(&self) -> LogError {
        LogError::Unreachable {
            url: self.inner.url.clone(),
            reason: ERA_ENDED.to_owned(),
        }
    }

    fn ended(&self) -> LogError {
        match &*self.inner.health.borrow() {
            health @ LogHealth::Diverged { .. } => LogError::Diverged(health.to_string()),
            health if health.is_final() => LogError::Stopped(health.to_string()),
            _ => LogError::Closed,
        }
    }

    /// Polls immediately and waits until the view has reached the end of the log.
    ///
    /// # Errors
    /// [`LogError::Unreachable`] or [`LogError::Timeout`] after `limit`;
    /// [`LogError::Stopped`] if the log is unreadable or was rolled back;
    /// [`LogError::Diverged`] if this node has diverged.
    pub async fn catch_up(&self, limit: Duration) -> Result<Arc<View>, LogError> {
        if self.has_ended() {
            return Err(self.ended());
        }
        let mut health = self.inner.health.clone();
        let number = self.inner.catch_ups.request();
        self.inner.wake_tailer.notify_one();
        let caught = async {
            tokio::select! {
                biased;
                () = self.inner.losses.until_ended(self.era()), if self.pin.is_some() => {
                    Err(self.era_ended())
                }
                () = self.inner.catch_ups.wait(number) => Ok(self.view()),
                _ = health.wait_for(LogHealth::has_stopped) => Err(self.ended()),
                () = self.inner.cancel.cancelled() => Err(LogError::Closed),
            }
        };
        match self.inner.clock.timeout(limit, caught).await {
            Ok(view) => view,
            Err(elapsed) => match &*self.inner.health.borrow() {
                LogHealth::Unreachable { error, .. } => Err(LogError::Unreachable {
                    url: self.inner.url.clone(),
                    reason: error.clone(),
                }),
                _ => Err(LogError::Timeout {
                    what: "catching up with the log",
                    limit: elapsed.0,
                }),
            },
        }
    }

    /// Reads the database clock.
    ///
    /// # Errors
    /// The database is unreachable or rejects the statement.
    pub async fn database_now(&self) -> Result<UnixMillis, LogError> {
        self.inner.store.now().await
    }

    /// Reads the index of the last row in the database, which may be ahead of the view.
    ///
    /// # Errors
    /// The database is unreachable or rejects the statement.
    pub async fn tip(&self) -> Result<u64, LogError> {
        Ok(self.inner.store.tip().await?.last())
    }

    /// The tables for nodes and runs.
    pub fn records(&self) -> Records {
        Records {
            store: self.inner.store.clone(),
            writer: self.inner.history.clone(),
        }
    }

    /// End the tasks, wait for them, and close every connection. Proposals that
    /// have no answer yet get [`LogError::Closed`].
    pub async fn close(self) {
        self.inner.cancel.cancel();
        let mut tasks = self.inner.tasks.lock().await;
        // Pop only after joining, so that a cancelled `close` can be resumed.
        while let Some(task) = tasks.last_mut() {
            if let Err(error) = task.await {
                tracing::error!(%error, "a log client task failed");
            }
            tasks.pop();
        }
        drop(tasks);
        self.inner.store.close().await;
    }
}

impl fmt::Debug for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Log")
            .field("index", &self.view().index)
            .field("health", &*self.inner.health.borrow())
            .finish_non_exhaustive()
    }
}
