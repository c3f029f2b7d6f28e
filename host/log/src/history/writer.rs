//! Writes the history from one task. Rows that arrive during an insert share the next one, so none
//! waits for a timer, and the history occupies a single connection.

use std::sync::Arc;
use std::time::Duration;

use aedile_clock::SharedClock;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::pruning::Pruning;
use super::{DELETE_BATCH, HistoryStore, index};
use crate::store::SqlBackend;
use crate::{Log, LogError, MetaUrl, RunRecord};

/// The most rows that wait to be written.
const QUEUE: usize = 16_384;
/// The most rows in one insert.
const INSERT_BATCH: usize = 128;
/// How often an insert is tried that a lock or a deadlock has kept from taking effect.
const ATTEMPTS: usize = 5;
/// How long a closing client continues unfinished work.
const CLOSING_TIME: Duration = Duration::from_secs(2);

/// What becomes of a queued row when its caller stops waiting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IfAbandoned {
    Write,
    /// The caller may submit it again.
    Withdraw,
}

struct Queued {
    record: RunRecord,
    if_abandoned: IfAbandoned,
    reply: oneshot::Sender<Result<(), LogError>>,
}

/// The handle of the task.
#[derive(Clone)]
pub(crate) struct HistoryWriter {
    url: Arc<str>,
    queue: mpsc::Sender<Queued>,
    /// Starts the work on the index, which short-lived commands skip.
    pub(super) wants_index: Arc<Notify>,
}

impl HistoryWriter {
    /// Starts the task, which ends soon after `cancel`.
    pub(crate) fn start(
        url: &MetaUrl,
        store: Arc<dyn SqlBackend>,
        clock: SharedClock,
        cancel: CancellationToken,
    ) -> (Self, JoinHandle<()>) {
        let (queue, queued) = mpsc::channel(QUEUE);
        let wants_index = Arc::new(Notify::new());
        let writer = Self {
            url: url.to_string().into(),
            queue,
            wants_index: wants_index.clone(),
        };
        let task = tokio::spawn(async move {
            let store = store.history();
            let indexing = async {
                if cancel
                    .run_until_cancelled(wants_index.notified())
                    .await
                    .is_some()
                {
                    index::ensure(store, &clock, &cancel).await;
                }
            };
            let work = async { tokio::join!(write_queued(store, queued, &cancel), indexing) };
            let deadline = async {
                cancel.cancelled().await;
                clock.sleep(CLOSING_TIME).await;
            };
            tokio::select! {
                biased;
                _ = work => {}
                () = deadline => {}
            }
        });
        (writer, task)
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.queue.is_closed()
    }

    /// Queues the rows, and waits until all are written or one has failed.
    pub(crate) async fn write(
        &self,
        records: Vec<RunRecord>,
        if_abandoned: IfAbandoned,
    ) -> Result<(), LogError> {
        self.wants_index.notify_one();
        let mut answers = Vec::with_capacity(records.len());
        for record in records {
            let (reply, answer) = oneshot::channel();
            match self.queue.try_send(Queued {
                record,
                if_abandoned,
                reply,
            }) {
                Ok(()) => answers.push(answer),
                Err(TrySendError::Closed(_)) => return Err(LogError::Closed),
                Err(TrySendError::Full(_)) => {
                    return Err(LogError::Unreachable {
                        url: self.url.to_string(),
                        reason: format!("{QUEUE} runs are waiting to be recorded"),
                    });
                }
            }
        }
        for answer in answers {
            answer.await.unwrap_or(Err(LogError::Closed))?;
        }
        Ok(())
    }
}

/// Adds rows to the history, in order and with as few statements as possible. Once the future has
/// been polled, dropping it does not withdraw them.
///
/// # Errors
/// The database fails. Some of the rows may have been added.
pub async fn record_runs(log: &Log, records: Vec<RunRecord>) -> Result<(), LogError> {
    log.records()
        .writer
        .write(records, IfAbandoned::Write)
        .await
}

/// Deletes rows of the history by their ids.
///
/// # Errors
/// The database fails.
pub async fn delete_runs(log: &Log, ids: &[i64]) -> Result<(), LogError> {
    let records = log.records();
    for batch in ids.chunks(DELETE_BATCH) {
        records.store.history().delete(batch).await?;
    }
    Ok(())
}

/// Adds a row and prunes its name, without a task.
pub(crate) async fn write_directly(
    store: &dyn HistoryStore,
    record: &RunRecord,
) -> Result<(), LogError> {
    store.insert(&[record]).await?;
    while prune(store, &record.plugin).await? {}
    Ok(())
}

async fn write_queued(
    store: &dyn HistoryStore,
    mut queue: mpsc::Receiver<Queued>,
    cancel: &CancellationToken,
) {
    let mut pruning = Pruning::default();
    loop {
        let mut batch = Vec::new();
        tokio::select! {
            biased;
            1.. = queue.recv_many(&mut batch, INSERT_BATCH) => {}
            () = std::future::ready(()), if !pruning.due.is_empty() => {}
            () = cancel.cancelled() => if queue.is_empty() { return },
        }
        let due_before = pruning.due.len();
        write_batch(store, batch, &mut pruning).await;
        // Pruning keeps pace with the inserts, but a long backlog does not hold them up.
        let turns = (pruning.due.len() - due_before).max(due_before.min(1));
        for name in pruning.due.drain(..turns).collect::<Vec<_>>() {
            match prune(store, &name).await {
                Ok(has_more) => pruning.due.extend(has_more.then_some(name)),
                Err(error) => {
                    tracing::warn!(plugin = name, %error, "failed to prune the run history");
                    break;
                }
            }
        }
    }
}

async fn write_batch(store: &dyn HistoryStore, mut batch: Vec<Queued>, pruning: &mut Pruning) {
    let together = insert(store, &mut batch).await;
    let is_shared = batch.len() > 1;
    for Queued { record, reply, .. } in batch {
        let result = match &together {
            Ok(()) => Ok(()),
            // A row that the database rejects must not take the others with it.
            Err(LogError::Database { .. } | LogError::TooLarge { .. }) if is_shared => {
                store.insert(&[&record]).await
            }
            Err(error) => Err(error.clone()),
        };
        if result.is_ok() {
            pruning.count(&record);
        }
        if let Err(Err(error)) = reply.send(result) {
            tracing::warn!(plugin = record.plugin, %error, "failed to record a run");
        }
    }
}

/// Removes the withdrawn rows from the batch, and inserts the others.
async fn insert(store: &dyn HistoryStore, batch: &mut Vec<Queued>) -> Result<(), LogError> {
    let mut retries = 1..ATTEMPTS;
    loop {
        batch.retain(|row| row.if_abandoned == IfAbandoned::Write || !row.reply.is_closed());
        if batch.is_empty() {
            return Ok(());
        }
        let records: Vec<_> = batch.iter().map(|row| &row.record).collect();
        match store.insert(&records).await {
            Err(LogError::Locked { .. } | LogError::Aborted { .. }) if retries.next().is_some() => {
            }
            result => return result,
        }
    }
}

/// Deletes a batch of surplus rows, and returns whether there may be more.
///
/// A read without locks finds them, and they are deleted by primary key. In InnoDB, a `DELETE` that
/// searches also locks rows of other names, and deadlocks with their writers.
async fn prune(store: &dyn HistoryStore, name: &str) -> Result<bool, LogError> {
    let surplus = store.surplus(name).await?;
    Ok(!surplus.is_empty() && store.delete(&surplus).await? == DELETE_BATCH as u64)
}
