//! The keeper's handle and its two threads.

mod group;
mod group_driver;
#[cfg(feature = "simulation")]
pub(crate) mod simulated;
#[cfg(test)]
mod tests;

use std::fmt;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use aedile_clock::{SharedClock, Workers, watch};
use tokio::runtime;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use crate::driver::{Command, Driver};
use crate::leadership::THREAD_DIED;
use crate::protocol::{Rules, State};
use crate::publisher::{LeadershipPublisher, Owner};
use crate::store::{self, Connector};
use crate::{Leadership, LeaseError, LeaseName, LeaseOptions, Term, holder};
use group_driver::Message;

pub use group::LeaseGroup;

/// The TTL of PicoMQ nodes, which the row does not record.
const NATIVE_TTL: Duration = Duration::from_secs(10);

/// Contends for one lease, using a dedicated thread and connection.
///
/// A watchdog thread publishes the end of a term if the keeper thread is blocked. Keepers
/// created by a [`LeaseGroup`] share the group's threads and connection.
///
/// Call [`Keeper::stop`] to release the lease. Dropping the keeper ends the authority
/// immediately but leaves the lease to expire, because ticks may still be running.
pub struct Keeper {
    options: LeaseOptions,
    publisher: Arc<LeadershipPublisher>,
    mailbox: Mailbox,
    /// Cancelled when the handle is dropped.
    dropped: CancellationToken,
    /// Cancelled when the keeper thread exits, including by a panic.
    ended: CancellationToken,
    threads: Vec<JoinHandle<()>>,
    clock: SharedClock,
    reply_timeout: Duration,
    /// Whether a release reserves the row for Aedile nodes.
    reserves: Arc<AtomicBool>,
}

/// The channel from a handle to its driver.
enum Mailbox {
    /// To a dedicated thread.
    Own(mpsc::UnboundedSender<Command>),
    /// To a group's thread, with this keeper's member id.
    Group(mpsc::UnboundedSender<Message>, u64),
}

impl Mailbox {
    fn send_command(&self, command: Command) {
        // Sending fails only if the thread has exited, and then it holds no authority.
        let _ = match self {
            Self::Own(mailbox) => mailbox.send(command).is_ok(),
            Self::Group(mailbox, member) => {
                mailbox.send(Message::Command(*member, command)).is_ok()
            }
        };
    }
}

impl Keeper {
    /// Starts the keeper. It contends once [`Keeper::set_eligible`] allows it.
    ///
    /// # Errors
    /// The options are invalid, or a thread cannot be spawned.
    pub fn start(options: LeaseOptions, clock: SharedClock) -> Result<Self, LeaseError> {
        options.validate()?;
        let holder = holder::unique(&options.node, &*clock)?;
        let reserves = Arc::new(AtomicBool::new(false));
        let connector = store::reserving::connector(&options, &holder, reserves.clone())?;
        let mut keeper = Self::start_on(options, clock, holder, connector)?;
        keeper.reserves = reserves;
        Ok(keeper)
    }

    pub(crate) fn start_on(
        options: LeaseOptions,
        clock: SharedClock,
        holder: String,
        connector: Box<dyn Connector>,
    ) -> Result<Self, LeaseError> {
        let publisher = LeadershipPublisher::new(clock.clone(), options.name.clone(), holder);
        Self::spawn_threads(options, clock, publisher, connector)
    }

    fn spawn_threads(
        options: LeaseOptions,
        clock: SharedClock,
        publisher: LeadershipPublisher,
        connector: Box<dyn Connector>,
    ) -> Result<Self, LeaseError> {
        let seed = seed(&clock)?;
        let workers = clock.workers();
        let (mut keeper, driver_task, watchdog_task) =
            Self::build(options, clock, publisher, connector, seed);
        let driver = spawn(workers, "lease-keeper", driver_task)?;
        // The keeper must not run without its watchdog, so a failure here drops it.
        let watchdog = spawn(workers, "lease-guard", watchdog_task)?;
        keeper.threads = driver.into_iter().chain(watchdog).collect();
        Ok(keeper)
    }

    /// Builds the handle, the driver future and the watchdog future without starting them.
    fn build(
        options: LeaseOptions,
        clock: SharedClock,
        publisher: LeadershipPublisher,
        connector: Box<dyn Connector>,
        seed: u64,
    ) -> (Self, impl Future<Output = ()>, impl Future<Output = ()>) {
        let rules = rules(&options, publisher.holder(), seed);
        let publisher = Arc::new(publisher);
        let (commands, received) = mpsc::unbounded_channel();
        let dropped = CancellationToken::new();
        let ended = CancellationToken::new();
        let reply_timeout = reply_timeout(&rules);
        let state = State::new(rules, clock.boot());
        let driver = Driver::new(
            clock.clone(),
            connector,
            Owner::new(publisher.clone()),
            received,
            dropped.clone(),
        );
        let exit = ExitGuard {
            publisher: publisher.clone(),
            ended: ended.clone(),
            stopped: false,
        };
        let driver_task = async move {
            let mut exit = exit;
            driver.run(state).await;
            exit.stopped = true;
        };
        let watched = publisher.clone();
        let over = ended.clone();
        let watchdog_task = async move { watched.watchdog(over).await };
        let keeper = Self {
            options,
            publisher,
            mailbox: Mailbox::Own(commands),
            dropped,
            ended,
            threads: Vec::new(),
            clock,
            reply_timeout,
            reserves: Arc::default(),
        };
        (keeper, driver_task, watchdog_task)
    }

    /// The holder name written to the lease row. It is unique per start.
    pub fn holder(&self) -> &str {
        self.publisher.holder()
    }

    /// The keeper's options.
    pub fn options(&self) -> &LeaseOptions {
        &self.options
    }

