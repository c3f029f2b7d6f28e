//! Tracks this client's in-flight rows and their waiters.
//!
//! The appender registers a batch before sending it, because the tailer may fetch its rows
//! before the append returns their index. A nonce makes each payload unique, so the tailer
//! recognizes them wherever they land.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use aedile_clock::{BootInstant, watch};
use tokio::sync::{Notify, oneshot};

use crate::LogError;
use crate::excerpt::Excerpt;
use crate::store::{AppendContext, Fetch};
use crate::view::Answer;

/// A caller waiting for consecutive commands of a row.
#[derive(Debug)]
pub(crate) struct Waiter {
    /// The number of commands.
    pub(crate) count: usize,
    /// Receives one answer per command.
    pub(crate) reply: oneshot::Sender<Result<Vec<Answer>, LogError>>,
}

impl Waiter {
    /// Reports that the commands may or may not have taken effect.
    pub(crate) fn unknown(self) {
        let answers = vec![Answer::Unknown; self.count];
        let _ = self.reply.send(Ok(answers));
    }

    /// Reports that nothing was appended because the term has ended.
    pub(crate) fn fenced_out(self, reason: &str) {
        let answers = vec![Answer::FencedOut(reason.to_owned()); self.count];
        let _ = self.reply.send(Ok(answers));
    }

    /// Reports that nothing was appended.
    pub(crate) fn not_appended(self, reason: &str) {
        let _ = self.reply.send(Err(LogError::NotAppended {
            reason: reason.to_owned(),
        }));
    }
}

/// An encoded row and its waiters.
#[derive(Debug)]
pub(crate) struct Draft {
    pub(crate) payload: Arc<[u8]>,
    pub(crate) waiters: Vec<Waiter>,
}

/// Identifies a registered batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct BatchId(u64);

/// The unanswered rows of one append, which are consecutive in the log.
#[derive(Debug)]
struct Batch {
    rows: VecDeque<Draft>,
    until: BootInstant,
    /// The index of the first of `rows`: certain if `landed`, otherwise expected.
    first: Option<u64>,
    /// Whether the rows are known to be committed.
    landed: bool,
    /// The append's context, which saves the tailer a poll.
    context: Option<AppendContext>,
}

impl Batch {
    /// Removes the first row, which is committed at `index`, and returns its waiters.
    fn advance(&mut self, index: u64) -> Vec<Waiter> {
        self.first = Some(index + 1);
        self.landed = true;
        self.context = None;
        self.rows
            .pop_front()
            .map_or_else(Vec::new, |row| row.waiters)
    }

    fn into_waiters(self) -> impl Iterator<Item = Waiter> {
        self.rows.into_iter().flat_map(|row| row.waiters)
    }
}

/// Answers that are delivered once the view that holds them is published.
#[derive(Debug, Default)]
pub(crate) struct Delivery(Vec<(Waiter, Vec<Answer>)>);

impl Delivery {
    /// Sends the answers.
    pub(crate) fn send(self) {
        for (waiter, answers) in self.0 {
            let _ = waiter.reply.send(Ok(answers));
        }
    }
}

#[derive(Debug, Default)]
struct Rows {
    batches: BTreeMap<BatchId, Batch>,
    last_id: BatchId,
    /// The tailer has stopped, so new waiters are dropped immediately.
    closed: bool,
}

impl Rows {
    fn unconfirmed(&mut self, id: BatchId) -> Option<&mut Batch> {
        self.batches.get_mut(&id).filter(|batch| !batch.landed)
    }
}

/// This client's in-flight rows.
#[derive(Debug, Default)]
pub(crate) struct Pending {
    rows: Mutex<Rows>,
    /// Notified when a batch gets an expected index.
    expected: Notify,
    /// The index up to which all waiters have been answered.
    answered: watch::Sender<u64>,
}

impl Pending {
    fn lock(&self) -> MutexGuard<'_, Rows> {
        self.rows.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Registers rows that are about to be sent. Their waiters time out at `until`.
    pub(crate) fn register(&self, rows: Vec<Draft>, until: BootInstant) -> BatchId {
        let mut lock = self.lock();
        lock.last_id.0 += 1;
        let id = lock.last_id;
        if !lock.closed && !rows.is_empty() {
            let batch = Batch {
                rows: rows.into(),
                until,
                first: None,
                landed: false,
                context: None,
            };
            lock.batches.insert(id, batch);
        }
        id
    }

    /// Sets the index at which the next attempt would commit, if that is known.
    pub(crate) fn expect_at(&self, id: BatchId, first: Option<u64>) {
        if let Some(batch) = self.lock().unconfirmed(id) {
            batch.first = first;
        }
        if first.is_some() {
            self.expected.notify_one();
        }
    }

