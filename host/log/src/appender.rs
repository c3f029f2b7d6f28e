//! Appends one batch of rows at most once, retrying until its outcome is known.
//!
//! # The append path
//!
//! 1. The proposer packs waiting commands into rows and adds a random nonce to each.
//! 2. The appender sends them as one request that includes its commit. On a quiet log it names the
//!    next index, and the reply gives the applier all it needs: one round trip.
//! 3. After a conflict or a lost reply, and while other writers stay busy, the database chooses the
//!    index, because a distant client's guess is outdated before it arrives. It retries lost races
//!    within the request and checks the append conditions.
//! 4. The applier fetches the rows up to that index, recognises its own by content and delivers the
//!    results: a second round trip.
//!
//! A row that registers Aedile's own sender id never follows an unread row, because another client
//! with the same id may have used its epoch. If one has, the row is encoded again.
//!
//! An uncommitted row blocks all later appends, so its transaction can search the log itself for
//! the nonce.
//!
//! On PostgreSQL and MariaDB, step 3 puts an empty row before a row of more than 1900 bytes. A
//! large row takes too long to insert to win a race for an index.
//!
//! # Append conditions
//!
//! When the database chooses the index, the transaction takes that index first, and then commits
//! only if these conditions hold:
//!
//! - The row's nonce is in no row written since its first attempt. This prevents a duplicate,
//!   whether the original or its resend arrives first.
//! - No snapshot covers any of those rows. This prevents a duplicate of a truncated row, and a row
//!   at or below the snapshot.
//! - The client's last applied row is unchanged, or the same server has a snapshot at its index,
//!   and the snapshot's index has not decreased. This prevents a write to a restored log.
//! - At most 4096 rows follow that row, without a gap. This prevents a write behind a gap, or far
//!   beyond what the client has read.
//! - The proposal's 30 s timeout has not passed on the database clock, so a delayed request cannot
//!   overtake later commands.
//! - A fence, if any, names the current term. This stops a former leader.
//!
//! The result is `unknown` if a snapshot replaces the row before the client has read it, or passes
//! a request that got no reply. Such a row is not sent again.
//!
//! # Concurrent rows
//!
//! Other writers' rows can land between the view that a command was checked against and the
//! command:
//!
//! - PicoMQ's first row settles the row layout, so the append fails or waits. Until the layout is
//!   known, a row never follows an unread one.
//! - A row in an unknown format stops appends once the node has read it. One that was already sent
//!   can land after it.
//! - If the sender restarts or is fenced, the command is rejected, and resent under another sender.
//! - If a stream changes owner or epoch, the command is applied to the new state, under PicoMQ's
//!   rules.
//! - A hold does not stop a trim or delete that has passed its check.
//! - A new mark on an id that is being cleaned is removed by that clean. No data is deleted; the
//!   remaining bytes become an orphan.

use std::sync::Arc;
use std::time::Duration;

use aedile_clock::{BootInstant, Mutant, SharedClock, UnixMillis, mutant, watch};
use aedile_state::{Dialect, Sender, State, codec};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::losses::{ERA_ENDED, Era, Losses};
use crate::pending::{BatchId, Draft, Pending, Waiter};
use crate::sender::next_epoch;
use crate::store::{Anchor, Append, AppendContext, AppendError, Bounds, Position, SqlBackend};
use crate::view::{LogHealth, View};
use crate::{Fence, LogErrorKind, metrics};

/// Shortest wait after a failure.
const BACKOFF_MIN: Duration = Duration::from_millis(5);

/// Longest wait after a failure.
const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// How long to wait for a committed row to be applied, beyond the batch's deadline.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// The most unread rows that an append may follow. The database reads them while it blocks
/// other writers.
const UNREAD_MAX: u64 = 4096;

