//! Tracks this client's in-flight rows and their waiters.
//!
//! The proposer registers a row before sending it, because the tailer may fetch it before
//! the append returns. A nonce makes each payload unique, which distinguishes it from
//! another writer's row at the same index.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use aedile_clock::{BootInstant, watch};
use tokio::sync::{Notify, oneshot};

use crate::LogError;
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
    fn unknown(self) {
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

#[derive(Debug)]
struct Row {
    payload: Arc<[u8]>,
    waiters: Vec<Waiter>,
    until: BootInstant,
    /// Whether the row is known to be committed.
    landed: bool,
    /// On the first row of an append: its row count and context, which save the tailer a
    /// poll.
    head: Option<(usize, AppendContext)>,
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
    rows: BTreeMap<u64, Row>,
    /// The tailer has stopped, so new waiters are dropped immediately.
    closed: bool,
}

/// This client's in-flight rows, by index.
#[derive(Debug, Default)]
pub(crate) struct Pending {
    rows: Mutex<Rows>,
    /// Notified when a row is registered.
    registered: Notify,
    /// The index up to which all waiters have been answered.
    answered: watch::Sender<u64>,
}

impl Pending {
    fn lock(&self) -> MutexGuard<'_, Rows> {
        self.rows.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Registers a row about to be sent to `index`. Its waiters time out at `until`.
    pub(crate) fn register(
        &self,
        index: u64,
        payload: Arc<[u8]>,
        waiters: Vec<Waiter>,
        until: BootInstant,
    ) {
        let row = Row {
            payload,
            waiters,
            until,
            landed: false,
            head: None,
        };
        let mut lock = self.lock();
        if !lock.closed {
            lock.rows.insert(index, row);
            drop(lock);
            self.registered.notify_one();
        }
    }

    /// Waits until a row has been registered since the last call.
    pub(crate) async fn registered(&self) {
        self.registered.notified().await;
    }

    /// The payload registered for `index`, if any.
    pub(crate) fn payload(&self, index: u64) -> Option<Arc<[u8]>> {
        let lock = self.lock();
        lock.rows.get(&index).map(|row| row.payload.clone())
    }

    /// Unregisters `count` rows and returns their waiters, or `None` for a row that the
    /// tailer has already answered.
    pub(crate) fn withdraw(&self, first: u64, count: usize) -> Vec<Option<Vec<Waiter>>> {
        let mut lock = self.lock();
        let rows = &mut lock.rows;
        (first..first + count as u64)
            .map(|index| rows.remove(&index).map(|row| row.waiters))
            .collect()
    }

    /// Marks `count` rows as committed and stores the append's context, if known.
    pub(crate) fn landed(&self, first: u64, count: usize, context: Option<AppendContext>) {
        let mut lock = self.lock();
        let rows = &mut lock.rows;
        for (_, row) in rows.range_mut(first..first + count as u64) {
            row.landed = true;
        }
        if let (Some(row), Some(context)) = (rows.get_mut(&first), context) {
            row.head = Some((count, context));
        }
    }

    /// Builds the result of a poll from this client's own append, if that directly follows
    /// `applied` and returned its context.
    pub(crate) fn take_appended(&self, applied: u64) -> Option<Fetch> {
        let mut lock = self.lock();
        let rows = &mut lock.rows;
        let (count, context) = rows.get_mut(&(applied + 1))?.head.take()?;
        let own = rows.range(applied + 1..=applied + count as u64);
        let own = own.map(|(index, row)| (*index, row.payload.to_vec()));
        let before = context.before.map(|payload| (applied, payload));
        Some(Fetch {
            server: None,
            snapshot: context.snapshot,
            rows: before.into_iter().chain(own).collect(),
        })
    }

    /// Collects the answers of an applied row if this client sent it.
    pub(crate) fn applied(
        &self,
        index: u64,
        payload: &[u8],
        answers: &mut dyn Iterator<Item = Answer>,
        delivery: &mut Delivery,
    ) {
        let mut lock = self.lock();
        let rows = &mut lock.rows;
        if rows.get(&index).is_none_or(|row| *row.payload != *payload) {
            return;
        }
        let Some(row) = rows.remove(&index) else {
            return;
        };
        for waiter in row.waiters {
            let mine: Vec<Answer> = answers.take(waiter.count).collect();
            delivery.0.push((waiter, mine));
        }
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
        let mut lock = self.lock();
        let rows = &mut lock.rows;
        let covered: Vec<u64> = rows
            .range(..=index)
            .filter(|(_, row)| row.landed)
            .map(|(&index, _)| index)
            .collect();
        for index in covered {
            if let Some(row) = rows.remove(&index) {
                row.waiters.into_iter().for_each(Waiter::unknown);
            }
        }
    }

    /// Answers [`Answer::Unknown`] for rows past their deadline, oldest first.
    pub(crate) fn expire(&self, now: BootInstant) {
        let mut lock = self.lock();
        while let Some(first) = lock.rows.first_entry()
            && first.get().until <= now
        {
            answer_unknown(first.remove().waiters);
        }
    }

    /// Drops all current and future waiters.
    pub(crate) fn abandon(&self) {
        let mut lock = self.lock();
        lock.closed = true;
        lock.rows.clear();
    }

    /// Accepts rows again after the log was reloaded up to `index`.
    pub(crate) fn reopen(&self, index: u64) {
        let mut lock = self.lock();
        lock.closed = false;
        lock.rows.clear();
        drop(lock);
        self.answered(index);
    }
}

/// Answers waiters whose row may or may not be committed.
pub(crate) fn answer_unknown(waiters: Vec<Waiter>) {
    waiters.into_iter().for_each(Waiter::unknown);
}
