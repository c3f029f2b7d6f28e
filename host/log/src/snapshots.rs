//! The background task that writes snapshots, one at a time, if they are enabled or the database
//! is standalone.
//!
//! The rows just below a snapshot are retained, so that a lagging writer gets a conflict
//! instead of a free index and a lagging reader needs no snapshot. No snapshot is written
//! while the dialect is unconfirmed, because PicoMQ would install it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use aedile_clock::{SharedClock, Workers, watch};
use aedile_state::internal::Mode;
use tokio::task::JoinHandle;

use crate::LogOptions;
use crate::store::Store;
use crate::view::View;

/// How long shutdown waits for a snapshot in progress.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(5);

/// The default number of rows between the snapshots of a standalone database.
const STANDALONE_INTERVAL: u64 = 1024;

/// The number of rows between snapshots, or `None` if they are left to PicoMQ.
fn interval(configured: Option<u64>, mode: Mode) -> Option<u64> {
    match mode {
        Mode::Standalone => configured.or(Some(STANDALONE_INTERVAL)),
        Mode::Undecided | Mode::Picomq => configured,
        Mode::FormerlyStandalone => None,
    }
}

/// A view, the server it was read from, and the index of the newest snapshot at the time.
#[derive(Clone, Debug)]
struct Offer {
    view: View,
    server: i64,
    stored: u64,
    interval: u64,
}

/// The task that writes snapshots.
pub(crate) struct Snapshots {
    configured: Option<u64>,
    offers: watch::Sender<Option<Offer>>,
    task: JoinHandle<()>,
    clock: SharedClock,
}

impl Snapshots {
    /// Starts the task. `from` is the stored snapshot's index, and
    /// `own` receives the index of each snapshot that this task stores.
    pub(crate) fn start(
        store: Arc<dyn Store>,
        options: &LogOptions,
        clock: SharedClock,
        from: u64,
        own: Arc<AtomicU64>,
    ) -> Self {
        let tail = options.snapshot_tail;
        let (offers, mut offered) = watch::channel(None::<Offer>);
        let workers = clock.workers();
        let task = tokio::spawn(async move {
            let mut last = from;
            while offered.changed().await.is_ok() {
                let Some(offer) = offered.borrow_and_update().clone() else {
                    continue;
                };
                // Count from the newest snapshot, whichever node stored it.
                last = last.max(offer.stored);
                let index = offer.view.index;
                if index < last.saturating_add(offer.interval.max(1))
                    || !offer.view.state.is_dialect_confirmed()
                {
                    continue;
                }
                if write(store.as_ref(), workers, offer, tail, &own).await {
                    last = index;
                }
            }
        });
        Self {
            configured: options.snapshot_every,
            offers,
            task,
            clock,
        }
    }

    /// Offers a newly published view as a snapshot candidate.
    pub(crate) fn offer(&self, view: &View, server: i64, stored: u64) {
        let mode = Mode::of(&view.state);
        let offer = interval(self.configured, mode).map(|interval| Offer {
            view: view.clone(),
            server,
            stored,
            interval,
        });
        let was_writing = self.offers.borrow().is_some();
        if was_writing && mode == Mode::FormerlyStandalone {
            tracing::warn!(
                "PicoMQ has started on this standalone database, so Aedile no longer truncates its \
                 log; see `aedile check`"
            );
        }
        if was_writing || offer.is_some() {
            self.offers.send_replace(offer);
        }
    }

    /// Stops the task, waiting briefly for a snapshot in progress.
    pub(crate) async fn close(mut self) {
        drop(self.offers);
        if self
            .clock
            .timeout(SHUTDOWN_GRACE, &mut self.task)
            .await
            .is_err()
        {
            self.task.abort();
            let _ = self.task.await;
        }
    }
}

/// Encodes and stores a snapshot. Returns `false` if it should be retried.
async fn write(
    store: &dyn Store,
    workers: Workers,
    offer: Offer,
    tail: u64,
    own: &AtomicU64,
) -> bool {
    let Offer { view, server, .. } = offer;
    let index = view.index;
    let encoded = workers.run(move || view.state.encode_snapshot()).await;
    let Ok(payload) = encoded else {
        tracing::error!(index, "failed to encode snapshot");
        return false;
    };
    let bytes = payload.len();
    match store
        .store_snapshot(server, index, payload, index.saturating_sub(tail))
        .await
    {
        Ok(stored) => {
            tracing::debug!(index, bytes, stored, "snapshot write completed");
            if stored {
                own.store(index, Ordering::SeqCst);
            }
            true
        }
        Err(error) => {
            tracing::warn!(index, %error, "failed to store snapshot");
            false
        }
    }
}