    /// Subscribes to the election status. A slow receiver can miss the gap between two
    /// terms, so compare epochs to detect a new term.
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.publisher.subscribe()
    }

    /// Marks the node as eligible, or as ineligible with a reason. An ineligible holder
    /// stops renewing: end its ticks, then call [`Keeper::release`].
    pub fn set_eligible(&self, eligible: Result<(), String>) {
        self.send_command(Command::Eligible(eligible));
    }

    /// Whether giving up `meta_lease` keeps it from PicoMQ for [`RESERVATION`](crate::RESERVATION).
    /// Aedile nodes still take it at their next attempt. No effect on other leases.
    pub fn set_reserving(&self, reserve: bool) {
        self.reserves.store(
            reserve && self.options.name == LeaseName::Shared,
            Ordering::SeqCst,
        );
    }

    /// Release the lease and contend for [`LeaseName::own_row`] instead, not yet eligible.
    /// The ticks must have ended. Subscriptions to [`Keeper::leadership`] stay valid.
    ///
    /// # Errors
    /// As [`Keeper::start`]; the keeper is then unchanged.
    pub async fn move_to_own_row(&mut self) -> Result<(), LeaseError> {
        let options = LeaseOptions {
            name: LeaseName::own_row(),
            ..self.options.clone()
        };
        let connector = store::connector(&options, self.holder())?;
        let publisher = self.publisher.successor(options.name.clone());
        let next = Self::spawn_threads(options, self.clock.clone(), publisher, connector)?;
        self.set_reserving(false);
        std::mem::replace(self, next).stop().await;
        Ok(())
    }

    /// Releases the term's lease. Its ticks must have ended. Later terms are not affected.
    ///
    /// Returns once the lease is released or the release has timed out. A node that is
    /// still eligible waits one interval before contending again.
    pub async fn release(&self, term: &Term) {
        self.owner_done(term, None).await;
    }

    /// Like [`Keeper::release`], then stops contending for `cool_down`.
    pub async fn step_down(&self, term: &Term, cool_down: Duration) {
        self.owner_done(term, Some(cool_down)).await;
    }

    /// Releases the lease, if held, and joins the threads. All ticks must have ended.
    pub async fn stop(mut self) {
        self.send_command(Command::Stop);
        let ended = self.ended.clone();
        let waited = self
            .clock
            .timeout(self.reply_timeout, ended.cancelled())
            .await;
        if waited.is_err() {
            tracing::error!(
                "timed out stopping the lease thread; revoking its authority and detaching it"
            );
            return;
        }
        for thread in self.threads.drain(..) {
            // A panic has already been published as a loss of leadership.
            let _ = thread.join();
        }
    }

    async fn owner_done(&self, term: &Term, cool_down: Option<Duration>) {
        let (done, released) = oneshot::channel();
        self.send_command(Command::OwnerDone {
            epoch: term.epoch,
            cool_down,
            done,
        });
        // No reply means that the thread has exited or hung. The lease then expires.
        let _ = self.clock.timeout(self.reply_timeout, released).await;
    }

    fn send_command(&self, command: Command) {
        self.mailbox.send_command(command);
    }
}

impl Drop for Keeper {
    fn drop(&mut self) {
        if !self.ended.is_cancelled() {
            self.dropped.cancel();
            if let Mailbox::Group(mailbox, member) = &self.mailbox {
                let _ = mailbox.send(Message::Dropped(*member));
            }
            self.publisher.abandon(Leadership::Ineligible {
                reason: "the keeper was dropped".to_owned(),
            });
        }
    }
}

impl fmt::Debug for Keeper {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keeper")
            .field("holder", &self.holder())
            .finish_non_exhaustive()
    }
}

/// Derives the protocol's configuration from the options.
fn rules(options: &LeaseOptions, holder: &str, seed: u64) -> Rules {
    Rules {
        holder: holder.to_owned(),
        ttl: options.ttl,
        interval: options.interval,
        margin: options.margin,
        timeout: options.attempt_limit(),
        take_over: options.take_over,
        others_ttl: match options.name {
            LeaseName::Shared => NATIVE_TTL,
            LeaseName::Named(_) => Duration::ZERO,
        },
        seed: Some(seed),
    }
}

/// How long a handle waits for its thread.
fn reply_timeout(rules: &Rules) -> Duration {
    6 * rules.timeout + Duration::from_secs(1)
}

/// Publishes the keeper thread's exit, including after a panic.
struct ExitGuard {
    publisher: Arc<LeadershipPublisher>,
    ended: CancellationToken,
    stopped: bool,
}

impl Drop for ExitGuard {
    fn drop(&mut self) {
        self.publisher.abandon(if self.stopped {
            Leadership::Ineligible {
                reason: "stopped".to_owned(),
            }
        } else {
            Leadership::Unreachable {
                since: self.publisher.now(),
                error: THREAD_DIED.to_owned(),
            }
        });
        self.ended.cancel();
    }
}

/// A random jitter seed.
fn seed(clock: &SharedClock) -> Result<u64, LeaseError> {
    holder::random(&**clock).map(u64::from_le_bytes)
}

/// Runs `task` on a thread of its own. A simulation runs it on the current runtime instead.
fn spawn(
    workers: Workers,
    name: &str,
    task: impl Future<Output = ()> + Send + 'static,
) -> Result<Option<JoinHandle<()>>, LeaseError> {
    if workers == Workers::Tasks {
        tokio::spawn(task);
        return Ok(None);
    }
    let runtime = runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(LeaseError::Thread)?;
    let started = thread::Builder::new().name(name.to_owned()).spawn(move || {
        runtime.block_on(task);
        // Do not wait for a hung statement or DNS lookup.
        runtime.shutdown_background();
    });
    started.map(Some).map_err(LeaseError::Thread)
}
