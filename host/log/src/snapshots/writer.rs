//! Carries out the policy's steps, one for each offer.
//!
//! It has no timers. Every step, including a retry, follows a poll that has confirmed the view.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use aedile_clock::{BootInstant, Mutant, SharedClock, mutant, watch};
use aedile_state::key_bytes;

use super::policy::{Facts, Limits, SnapshotStep, decide};
use super::{ArchiveRequest, Offer, SnapshotControl, Source};
use crate::LogError;
use crate::store::{RowSize, SqlBackend};
use crate::view::View;

const BACKOFF_MIN: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(300);

pub(super) struct Writer {
    pub(super) store: Arc<dyn SqlBackend>,
    pub(super) clock: SharedClock,
    pub(super) control: SnapshotControl,
    pub(super) tail_rows: u64,
    /// Receives the index of each snapshot that this client stores.
    pub(super) own: Arc<AtomicU64>,
}

/// What the writer remembers while its views come from one source.
#[derive(Default)]
struct Memory {
    source: Source,
    cycle: Cycle,
    /// The open request, and the view when it was made.
    requested: Option<(ArchiveRequest, Arc<View>)>,
    /// The same for the last completed request.
    archived: Option<(ArchiveRequest, Arc<View>)>,
}

/// What it remembers until the next snapshot.
#[derive(Default)]
struct Cycle {
    /// The index of the stored snapshot.
    stored: u64,
    /// The rows at and below it, once they have been measured.
    tail: Option<Vec<RowSize>>,
    deferred_since: Option<BootInstant>,
    backoff: Duration,
    retry_at: Option<BootInstant>,
}

impl Cycle {
    fn advance(&mut self, stored: u64) {
        if stored > self.stored {
            *self = Self {
                stored,
                ..Self::default()
            };
        }
    }
}

impl Writer {
    pub(super) async fn run(self, mut offers: watch::Receiver<Option<Offer>>) {
        let shared = &self.control.0;
        let mut memory = Memory::default();
        while offers.changed().await.is_ok() {
            let offer = offers.borrow_and_update().clone();
            if let Some(offer) = &offer {
                self.attempt(&mut memory, offer).await;
            } else {
                memory = Memory::default();
                shared.failure.send_replace(None);
            }
            let request = memory.requested.as_ref().map(|(request, _)| *request);
            (shared.request).send_if_modified(|known| std::mem::replace(known, request) != request);
            if let Some(offer) = offer {
                shared.handled.send_replace(offer.number);
            }
        }
    }

    /// Takes a step, unless the last one has failed too recently.
    async fn attempt(&self, memory: &mut Memory, offer: &Offer) {
        let shared = &self.control.0;
        if memory.source != offer.source {
            *memory = Memory {
                source: offer.source,
                ..Memory::default()
            };
        }
        memory.cycle.advance(offer.stored);
        let completed = *shared.completed.borrow();
        let is_completed =
            |request| Some(request) == completed || mutant(Mutant::TruncatesUnarchived);
        if let Some(archived) = memory
            .requested
            .take_if(|(request, _)| is_completed(*request))
        {
            memory.archived = Some(archived);
        }
        if memory.cycle.retry_at > Some(self.clock.boot()) {
            return;
        }
        let failure = self.step(memory, offer).await.err();
        if let Some(error) = &failure {
            let cycle = &mut memory.cycle;
            cycle.backoff = (cycle.backoff * 2).clamp(BACKOFF_MIN, BACKOFF_MAX);
            cycle.retry_at = Some(self.clock.boot() + cycle.backoff);
            let index = offer.view.index;
            tracing::warn!(index, %error, retry_in = ?cycle.backoff, "failed to store snapshot");
        }
        shared
            .failure
            .send_replace(failure.map(|error| error.to_string()));
    }

    async fn step(&self, memory: &mut Memory, offer: &Offer) -> Result<(), LogError> {
        let Memory {
            cycle,
            requested,
            archived,
            ..
        } = memory;
        if offer.limits == Limits::RowsAndBytes && cycle.tail.is_none() && cycle.stored > 0 {
            // One more row shows whether the last truncation was interrupted.
            let first = cycle.stored.saturating_sub(self.tail_rows);
            cycle.tail = Some(self.store.row_sizes(first, cycle.stored).await?);
        }
        let now = self.clock.boot();
        // Otherwise the offer predates this client's last snapshot, and counts rows below it.
        let is_current = offer.stored == cycle.stored;
        let facts = Facts {
            limits: offer.limits,
            role: offer.role,
            applied: offer.view.index,
            stored: cycle.stored,
            logged_bytes: if is_current { offer.logged_bytes } else { 0 },
            state_bytes: key_bytes(&offer.view.state),
            tail: cycle.tail.as_deref().unwrap_or_default(),
            tail_rows: self.tail_rows,
            archived: archived.as_ref().map_or(0, |(request, _)| request.index),
            deferred_for: now.since(cycle.deferred_since.unwrap_or(now)),
        };
        match decide(&facts) {
            SnapshotStep::Rest => {
                (*requested, *archived, cycle.deferred_since) = (None, None, None)
            }
            SnapshotStep::Defer => {
                (*requested, *archived) = (None, None);
                cycle.deferred_since.get_or_insert(now);
            }
            SnapshotStep::Archive(index) => {
                let number = offer.number;
                requested.get_or_insert((ArchiveRequest { index, number }, offer.view.clone()));
            }
            SnapshotStep::Snapshot { index, truncate } => {
                let view = match archived {
                    Some((_, view)) if view.index == index => view,
                    _ => &offer.view,
                };
                self.write(view.clone(), offer.source.server, truncate)
                    .await?;
                cycle.advance(view.index);
            }
            SnapshotStep::Truncate(index) => {
                self.store.truncate(index).await?;
                if let Some(tail) = &mut cycle.tail {
                    tail.retain(|row| row.index > index);
                }
            }
        }
        Ok(())
    }

    async fn write(&self, view: Arc<View>, server: i64, truncate: u64) -> Result<(), LogError> {
        let index = view.index;
        let workers = self.clock.workers();
        let payload = (workers.run(move || view.state.encode_snapshot()).await)
            .map_err(|error| LogError::Stopped(format!("encoding a snapshot: {error}")))?;
        let bytes = payload.len();
        let stored = self
            .store
            .store_snapshot(server, index, payload, truncate)
            .await?;
        tracing::debug!(index, bytes, stored, "snapshot write completed");
        if stored {
            self.own.store(index, Ordering::SeqCst);
        }
        Ok(())
    }
}
