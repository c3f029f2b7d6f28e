//! The background task that writes snapshots and truncates the log, if an interval is configured or
//! the database is standalone.
//!
//! The tailer offers its views, `policy` decides, and `writer` acts. A node takes part through
//! `control`. No snapshot is written while the dialect is unconfirmed, because PicoMQ would install it.

mod backlog;
mod control;
mod policy;
mod writer;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use aedile_clock::{SharedClock, watch};
use aedile_state::Mode;
use tokio::task::JoinHandle;

use self::policy::Limits;
use self::writer::Writer;
use crate::LogOptions;
use crate::applier::Applier;
use crate::store::SqlBackend;
use crate::task::join_or_abort;
use crate::view::View;

pub(crate) use backlog::Backlog;
pub use control::{ArchiveRequest, SnapshotControl, SnapshotRole};

/// How long shutdown waits for a snapshot in progress.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(5);

/// Where a view was read from. Views with the same source belong to one history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Source {
    server: i64,
    /// How often the view has been replaced instead of advanced.
    replacements: u64,
}

/// The result of a poll.
#[derive(Clone, Debug)]
struct Offer {
    number: u64,
    view: Arc<View>,
    source: Source,
    /// The index of the newest snapshot at the time, and the size of the rows after it.
    stored: u64,
    logged_bytes: u64,
    limits: Limits,
    role: SnapshotRole,
}

/// The task that writes snapshots.
pub(crate) struct Snapshots {
    interval: Option<u64>,
    replacements: u64,
    pub(crate) control: SnapshotControl,
    offers: watch::Sender<Option<Offer>>,
    task: JoinHandle<()>,
    clock: SharedClock,
}

impl Snapshots {
    /// Starts the task. `own` receives the index of each snapshot that it stores.
    pub(crate) fn start(
        store: Arc<dyn SqlBackend>,
        options: &LogOptions,
        clock: SharedClock,
        own: Arc<AtomicU64>,
    ) -> Self {
        let (offers, offered) = watch::channel(None);
        let writer = Writer {
            store,
            clock: clock.clone(),
            control: SnapshotControl::default(),
            tail_rows: options.snapshot_tail,
            own,
        };
        Self {
            interval: options.snapshot_every,
            replacements: 0,
            control: writer.control.clone(),
            offers,
            task: tokio::spawn(writer.run(offered)),
            clock,
        }
    }

    /// The role in force. Only a standalone database has a writer and standbys.
    pub(crate) fn role(&self, view: &View) -> SnapshotRole {
        if Mode::of(&view.state).truncates_log() {
            self.control.role()
        } else {
            SnapshotRole::Independent
        }
    }

    /// Notes that the next view may not continue the earlier ones.
    pub(crate) fn view_replaced(&mut self) {
        self.replacements += 1;
    }

    /// Offers the applier's view, which a poll has just confirmed.
    pub(crate) fn offer(&self, view: Arc<View>, applier: &mut Applier) {
        let mode = Mode::of(&view.state);
        let role = self.role(&view);
        let logged_bytes = applier.logged_bytes();
        let limits = Limits::of(mode, self.interval, role);
        if let Some(limits) = limits.filter(|_| view.state.is_dialect_confirmed()) {
            let offered = &self.control.0.offered;
            offered.send_modify(|number| *number += 1);
            self.offers.send_replace(Some(Offer {
                number: *offered.borrow(),
                view,
                source: Source {
                    server: applier.server(),
                    replacements: self.replacements,
                },
                stored: applier.snapshot(),
                logged_bytes,
                limits,
                role,
            }));
        } else if self.offers.send_if_modified(|offer| offer.take().is_some())
            && !mode.allows_snapshots()
        {
            tracing::warn!(
                "PicoMQ has started on this standalone database, so Aedile no longer truncates its \
                 log; see `aedile check`"
            );
        }
    }

    /// Stops the task, waiting briefly for a snapshot in progress.
    pub(crate) async fn close(self) {
        drop(self.offers);
        join_or_abort(self.task, &self.clock, SHUTDOWN_GRACE).await;
    }
}
