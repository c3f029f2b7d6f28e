//! Follows the leadership of every lease, and shows how this node does.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use aedile_clock::{BootInstant, watch};
use aedile_lease::Keeper;
use tokio_util::sync::CancellationToken;

use crate::model::status::Status;
use crate::node::heartbeat::Heartbeat;
use crate::node::leader::{LOOK, Leader};
use crate::node::named::Named;
use crate::node::shared::Shared;
use crate::node::store_access::{self, StoreAccess};

/// Least time between two published statuses.
const PUBLISH: Duration = Duration::from_millis(200);

/// Follows the leadership until it is told to stop.
#[derive(Debug)]
pub(crate) struct Supervisor {
    shared: Arc<Shared>,
    /// Of the shared lease.
    leader: Leader,
    named: Named,
    takes_over: bool,
    status: watch::Sender<Arc<Status>>,
    published: Option<BootInstant>,
}

impl Supervisor {
    pub(crate) fn new(
        shared: Arc<Shared>,
        keeper: Keeper,
        status: watch::Sender<Arc<Status>>,
    ) -> Self {
        Self {
            takes_over: keeper.options().take_over,
            named: Named::new(shared.clone(), keeper.options().clone()),
            leader: Leader::new(shared.clone(), keeper, None),
            shared,
            status,
            published: None,
        }
    }

    /// Run until `stop`. When this returns, the ticks have been joined, the leases
    /// are released and the keepers have stopped.
    pub(crate) async fn run(mut self, stop: CancellationToken) {
        let clock = self.shared.clock.clone();
        let mut leadership = self.leader.leadership();
        let mut health = self.shared.log.health();
        let mut changes = self.shared.book.changes();
        let mut set = self.shared.set.subscribe();
        let mut stops = self.shared.stops.subscribe();
        let over = CancellationToken::new();
        let heartbeat = tokio::spawn(Heartbeat::new(self.shared.clone()).run(over.clone()));
        let (shared, takes_over) = (self.shared.clone(), self.takes_over);
        if takes_over {
            shared.store_access.send_replace(StoreAccess::Unverified);
        }
        let monitors = tokio::spawn(over.clone().run_until_cancelled_owned(async move {
            let holds = shared
                .lost_holds
                .follow(&shared.log, &shared.store, &shared.clock);
            futures_util::future::join(holds, store_access::follow(&shared, takes_over)).await
        }));
        self.shared.book.install(&set.borrow_and_update().clone());
        self.join_log(&stop).await;
        loop {
            self.named.adjust();
            self.leader.judge().await;
            let now = leadership.borrow_and_update().clone();
            self.leader.follow(now).await;
            self.publish();
            tokio::select! {
                biased;
                () = stop.cancelled() => break,
                changed = leadership.changed() => if changed.is_err() {
                    tracing::error!("the lease's keeper is gone; stopping");
                    break;
                },
                // A log that has ended for good says no more.
                () = health.another() => {}
                () = set.another() => {
                    let set = set.borrow_and_update().clone();
                    self.shared.book.install(&set);
                }
                () = changes.another() => {}
                () = stops.another() => self.shared.book.touch(),
                () = self.leader.ended() => {}
                () = clock.sleep(LOOK) => {}
            }
        }
        // Whether the lease is reserved depends on holds, also one added a moment ago.
        if self.takes_over {
            let _ = self.shared.log.catch_up(LOOK).await;
        }
        let stopped = ("stopped", String::new());
        tokio::join!(self.leader.end_term(stopped), self.named.stop());
        over.cancel();
        if let Err(error) = heartbeat.await {
            tracing::error!(%error, "the heartbeat's task died");
        }
        if let Err(error) = monitors.await {
            tracing::error!(%error, "the task that monitors holds and the store failed");
        }
        self.leader.stop().await;
    }

    fn publish(&mut self) {
        let now = self.shared.clock.boot();
        if self.published.is_none_or(|last| now.since(last) >= PUBLISH) {
            self.published = Some(now);
            self.status.send_replace(Arc::new(self.shared.status()));
        }
    }

    /// Catch up with the log once before contending.
    async fn join_log(&mut self, stop: &CancellationToken) {
        while !stop.is_cancelled() && !self.shared.caught_up.load(Ordering::Relaxed) {
            let wait = self.shared.options.catch_up;
            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                caught = self.shared.log.catch_up(wait) => match caught {
                    Ok(_) => self.shared.caught_up.store(true, Ordering::Relaxed),
                    Err(error) => {
                        let error = crate::model::error::chain(&error);
                        let reason = format!("not caught up with the log: {error}");
                        self.leader.set_eligible(Err(reason));
                        self.publish();
                        tracing::warn!(%error, "not caught up with the log yet");
                        tokio::select! {
                            biased;
                            () = stop.cancelled() => return,
                            () = self.shared.clock.sleep(LOOK) => {}
                        }
                    }
                }
            }
        }
    }
}