/// Rows that go out in one transaction.
pub(crate) struct Batch {
    pub(crate) dialect: Dialect,
    pub(crate) drafts: Vec<Draft>,
    pub(crate) era: Era,
    /// The deadline for committing.
    pub(crate) until: BootInstant,
    /// Shared by all rows, so that unfenced commands never fail because of a fence.
    pub(crate) fence: Option<Arc<Fence>>,
    /// The id and epoch that the first row registers, if the rows are in this client's name.
    pub(crate) registers: Option<Sender>,
}

/// What the tailer knew after its last successful poll.
#[derive(Clone, Debug)]
pub(crate) struct Observation {
    pub(crate) anchor: Anchor,
    /// A reading of the database clock, and a local time after it was taken.
    pub(crate) time: Option<(UnixMillis, BootInstant)>,
}

impl Observation {
    /// Converts a deadline to the database clock, rounding down.
    fn database_time(&self, deadline: BootInstant) -> UnixMillis {
        let millis = |span: Duration| i64::try_from(span.as_millis()).unwrap_or(i64::MAX);
        UnixMillis(self.time.map_or(i64::MAX, |(then, read)| {
            then.0
                .saturating_add(millis(deadline.since(read)))
                .saturating_sub(millis(read.since(deadline)))
        }))
    }
}

/// What a client has learned from its own appends since the log was last loaded.
#[derive(Debug, Default)]
pub(crate) struct History {
    /// The reload count for which the other fields are valid.
    reloads: u64,
    /// The index of this client's last row, which may be ahead of the view; 0 if unknown.
    last: u64,
    /// Whether other writers are likely to take the next index first.
    contended: bool,
}

/// Sends batches, one at a time.
pub(crate) struct Appender {
    pub(crate) store: Arc<dyn SqlBackend>,
    pub(crate) clock: SharedClock,
    pub(crate) pending: Arc<Pending>,
    pub(crate) wake_tailer: Arc<Notify>,
    pub(crate) views: watch::Receiver<Arc<View>>,
    pub(crate) observations: watch::Receiver<Observation>,
    pub(crate) health: watch::Receiver<LogHealth>,
    pub(crate) cancel: CancellationToken,
    pub(crate) losses: Arc<Losses>,
    pub(crate) history: History,
}

/// A batch that is being sent.
struct InFlight {
    id: BatchId,
    dialect: Dialect,
    rows: Vec<Arc<[u8]>>,
    deadline: BootInstant,
    fence: Option<Arc<Fence>>,
    registers: Option<Sender>,
    /// Set by the first lost reply: the index above which that attempt may have committed,
    /// or may still commit. All further attempts use it as [`Bounds::after`].
    lost_after: Option<u64>,
}

/// Why a batch is no longer sent.
enum Failure {
    /// No attempt has committed or will, because the fence's term has ended.
    FencedOut(String),
    /// Retrying is pointless. An attempt whose reply was lost may have committed.
    GaveUp(String),
    /// No attempt has committed or will, and another client has used the rows' epoch.
    EpochTaken,
}

impl Appender {
    /// Appends a batch. The tailer answers its waiters, unless it fails. Returns the rows if
    /// they must be encoded again with a later epoch.
    pub(crate) async fn send(&mut self, batch: Batch) -> Vec<Draft> {
        // Set before the era is read, so that a reload waits for every batch that passes.
        self.losses.is_sending.send_replace(true);
        let outdated = if self.losses.has_ended(batch.era) {
            let waiters = batch.drafts.into_iter().flat_map(|row| row.waiters);
            waiters.for_each(|waiter| waiter.not_appended(ERA_ENDED));
            Vec::new()
        } else {
            self.send_in_era(batch).await
        };
        self.losses.is_sending.send_replace(false);
        outdated
    }

