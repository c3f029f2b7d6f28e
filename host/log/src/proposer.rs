//! Batches proposals into rows and appends them, one transaction at a time.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use aedile_clock::{BootInstant, Mutant, SharedClock, mutant, watch};
use aedile_state::{Action, Command, Dialect, Entry, State, codec};
use tokio::sync::{Notify, mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use crate::pending::{Pending, Waiter, answer_unknown};
use crate::sender::{Encoding, Identity};
use crate::store::{Append, AppendContext, AppendError, Store};
use crate::view::{LogHealth, View};
use crate::{Fence, LogError, LogErrorKind, LogOptions, metrics};

/// The prefix of keys that are never written. Each row deletes a random such key, a no-op
/// that makes its payload unique.
pub(crate) const NONCE: &str = "aedile/nonce/";

/// Only a single command makes a row larger than this.
const ROW_BYTES: usize = 1 << 20;

/// The size limit of a transaction. Hex encoding doubles the size, MariaDB accepts 16 MiB
/// by default, and an oversized row must not make other rows fail.
const BATCH_BYTES: usize = 4 << 20;

/// Shortest wait after a conflict or a failure.
const BACKOFF_MIN: Duration = Duration::from_millis(5);

/// Longest wait after a conflict or a failure.
const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// How long to wait for a committed row to be applied, in addition to the append timeout.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// Longest wait for the answers to the last rows before the next are packed.
const LINGER: Duration = Duration::from_millis(2);

/// Commands that must share a row, and their waiter.
#[derive(Debug)]
pub(crate) struct Proposal {
    pub(crate) commands: Vec<Command>,
    pub(crate) encoding: Encoding,
    pub(crate) waiter: Waiter,
    /// The deadline for sending the proposal.
    pub(crate) until: BootInstant,
    /// The term that must be current for the append to commit.
    pub(crate) fence: Option<Arc<Fence>>,
}

/// An encoded row that is not yet known to be committed.
struct Draft {
    payload: Arc<[u8]>,
    waiters: Vec<Waiter>,
}

/// Rows that go out in one transaction.
struct Batch {
    dialect: Dialect,
    drafts: VecDeque<Draft>,
    until: BootInstant,
    /// Shared by all rows, so that unfenced commands never fail because of a fence.
    fence: Option<Arc<Fence>>,
}

/// The task that appends.
pub(crate) struct Proposer {
    pub(crate) store: Arc<dyn Store>,
    pub(crate) options: LogOptions,
    pub(crate) clock: SharedClock,
    pub(crate) pending: Arc<Pending>,
    pub(crate) wake_tailer: Arc<Notify>,
    pub(crate) views: watch::Receiver<Arc<View>>,
    pub(crate) health: watch::Receiver<LogHealth>,
    pub(crate) cancel: CancellationToken,
    /// The last index that is known to be taken.
    pub(crate) last: u64,
    /// Counts reloads of the log. A reload invalidates `last` and `has_appended`.
    pub(crate) reloads: Arc<AtomicU64>,
    pub(crate) reloads_seen: u64,
    /// Whether a row of this client is in the log, which settles the row layout.
    pub(crate) has_appended: bool,
    /// The lowest epoch with which this client has not yet registered itself.
    pub(crate) own_epoch: i64,
}

/// The result of appending at one index.
enum SendOutcome {
    /// The rows were committed. The context is `None` if the reply was lost.
    Landed(Option<AppendContext>),
    /// Not committed: another writer took the index.
    Conflict,
    /// The outcome is unknown because a snapshot covers the index.
    Covered,
    /// Not committed: the fence's term has ended.
    FencedOut(String),
    /// The database refused them.
    Refused(LogError),
    /// The outcome is unknown because the client is stopping or the deadline passed.
    GaveUp,
}

impl Proposer {
    /// Appends proposals until cancelled, finishing the current batch first.
    pub(crate) async fn run(mut self, mut queue: mpsc::Receiver<Proposal>) {
        let mut carried_over: Option<Proposal> = None;
        loop {
            let first = match carried_over.take() {
                Some(proposal) => proposal,
                None => tokio::select! {
                    biased;
                    () = self.cancel.cancelled() => break,
                    next = queue.recv() => match next {
                        Some(proposal) => proposal,
                        None => break,
                    },
                },
            };
            if self.cancel.is_cancelled() {
                break;
            }
            if self.should_stop(first.until) {
                first
                    .waiter
                    .not_appended("timed out waiting for earlier appends");
                continue;
            }
            self.gather(&queue).await;
            let batch = self.pack(first, &mut queue, &mut carried_over);
            self.send(batch).await;
        }
        // Dropping the queue wakes the remaining waiters.
    }

    /// Waits briefly for the previous batch to be answered and for its callers to propose
    /// again. Otherwise the first caller would get a commit to itself while the rest wait.
    async fn gather(&self, queue: &mpsc::Receiver<Proposal>) {
        let answered = self.pending.until_answered(self.last);
        tokio::select! {
            biased;
            () = answered => {}
            () = self.cancel.cancelled() => return,
            // Bounded, so that a slow tailer does not delay appends.
            () = self.clock.sleep(LINGER) => {}
        }
        let (mut before, mut idle_rounds) = (queue.len(), 0);
        while idle_rounds < 2 && before < self.options.batch_max {
            tokio::task::yield_now().await;
            let now = queue.len();
            idle_rounds = if now == before { idle_rounds + 1 } else { 0 };
            before = now;
        }
    }

    /// Builds up to `rows_max` rows from the queue without waiting. A proposal with a
    /// different fence or encoding is left for the next transaction.
    fn pack(
        &mut self,
        first: Proposal,
        queue: &mut mpsc::Receiver<Proposal>,
        carried_over: &mut Option<Proposal>,
    ) -> Batch {
        let mut drafts = VecDeque::new();
        let mut until = first.until;
        let fence = first.fence.clone();
        let encoding = first.encoding;
        let mut next = Some(first);
        let mut all = 0;
        while let Some(proposal) = next.take() {
            let mut commands = proposal.commands;
            let mut waiters = vec![proposal.waiter];
            let mut bytes = size(&commands);
            until = until.max(proposal.until);
            loop {
                let Ok(more) = queue.try_recv() else { break };
                let grown = bytes + size(&more.commands);
                if commands.len() + more.commands.len() > self.options.batch_max
                    || grown > ROW_BYTES
                    || more.fence != fence
                    || more.encoding != encoding
                {
                    next = Some(more);
                    break;
                }
                bytes = grown;
                until = until.max(more.until);
                commands.extend(more.commands);
                waiters.push(more.waiter);
            }
            drafts.extend(self.draft(encoding, commands, waiters));
            all += bytes;
            let other = next.as_ref().is_some_and(|next| {
                next.fence != fence
                    || next.encoding != encoding
                    || all + size(&next.commands) > BATCH_BYTES
            });
            if other || drafts.len() >= self.options.rows_max.max(1) {
                *carried_over = next.take();
            }
        }
        Batch {
            dialect: encoding.dialect,
            drafts,
            until,
            fence,
        }
    }

    /// Encodes one row. If that fails, its waiters get the error.
    fn draft(
        &mut self,
        mut encoding: Encoding,
        mut commands: Vec<Command>,
        mut waiters: Vec<Waiter>,
    ) -> Option<Draft> {
        metrics::row(commands.len());
        commands.push(nonce(&self.clock));
        if let Identity::Own(sender) = &mut encoding.identity {
            // Earlier rows that the view lacks have each used an epoch.
            sender.epoch = sender.epoch.max(self.own_epoch);
            self.own_epoch = sender.epoch.saturating_add(1);
            // Nobody waits for the answer to the registration that opens the row.
            let (reply, _) = oneshot::channel();
            waiters.insert(0, Waiter { count: 1, reply });
        }
        match encoding.row(commands) {
            Ok(payload) => Some(Draft {
                payload: payload.into(),
                waiters,
            }),
            Err(error) => {
                for waiter in waiters {
                    waiter.not_appended(&error.to_string());
                }
                None
            }
        }
    }

    /// Appends a batch, retrying until it commits, fails or has an unknown outcome.
    async fn send(&mut self, batch: Batch) {
        let Batch {
            dialect,
            mut drafts,
            until: deadline,
            fence,
        } = batch;
        let fence = fence.as_deref();
        let mut backoff = BACKOFF_MIN;
        // How many indexes to skip after the last one known to be taken.
        let mut skipped = 0;
        while !drafts.is_empty() {
            if self.health.borrow().has_stopped() {
                return;
            }
            let reloads = self.reloads.load(Ordering::SeqCst);
            if reloads != self.reloads_seen {
                self.reloads_seen = reloads;
                self.last = 0;
                self.has_appended = false;
            }
            let view = self.views.borrow().clone();
            let (seen, detected) = (view.index, view.state.dialect());
            let unreadable = |draft: &Draft| codec::decode_row(detected, &draft.payload).is_err();
            if detected != dialect && drafts.iter().any(unreadable) {
                return give_up(
                    drafts,
                    &format!("PicoMQ has just started this log in dialect {detected}; try again"),
                );
            }
            // One row in the wrong layout halts every PicoMQ node. While the layout is a
            // guess, never append behind a row that has not been read.
            let guessing = !self.has_appended && is_layout_open(&view.state);
            drop(view);
            if guessing {
                self.last = seen;
            }
            self.last = self.last.max(seen);
            let first = self.last + 1 + skipped;
            let rows: Vec<Arc<[u8]>> = drafts.iter().map(|draft| draft.payload.clone()).collect();
            // The proposer has its own deadline. This one covers a row that the tailer
            // cannot fetch.
            let until = self.clock.boot() + self.options.propose_timeout + ANSWER_TIMEOUT;
            for (draft, index) in drafts.drain(..).zip(first..) {
                let Draft { payload, waiters } = draft;
                self.pending.register(index, payload, waiters, until);
            }
            match self.append_at(first, &rows, fence, deadline).await {
                SendOutcome::Landed(context) => {
                    self.has_appended = true;
                    self.pending.landed(first, rows.len(), context);
                    // The tailer never applies these rows if it installed a snapshot past
                    // them before the reply arrived.
                    self.pending.covered(self.views.borrow().index);
                    self.last = first + rows.len() as u64 - 1;
                    self.wake_tailer.notify_one();
                    return;
                }
                SendOutcome::Conflict => {
                    self.restore(first, rows, &mut drafts);
                    self.wake_tailer.notify_one();
                    if self.should_stop(deadline) {
                        return give_up(
                            drafts,
                            "timed out after repeated conflicts with other writers",
                        );
                    }
                    if guessing {
                        backoff = self.pause(backoff, deadline).await;
                        continue;
                    }
                    // Usually another writer appended just one row, so try the next index
                    // before querying the tip.
                    if skipped == 0 {
                        skipped = 1;
                        continue;
                    }
                    skipped = 0;
                    match self.store.tip().await {
                        // Accept a lower tip too: a promoted standby may lack the last
                        // rows.
                        Ok(tip) if tip.last().max(seen) != self.last => self.last = tip.last(),
                        // The preceding row is not visible yet.
                        _ => backoff = self.pause(backoff, deadline).await,
                    }
                }
                SendOutcome::Covered | SendOutcome::GaveUp => {
                    for waiters in self
                        .pending
                        .withdraw(first, rows.len())
                        .into_iter()
                        .flatten()
                    {
                        answer_unknown(waiters);
                    }
                    self.wake_tailer.notify_one();
                    return;
                }
                SendOutcome::FencedOut(reason) => {
                    tracing::warn!(%reason, "an append was fenced out");
                    let withdrawn = self.pending.withdraw(first, rows.len());
                    for waiter in withdrawn.into_iter().flatten().flatten() {
                        waiter.fenced_out(&reason);
                    }
                    return;
                }
                SendOutcome::Refused(error) => {
                    tracing::warn!(%error, "an append was refused");
                    self.restore(first, rows, &mut drafts);
                    // Retry only transient errors.
                    if self.should_stop(deadline) || error.kind() != LogErrorKind::Unavailable {
                        return give_up(drafts, &error.to_string());
                    }
                    backoff = self.pause(backoff, deadline).await;
                }
            }
        }
    }

    /// Requeues uncommitted rows, except any that the tailer has already applied.
    fn restore(&self, first: u64, rows: Vec<Arc<[u8]>>, drafts: &mut VecDeque<Draft>) {
        let withdrawn = self.pending.withdraw(first, rows.len());
        for (payload, waiters) in rows.into_iter().zip(withdrawn) {
            if let Some(waiters) = waiters {
                drafts.push_back(Draft { payload, waiters });
            }
        }
    }

    /// Appends at one index until the outcome is known. After a lost reply, the same
    /// payloads are resent to the same index until it is taken.
    async fn append_at(
        &self,
        first: u64,
        rows: &[Arc<[u8]>],
        fence: Option<&Fence>,
        deadline: BootInstant,
    ) -> SendOutcome {
        let mut backoff = BACKOFF_MIN;
        let mut lost = false;
        loop {
            // Never resend a row that the tailer has applied: it could commit again on a
            // promoted standby that lost it.
            let applied =
                self.views.borrow().index >= first && self.pending.payload(first).is_none();
            if lost && applied {
                return SendOutcome::Landed(None);
            }
            let began = self.clock.boot();
            let appended = self.store.append(first, rows, fence).await;
            metrics::append(self.clock.boot().since(began), &appended);
            match appended {
                Ok(Append::Landed(context)) => return SendOutcome::Landed(Some(context)),
                Ok(Append::FencedOut(description)) => {
                    let out = SendOutcome::FencedOut(
                        fence.map_or(description.clone(), |own| own.rejection(&description)),
                    );
                    if !lost {
                        return out;
                    }
                    // An earlier attempt may have committed while the term was current.
                    match self.compare(first, rows).await {
                        Some(SendOutcome::Conflict) => return out,
                        Some(sent) => return sent,
                        None => {}
                    }
                }
                Ok(Append::Conflict) if !lost => return SendOutcome::Conflict,
                Ok(Append::Conflict) => {
                    if let Some(sent) = self.compare(first, rows).await {
                        return sent;
                    }
                }
                Err(AppendError::Refused(error)) if !lost => return SendOutcome::Refused(error),
                Err(AppendError::Refused(error) | AppendError::Unknown(error)) => {
                    if mutant(Mutant::AppendsTwice) {
                        return SendOutcome::Conflict;
                    }
                    lost = true;
                    tracing::warn!(%error, index = first, "the reply to an append was lost");
                }
            }
            if self.should_stop(deadline) || self.health.borrow().has_stopped() {
                return SendOutcome::GaveUp;
            }
            backoff = self.pause(backoff, deadline).await;
        }
    }

    /// Reads the index after a lost reply to find out whose row it holds.
    async fn compare(&self, first: u64, rows: &[Arc<[u8]>]) -> Option<SendOutcome> {
        let fetch = self.store.fetch(first, 1).await.ok()?;
        let ours = rows.first()?;
        match fetch.rows.first() {
            // Appends are atomic, so checking the first row is enough.
            Some((index, payload)) if *index == first => Some(if payload[..] == ours[..] {
                SendOutcome::Landed(None)
            } else if fetch.snapshot.is_some_and(|snapshot| snapshot >= first) {
                // A different row below the snapshot may have been inserted after
                // truncation.
                SendOutcome::Covered
            } else {
                SendOutcome::Conflict
            }),
            _ if fetch.snapshot.is_some_and(|snapshot| snapshot >= first) => {
                Some(SendOutcome::Covered)
            }
            // The preceding row is missing. The tailer will report why.
            _ => Some(SendOutcome::Conflict),
        }
    }

    fn random(&self) -> u32 {
        let mut bytes = [0_u8; 4];
        self.clock.random(&mut bytes);
        u32::from_le_bytes(bytes)
    }

    fn should_stop(&self, deadline: BootInstant) -> bool {
        self.cancel.is_cancelled() || self.clock.boot() >= deadline
    }

    /// Sleeps for the jittered backoff, at most until the deadline. Returns the next
    /// backoff.
    async fn pause(&self, backoff: Duration, deadline: BootInstant) -> Duration {
        let jittered = backoff.mul_f64(0.5 + f64::from(self.random() % 512) / 1024.0);
        let jittered = jittered.min(deadline.since(self.clock.boot()));
        tokio::select! {
            biased;
            () = self.cancel.cancelled() => {}
            () = self.clock.sleep(jittered) => {}
        }
        (backoff * 2).min(BACKOFF_MAX)
    }
}

/// Whether dialects with and without senders both still fit the log.
fn is_layout_open(state: &State) -> bool {
    state
        .candidates()
        .iter()
        .any(|other| other.has_senders() != state.dialect().has_senders())
}

/// A command that changes nothing and makes its row unique.
pub(crate) fn nonce(clock: &SharedClock) -> Command {
    let mut bytes = [0_u8; 16];
    clock.random(&mut bytes);
    Command::DeleteKv {
        key: format!("{NONCE}{}", hex::encode(bytes)),
    }
}

/// Whether an entry is a [`nonce`], which marks its row as Aedile's.
pub(crate) fn is_nonce(entry: &Entry) -> bool {
    matches!(&entry.action, Action::Common(Command::DeleteKv { key }) if key.starts_with(NONCE))
}

/// How many of these commands go into a row of at most `most`; at least one.
pub(crate) fn first_row(commands: &[Command], most: usize) -> usize {
    let mut bytes = 0;
    let fitting = commands.iter().take(most).take_while(|command| {
        bytes += size(std::slice::from_ref(*command));
        bytes <= ROW_BYTES
    });
    fitting.count().max(1)
}

/// Fails the waiters of rows that were not appended.
fn give_up(drafts: VecDeque<Draft>, reason: &str) {
    for waiter in drafts.into_iter().flat_map(|draft| draft.waiters) {
        waiter.not_appended(reason);
    }
}

/// Estimates the encoded size from the fields that can be large.
fn size(commands: &[Command]) -> usize {
    commands
        .iter()
        .map(|command| match command {
            Command::PutKv { key, value } | Command::PutKvIfAbsent { key, value } => {
                key.len() + value.len() + 16
            }
            Command::CleanDestroyedObjects { objects } => objects.len() * 8 + 16,
            _ => 128,
        })
        .sum()
}
