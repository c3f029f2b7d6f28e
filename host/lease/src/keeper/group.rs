//! Any number of named leases on one thread and one connection.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::JoinHandle;

use aedile_clock::SharedClock;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::group_driver::{GroupDriver, Member, Message, watchdog};
use super::{ExitGuard, Keeper, Mailbox, reply_timeout, rules, seed, spawn};
use crate::protocol::State;
use crate::publisher::{LeadershipPublisher, Owner};
use crate::store::{self, Connector};
use crate::{LeaseError, LeaseName, LeaseOptions, holder};

/// Contends for any number of named leases over one connection. One statement renews all
/// held leases, and one polls all others.
///
/// Each lease has a [`Keeper`] that behaves like a standalone one. When a lease becomes
/// free, the node that holds the fewest leases tries to acquire it first.
pub struct LeaseGroup {
    mailbox: mpsc::UnboundedSender<Message>,
    options: LeaseOptions,
    clock: SharedClock,
    next: AtomicU64,
    /// Cancelled when the thread exits, including by a panic.
    ended: CancellationToken,
    threads: Vec<JoinHandle<()>>,
}

impl LeaseGroup {
    /// Starts the group's threads. `options.name` is ignored.
    ///
    /// # Errors
    /// The options are invalid, or a thread cannot be spawned.
    pub fn start(options: LeaseOptions, clock: SharedClock) -> Result<Self, LeaseError> {
        let options = LeaseOptions {
            name: LeaseName::Shared,
            ..options
        };
        options.validate()?;
        let all = LeaseOptions {
            // The empty name selects the whole table; no lease can have it.
            name: LeaseName::Named(String::new()),
            ..options.clone()
        };
        let connector = store::connector(&all, "")?;
        Self::start_on(options, clock, connector)
    }

    pub(super) fn start_on(
        options: LeaseOptions,
        clock: SharedClock,
        connector: Box<dyn Connector>,
    ) -> Result<Self, LeaseError> {
        let (mailbox, received) = mpsc::unbounded_channel();
        let (watched, watchdogs) = mpsc::unbounded_channel();
        let members = GroupDriver::new(&options, clock.clone(), connector, received, watched);
        let ended = CancellationToken::new();
        let over = ended.clone().drop_guard();
        let driver = spawn(clock.workers(), "lease-bundle", async move {
            members.run().await;
            drop(over);
        })?;
        let watchdog = spawn(clock.workers(), "lease-guards", watchdog(watchdogs))?;
        Ok(Self {
            mailbox,
            options,
            clock,
            next: AtomicU64::new(0),
            ended,
            threads: driver.into_iter().chain(watchdog).collect(),
        })
    }

    /// Adds a lease and returns its initially ineligible keeper. A name can be reused once
    /// its previous keeper has stopped.
    ///
    /// # Errors
    /// The name is invalid.
    pub fn keeper(&self, lease: &str) -> Result<Keeper, LeaseError> {
        let options = LeaseOptions {
            name: LeaseName::Named(lease.to_owned()),
            ..self.options.clone()
        };
        options.validate()?;
        let holder = holder::unique(&options.node, &*self.clock)?;
        let rules = rules(&options, &holder, seed(&self.clock)?);
        let reply_timeout = reply_timeout(&rules);
        let name = options.name.clone();
        let clock = self.clock.clone();
        let publisher = Arc::new(LeadershipPublisher::new(clock, name, holder.clone()));
        let ended = CancellationToken::new();
        let id = self.next.fetch_add(1, Ordering::Relaxed);
        let member = Member {
            name: lease.to_owned(),
            holder,
            state: State::new(rules, self.clock.boot()),
            owner: Owner::new(publisher.clone()),
            exit: ExitGuard {
                publisher: publisher.clone(),
                ended: ended.clone(),
                stopped: false,
            },
        };
        // If the thread has exited, dropping the member publishes that failure.
        let _ = self.mailbox.send(Message::Join(id, Box::new(member)));
        Ok(Keeper {
            options,
            publisher,
            mailbox: Mailbox::Group(self.mailbox.clone(), id),
            dropped: CancellationToken::new(),
            ended,
            threads: Vec::new(),
            clock: self.clock.clone(),
            reply_timeout,
            reserves: Arc::default(),
        })
    }

    /// Stops the group's threads. Stop its keepers first, or their leases are left to
    /// expire.
    pub async fn stop(mut self) {
        let _ = self.mailbox.send(Message::Close);
        let reply_timeout = 6 * self.options.attempt_limit();
        let ended = self.ended.clone();
        let waited = self.clock.timeout(reply_timeout, ended.cancelled()).await;
        if waited.is_err() {
            tracing::error!("timed out stopping the lease group's thread; detaching it");
            return;
        }
        for thread in self.threads.drain(..) {
            // A panic has already been published to every member.
            let _ = thread.join();
        }
    }
}

impl fmt::Debug for LeaseGroup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LeaseGroup")
            .field("node", &self.options.node)
            .finish_non_exhaustive()
    }
}
