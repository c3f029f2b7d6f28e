//! The node's main loop: follows every lease and publishes the status.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use aedile_clock::{BootInstant, watch};
use aedile_control::Status;
use aedile_control::model::error::chain;
use aedile_lease::Keeper;
use tokio_util::sync::CancellationToken;

use super::eligibility::Ineligible;
use crate::node::context::NodeContext;
use crate::node::heartbeat::HeartbeatWriter;
use crate::node::leader::{EndCause, Leader, POLL_INTERVAL};
use crate::node::named_leases::NamedLeases;
use crate::node::status::{StatusBuilder, build_interval};
use crate::node::store_health::StoreAccess;
use crate::node::{
    admission_monitor, archive_monitor, backlog_monitor, presence, store_monitor, truncation,
};

/// Minimum time between status updates.
const PUBLISH_INTERVAL: Duration = Duration::from_millis(200);

/// Owns the node's leaders and background tasks.
#[derive(Debug)]
pub(crate) struct Supervisor {
    context: Arc<NodeContext>,
    /// The leader for the shared lease.
    leader: Leader,
    named: NamedLeases,
    takes_over: bool,
    status: watch::Sender<Arc<Status>>,
    published: Option<BootInstant>,
}

impl Supervisor {
    pub(crate) fn new(
        context: Arc<NodeContext>,
        keeper: Keeper,
        status: watch::Sender<Arc<Status>>,
    ) -> Self {
        Self {
            takes_over: keeper.options().take_over,
            named: NamedLeases::new(context.clone(), keeper.options().clone()),
            leader: Leader::new(context.clone(), keeper, None),
            context,
            status,
            published: None,
        }
    }

    /// Run until `stop`. When this returns, the ticks have been joined, the leases
    /// are released and the keepers have stopped.
    pub(crate) async fn run(mut self, stop: CancellationToken) {
        let clock = self.context.deps.clock.clone();
        let mut leadership = self.leader.leadership();
        let mut health = self.context.deps.log.health();
        let mut changes = self.context.plugins.stats.changes();
        let mut set = self.context.plugins.set.subscribe();
        let mut admission = self.context.admission.decision.subscribe();
        let mut stops = self.context.plugins.stops.subscribe();
        let shutdown = CancellationToken::new();
        let heartbeat =
            tokio::spawn(HeartbeatWriter::new(self.context.clone()).run(shutdown.clone()));
        let context = self.context.clone();
        let takes_over = self.takes_over;
        if takes_over {
            context
                .store_health
                .access
                .send_replace(StoreAccess::Unverified);
        }
        let monitors = tokio::spawn(shutdown.clone().run_until_cancelled_owned(async move {
            let holds = context.lost_holds.follow(
                &context.deps.log,
                &context.deps.store,
                &context.deps.clock,
            );
            let store = store_monitor::follow(&context, takes_over);
            let archive = archive_monitor::follow(&context);
            let backlog = backlog_monitor::follow(&context);
            let truncation = truncation::follow(&context);
            let monitors = futures_util::future::join5(holds, store, archive, backlog, truncation);
            let admission = admission_monitor::follow(&context);
            futures_util::future::join3(monitors, admission, context.job_health.sync()).await
        }));
        self.context
            .plugins
            .stats
            .install(&set.borrow_and_update().clone());
        self.join_log(&stop).await;
        loop {
            self.named.reconcile();
            self.leader.update_eligibility().await;
            let now = leadership.borrow_and_update().clone();
            self.leader.follow(now).await;
            self.publish();
            // Every tick is a change, and a round looks at every plugin.
            let next_round = clock.boot() + PUBLISH_INTERVAL;
            let changed = async {
                changes.another().await;
                clock.sleep_until(next_round).await;
                changes.mark_unchanged();
            };
            tokio::select! {
                biased;
                () = stop.cancelled() => break,
                changed = leadership.changed() => if changed.is_err() {
                    tracing::error!("the lease keeper ended unexpectedly; stopping");
                    break;
                },
                // Stays pending once the log has closed.
                () = health.another() => {}
                () = admission.another() => {}
                () = set.another() => {
                    let set = set.borrow_and_update().clone();
                    self.context.plugins.stats.install(&set);
                }
                () = changed => {}
                () = stops.another() => self.context.plugins.stats.notify_changed(),
                () = self.leader.ended() => {}
                () = clock.sleep(POLL_INTERVAL) => {}
            }
        }
        self.context.leases.begin_handovers();
        // Holds decide whether the lease is reserved, so pick up any that were just added.
        if self.takes_over {
            let _ = self.context.deps.log.catch_up(POLL_INTERVAL).await;
        }
        tokio::join!(self.leader.end_term(EndCause::Stopped), self.named.stop());
        self.context.job_health.flush().await;
        shutdown.cancel();
        if let Err(error) = heartbeat.await {
            tracing::error!(%error, "heartbeat task failed");
        }
        if let Err(error) = monitors.await {
            tracing::error!(%error, "the task that monitors holds, the store and backlogs failed");
        }
        self.leader.stop().await;
        presence::release(&self.context).await;
    }

    fn publish(&mut self) {
        let now = self.context.deps.clock.boot();
        if self
            .published
            .is_none_or(|last| now.since(last) >= build_interval(&self.context, PUBLISH_INTERVAL))
        {
            self.published = Some(now);
            self.status
                .send_replace(Arc::new(StatusBuilder::new(&self.context).build()));
        }
    }

    /// Catch up with the log once before contending.
    async fn join_log(&mut self, stop: &CancellationToken) {
        while !stop.is_cancelled() && !self.context.caught_up.load(Ordering::Relaxed) {
            let wait = self.context.deps.options.catch_up;
            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                caught = self.context.deps.log.catch_up(wait) => match caught {
                    Ok(_) => self.context.caught_up.store(true, Ordering::Relaxed),
                    Err(error) => {
                        let error = chain(&error);
                        let reason = format!("not caught up with the log: {error}");
                        self.leader.set_eligible(Err(Ineligible::Fault(reason)));
                        self.publish();
                        tracing::warn!(%error, "not caught up with the log yet");
                        tokio::select! {
                            biased;
                            () = stop.cancelled() => return,
                            () = self.context.deps.clock.sleep(POLL_INTERVAL) => {}
                        }
                    }
                }
            }
        }
    }
}