    async fn send_in_era(&mut self, batch: Batch) -> Vec<Draft> {
        let mut flight = InFlight {
            rows: batch.drafts.iter().map(|row| row.payload.clone()).collect(),
            id: self
                .pending
                .register(batch.drafts, batch.until + ANSWER_TIMEOUT),
            dialect: batch.dialect,
            deadline: batch.until,
            fence: batch.fence,
            registers: batch.registers,
            lost_after: None,
        };
        let mut outdated = Vec::new();
        if let Err(failure) = self.commit(&mut flight).await {
            let rows = self.pending.withdraw(flight.id);
            let waiters = |rows: Vec<Draft>| rows.into_iter().flat_map(|row| row.waiters);
            match failure {
                Failure::EpochTaken => outdated = rows,
                Failure::FencedOut(reason) => {
                    waiters(rows).for_each(|waiter| waiter.fenced_out(&reason))
                }
                Failure::GaveUp(_) if flight.lost_after.is_some() => {
                    waiters(rows).for_each(Waiter::unknown);
                }
                Failure::GaveUp(reason) => {
                    waiters(rows).for_each(|waiter| waiter.not_appended(&reason))
                }
            }
        }
        self.wake_tailer.notify_one();
        outdated
    }

    /// Waits until the waiters of this client's last row have been answered.
    pub(crate) async fn until_answered(&self) {
        self.pending.until_answered(self.history.last).await;
    }

    /// Retries until the batch is committed or the tailer has stopped and dropped it.
    async fn commit(&mut self, flight: &mut InFlight) -> Result<(), Failure> {
        let mut backoff = Duration::ZERO;
        // Never resend a row that the tailer has applied: it could commit again on a promoted
        // standby that lost it.
        while !self.health.borrow().has_stopped()
            && (self.pending.is_unconfirmed(flight.id) || mutant(Mutant::AppendsTwice))
        {
            let (after, position) = self.position(flight)?;
            let began = self.clock.boot();
            let fence = flight.fence.as_deref();
            let appended = self.store.append(&position, &flight.rows, fence).await;
            metrics::append(self.clock.boot().since(began), &appended);
            let lost = flight.lost_after.is_some();
            let reason = match appended {
                Ok(Append::Landed(first, context)) => {
                    // One unread row is a chance collision rather than a busy log.
                    self.history.contended = first > after + 2;
                    self.landed(flight, first, context);
                    break;
                }
                Ok(Append::FencedOut(lease)) => {
                    let reason = fence.map_or(lease.clone(), |own| own.rejection(&lease));
                    tracing::warn!(%reason, "an append was fenced out");
                    return Err(Failure::FencedOut(reason));
                }
                Ok(Append::Conflict) => {
                    self.history.contended = true;
                    self.wake_tailer.notify_one();
                    // No pause: another writer has made progress, and waiting improves nothing.
                    "timed out after repeated conflicts with other writers".to_owned()
                }
                Ok(Append::Covered) if lost => {
                    // Let the caller find the batch's effect, if any, in the view.
                    self.observe(flight.deadline, after + 1).await;
                    return Err(Failure::GaveUp("a snapshot may cover it".to_owned()));
                }
                // The database has searched the log for the attempt whose reply was lost.
                Ok(Append::Stale) if matches!(position, Position::End(Bounds { limit: 0, .. })) => {
                    return Err(Failure::EpochTaken);
                }
                Ok(Append::Covered | Append::Stale) => {
                    // A promoted standby may lack this client's last row.
                    self.history.last = 0;
                    self.pause(&mut backoff, flight.deadline).await;
                    self.observe(flight.deadline, 0).await;
                    "timed out catching up with other writers".to_owned()
                }
                Err(AppendError::Refused(error)) => {
                    tracing::warn!(%error, "an append was refused");
                    if !lost && error.kind() != LogErrorKind::Unavailable {
                        return Err(Failure::GaveUp(error.to_string()));
                    }
                    self.pause(&mut backoff, flight.deadline).await;
                    error.to_string()
                }
                Err(AppendError::Unknown(error)) => {
                    tracing::warn!(%error, after, "the reply to an append was lost");
                    if mutant(Mutant::AppendsTwice) {
                        self.observations.mark_unchanged();
                        self.observe(flight.deadline, 0).await;
                    } else {
                        flight.lost_after = Some(after);
                    }
                    self.pause(&mut backoff, flight.deadline).await;
                    error.to_string()
                }
            };
            if self.cancel.is_cancelled() || self.clock.boot() >= flight.deadline {
                return Err(Failure::GaveUp(reason));
            }
        }
        Ok(())
    }

