//! Packs proposals into batches of rows and hands them to the appender, one at a time.

use std::sync::Arc;
use std::time::Duration;

use aedile_clock::{BootInstant, SharedClock};
use aedile_state::{Action, Command, Entry, Sender};
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use crate::appender::{Appender, Batch};
use crate::losses::Era;
use crate::pending::{Draft, Waiter};
use crate::sender::{Encoding, Identity, next_epoch};
use crate::{Fence, LogOptions, metrics};

/// The prefix of keys that are never written. Each row deletes a random such key, a no-op
/// that makes its payload unique.
pub(crate) const NONCE: &str = "aedile/nonce/";

/// Only a single command makes a row larger than this.
const ROW_BYTES: usize = 1 << 20;

/// The size limit of a transaction. Hex encoding doubles the size, MariaDB accepts 16 MiB
/// by default, and an oversized row must not make other rows fail.
const BATCH_BYTES: usize = 4 << 20;

/// Longest wait for the answers to the last rows before the next are packed.
const LINGER: Duration = Duration::from_millis(2);

/// Commands that must share a row, and their waiter.
#[derive(Debug)]
pub(crate) struct Proposal {
    pub(crate) commands: Vec<Command>,
    pub(crate) encoding: Encoding,
    pub(crate) era: Era,
    pub(crate) waiter: Waiter,
    /// The deadline for sending the proposal.
    pub(crate) until: BootInstant,
    /// The term that must be current for the append to commit.
    pub(crate) fence: Option<Arc<Fence>>,
}

/// The commands of one row, and their waiters.
type Row = (Vec<Command>, Vec<Waiter>);

/// The task that appends.
pub(crate) struct Proposer {
    pub(crate) appender: Appender,
    pub(crate) options: LogOptions,
    pub(crate) clock: SharedClock,
    pub(crate) cancel: CancellationToken,
    /// The lowest epoch with which this client has not yet registered itself.
    pub(crate) own_epoch: i64,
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
            if self.clock.boot() >= first.until {
                first
                    .waiter
                    .not_appended("timed out waiting for earlier appends");
                continue;
            }
            self.gather(&queue).await;
            let (encoding, era) = (first.encoding, first.era);
            let fence = first.fence.clone();
            let (rows, until) = self.pack(first, &mut queue, &mut carried_over);
            self.send(rows, encoding, era, until, fence).await;
        }
        // Dropping the queue wakes the remaining waiters.
    }

    /// Encodes and appends rows, again whenever another client has used their sender's epoch.
    async fn send(
        &mut self,
        mut rows: Vec<Row>,
        encoding: Encoding,
        era: Era,
        until: BootInstant,
        fence: Option<Arc<Fence>>,
    ) {
        loop {
            let registers = self.next_registration(encoding);
            let mut drafts = Vec::new();
            let mut kept = Vec::new();
            for (commands, waiters) in rows {
                let copy = registers.map(|_| commands.clone());
                if let Some(draft) = self.draft(encoding, commands, waiters) {
                    drafts.push(draft);
                    kept.extend(copy);
                }
            }
            let batch = Batch {
                dialect: encoding.dialect,
                drafts,
                era,
                until,
                fence: fence.clone(),
                registers,
            };
            let outdated = self.appender.send(batch).await.into_iter();
            // The first waiter is that of the registration.
            let waiters = outdated.map(|mut row| row.waiters.split_off(1));
            rows = kept.into_iter().zip(waiters).collect();
            if rows.is_empty() || self.cancel.is_cancelled() || self.clock.boot() >= until {
                break;
            }
        }
        for waiter in rows.into_iter().flat_map(|(_, waiters)| waiters) {
            waiter.not_appended("timed out behind other clients with the same sender id");
        }
    }

    /// The id and epoch that the next row registers, if it is in this client's name.
    fn next_registration(&mut self, encoding: Encoding) -> Option<Sender> {
        let Identity::Own(Sender { node, .. }) = encoding.identity else {
            return None;
        };
        // Earlier rows that the view lacks have each used an epoch.
        let epoch = next_epoch(&self.appender.views.borrow().state, node).max(self.own_epoch);
        self.own_epoch = epoch;
        Some(Sender { node, epoch })
    }

    /// Waits briefly for the previous batch to be answered and for its callers to propose
    /// again. Otherwise the first caller would get a commit to itself while the rest wait.
    async fn gather(&self, queue: &mpsc::Receiver<Proposal>) {
        let answered = self.appender.until_answered();
        tokio::select! {
            biased;
            () = answered => {}
            () = self.cancel.cancelled() => return,
            // Bounded, so that a slow tailer does not delay appends.
            () = self.clock.sleep(LINGER) => {}
        }
        let mut before = queue.len();
        let mut idle_rounds = 0;
        while idle_rounds < 2 && before < self.options.batch_max {
            tokio::task::yield_now().await;
            let now = queue.len();
            idle_rounds = if now == before { idle_rounds + 1 } else { 0 };
            before = now;
        }
    }

    /// Builds up to `rows_max` rows from the queue without waiting. A proposal with a
    /// different fence, encoding or era is left for the next transaction. Also returns the latest
    /// deadline.
    fn pack(
        &self,
        first: Proposal,
        queue: &mut mpsc::Receiver<Proposal>,
        carried_over: &mut Option<Proposal>,
    ) -> (Vec<Row>, BootInstant) {
        let mut rows = Vec::new();
        let mut until = first.until;
        let fence = first.fence.clone();
        let (encoding, era) = (first.encoding, first.era);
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
                    || more.era != era
                {
                    next = Some(more);
                    break;
                }
                bytes = grown;
                until = until.max(more.until);
                commands.extend(more.commands);
                waiters.push(more.waiter);
            }
            rows.push((commands, waiters));
            all += bytes;
            let other = next.as_ref().is_some_and(|next| {
                next.fence != fence
                    || next.encoding != encoding
                    || next.era != era
                    || all + size(&next.commands) > BATCH_BYTES
            });
            if other || rows.len() >= self.options.rows_max.max(1) {
                *carried_over = next.take();
            }
        }
        (rows, until)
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
            sender.epoch = self.own_epoch;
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