    /// Waits until a batch has got an expected index since the last call.
    pub(crate) async fn expected(&self) {
        self.expected.notified().await;
    }

    /// The payload expected at `index`, if any.
    pub(crate) fn payload(&self, index: u64) -> Option<Arc<[u8]>> {
        self.lock().batches.values().find_map(|batch| {
            let offset = usize::try_from(index.checked_sub(batch.first?)?).ok()?;
            Some(batch.rows.get(offset)?.payload.clone())
        })
    }

    /// Whether a batch is still awaited and not known to be committed.
    pub(crate) fn is_unconfirmed(&self, id: BatchId) -> bool {
        self.lock().unconfirmed(id).is_some()
    }

    /// Unregisters a batch and returns its rows, unless the tailer has found it.
    pub(crate) fn withdraw(&self, id: BatchId) -> Vec<Draft> {
        let mut lock = self.lock();
        if lock.unconfirmed(id).is_none() {
            return Vec::new();
        }
        let batch = lock.batches.remove(&id);
        batch.map_or_else(Vec::new, |batch| batch.rows.into())
    }

    /// Marks a batch as committed at `first` and stores the append's context, if known.
    pub(crate) fn landed(&self, id: BatchId, first: u64, context: Option<AppendContext>) {
        if let Some(batch) = self.lock().unconfirmed(id) {
            batch.first = Some(first);
            batch.landed = true;
            batch.context = context;
        }
    }

    /// Builds the result of a poll from this client's own append, if that directly follows
    /// `applied` and returned its context.
    pub(crate) fn take_appended(&self, applied: u64) -> Option<Fetch> {
        let mut lock = self.lock();
        let mut batches = lock.batches.values_mut();
        let batch = batches.find(|batch| batch.first == Some(applied + 1))?;
        let context = batch.context.take()?;
        let own = (applied + 1..).zip(batch.rows.iter().map(|row| row.payload.to_vec()));
        let before = context.before.map(|payload| (applied, payload));
        Some(Fetch {
            server: None,
            now: None,
            snapshot: context.snapshot,
            excerpt: Excerpt::Suffix,
            rows: before.into_iter().chain(own).collect(),
        })
    }

    /// Whether a committed row is waiting to be applied.
    pub(crate) fn has_landed(&self) -> bool {
        self.lock().batches.values().any(|batch| batch.landed)
    }

    /// Collects the answers of an applied row if this client sent it.
    pub(crate) fn applied(
        &self,
        index: u64,
        payload: &[u8],
        answers: &mut dyn Iterator<Item = Answer>,
        delivery: &mut Delivery,
    ) {
        self.lock().batches.retain(|_, batch| {
            let Some(offset) = batch.rows.iter().position(|row| *row.payload == *payload) else {
                return true;
            };
            // An installed snapshot has skipped the batch's earlier rows.
            for waiter in batch.rows.drain(..offset).flat_map(|row| row.waiters) {
                waiter.unknown();
            }
            for waiter in batch.advance(index) {
                let mine = answers.take(waiter.count).collect();
                delivery.0.push((waiter, mine));
            }
            !batch.rows.is_empty()
        });
    }

    /// Records that all waiters up to `index` have been answered.
    pub(crate) fn answered(&self, index: u64) {
        self.answered.send_replace(index);
    }

    /// Waits until all waiters up to `index` have been answered.
    pub(crate) async fn until_answered(&self, index: u64) {
        let mut answered = self.answered.subscribe();
        // The sender lives as long as `self`.
        let _ = answered.wait_for(|answered| *answered >= index).await;
    }

    /// Answers [`Answer::Unknown`] for committed rows that an installed snapshot covers.
    /// They took effect, but their results are not available.
    pub(crate) fn covered(&self, index: u64) {
        self.lock().batches.retain(|_, batch| {
            while let Some(first) = batch.first.filter(|first| *first <= index)
                && batch.landed
                && !batch.rows.is_empty()
            {
                batch.advance(first).into_iter().for_each(Waiter::unknown);
            }
            !batch.rows.is_empty()
        });
    }

    /// Answers [`Answer::Unknown`] for rows past their deadline, oldest first.
    pub(crate) fn expire(&self, now: BootInstant) {
        let mut lock = self.lock();
        while let Some(first) = lock.batches.first_entry()
            && first.get().until <= now
        {
            first.remove().into_waiters().for_each(Waiter::unknown);
        }
    }

    /// Drops all current and future waiters.
    pub(crate) fn abandon(&self) {
        let mut lock = self.lock();
        lock.closed = true;
        lock.batches.clear();
    }

    /// Accepts rows again after the log was reloaded up to `index`.
    pub(crate) fn reopen(&self, index: u64) {
        let mut lock = self.lock();
        lock.closed = false;
        lock.batches.clear();
        drop(lock);
        self.answered(index);
    }
}