    /// Chooses the position of the next attempt. Also returns the index that it is above.
    fn position(&mut self, flight: &InFlight) -> Result<(u64, Position), Failure> {
        let reloads = self.losses.reloads();
        if reloads != self.history.reloads {
            self.history = History {
                reloads,
                ..History::default()
            };
        }
        let view = self.views.borrow().clone();
        let detected = view.state.dialect();
        let unreadable = |row: &Arc<[u8]>| codec::decode_row(detected, row).is_err();
        if detected != flight.dialect && flight.rows.iter().any(unreadable) {
            return Err(Failure::GaveUp(format!(
                "PicoMQ has just started this log in dialect {detected}; try again"
            )));
        }
        let is_taken = |own: Sender| own.epoch < next_epoch(&view.state, own.node);
        let epoch_taken = flight.registers.is_some_and(is_taken);
        if epoch_taken && flight.lost_after.is_none() {
            return Err(Failure::EpochTaken);
        }
        let known = self.history.last.max(view.index);
        if !self.history.contended && flight.lost_after.is_none() {
            self.pending.expect_at(flight.id, Some(known + 1));
            return Ok((known, Position::At(known + 1)));
        }
        self.pending.expect_at(flight.id, None);
        // One row in the wrong layout halts every PicoMQ node. While the layout is a guess,
        // never append behind another writer's row that has not been read.
        let unread = if is_layout_open(&view.state) || flight.registers.is_some() {
            0
        } else {
            UNREAD_MAX
        };
        let after = flight.lost_after.unwrap_or(known);
        let observation = self.observations.borrow_and_update();
        let bounds = Bounds {
            anchor: observation.anchor.clone(),
            after,
            limit: if epoch_taken {
                0
            } else {
                known.max(view.index + unread) + 1
            },
            expires: observation.database_time(flight.deadline),
        };
        Ok((after, Position::End(bounds)))
    }

    fn landed(&mut self, flight: &InFlight, first: u64, context: Option<AppendContext>) {
        self.history.last = first + flight.rows.len() as u64 - 1;
        self.pending.landed(flight.id, first, context);
        // The tailer never applies these rows if it installed a snapshot past them before
        // the reply arrived.
        self.pending.covered(self.views.borrow().index);
    }

    /// Waits until the tailer has polled since the last attempt was built and has reached a
    /// snapshot at `snapshot` or above, or has stopped.
    async fn observe(&mut self, deadline: BootInstant, snapshot: u64) {
        self.wake_tailer.notify_one();
        let observed = async {
            while self.observations.changed().await.is_ok() {
                let anchor = &self.observations.borrow().anchor;
                if anchor.snapshot.min(anchor.index) >= snapshot {
                    break;
                }
            }
        };
        tokio::select! {
            biased;
            () = self.cancel.cancelled() => {}
            _ = self.health.wait_for(LogHealth::has_stopped) => {}
            () = self.losses.until_ended(self.losses.era()) => {}
            () = observed => {}
            () = self.clock.sleep_until(deadline) => {}
        }
    }

    /// Sleeps for the jittered backoff, at most until the deadline, and increases it.
    async fn pause(&self, backoff: &mut Duration, deadline: BootInstant) {
        let mut random = [0];
        self.clock.random(&mut random);
        let jittered = backoff.mul_f64(0.5 + f64::from(random[0]) / 512.0);
        *backoff = (*backoff * 2).clamp(BACKOFF_MIN, BACKOFF_MAX);
        if jittered.is_zero() {
            return;
        }
        tokio::select! {
            biased;
            () = self.cancel.cancelled() => {}
            () = self.clock.sleep_until(deadline.min(self.clock.boot() + jittered)) => {}
        }
    }
}

/// Whether dialects with and without senders both still fit the log.
fn is_layout_open(state: &State) -> bool {
    state
        .candidates()
        .iter()
        .any(|other| other.has_senders() != state.dialect().has_senders())
}
