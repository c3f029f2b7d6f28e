//! Any number of named leases on one thread and one connection.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::JoinHandle;

use aedile_clock::SharedClock;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::members::{Member, Members, Message, guard};
use super::{Exit, Keeper, Line, patience, rules, seed, spawn};
use crate::board::{Board, Owner};
use crate::protocol::State;
use crate::store::{self, Connector};
use crate::{LeaseError, LeaseName, LeaseOptions, holder};

/// Contends for any number of named leases over one connection. One statement renews all
/// held leases, and one polls all others.
///
/// Each lease has a [`Keeper`] that behaves like a standalone one. When a lease becomes
/// free, the node that holds the fewest leases tries to acquire it first.
pub struct Bundle {
    line: mpsc::UnboundedSender<Message>,
    options: LeaseOptions,
    clock: SharedClock,
    next: AtomicU64,
    /// Cancelled when the thread exits, including by a panic.
    ended: CancellationToken,
    threads: Vec<JoinHandle<()>>,
}

impl Bundle {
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
        let (line, received) = mpsc::unbounded_channel();
        let (guarded, guards) = mpsc::unbounded_channel();
        let members = Members::new(&options, clock.clone(), connector, received, guarded);
        let ended = CancellationToken::new();
        let over = ended.clone().drop_guard();
        let kept = spawn("lease-bundle", move |runtime| {
            runtime.block_on(members.run());
            // Do not wait for a hung statement.
            runtime.shutdown_background();
            drop(over);
        })?;
        let guard = spawn("lease-guards", move |runtime| {
            runtime.block_on(guard(guards));
        })?;
        Ok(Self {
            line,
            options,
            clock,
            next: AtomicU64::new(0),
            ended,
            threads: vec![kept, guard],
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
        let holder = holder::unique(&options.node)?;
        let rules = rules(&options, &holder, seed()?);
        let patience = patience(&rules);
        let (name, clock) = (options.name.clone(), self.clock.clone());
        let board = Arc::new(Board::new(clock, name, holder.clone()));
        let ended = CancellationToken::new();
        let id = self.next.fetch_add(1, Ordering::Relaxed);
        let member = Member {
            name: lease.to_owned(),
            holder,
            state: State::new(rules, self.clock.boot()),
            owner: Owner::new(board.clone()),
            exit: Exit {
                board: board.clone(),
                ended: ended.clone(),
                stopped: false,
            },
        };
        // If the thread has exited, dropping the member publishes that failure.
        let _ = self.line.send(Message::Join(id, Box::new(member)));
        Ok(Keeper {
            options,
            board,
            line: Line::Bundle(self.line.clone(), id),
            dropped: CancellationToken::new(),
            ended,
            threads: Vec::new(),
            clock: self.clock.clone(),
            patience,
            reserves: Arc::default(),
        })
    }

    /// Stops the group's threads. Stop its keepers first, or their leases are left to
    /// expire.
    pub async fn stop(mut self) {
        let _ = self.line.send(Message::Close);
        let patience = 6 * self.options.attempt_limit();
        let ended = self.ended.clone();
        let waited = self.clock.timeout(patience, ended.cancelled()).await;
        if waited.is_err() {
            tracing::error!("the thread of the named leases hangs; it is left behind");
            return;
        }
        for thread in self.threads.drain(..) {
            // A panic has already been published to every member.
            let _ = thread.join();
        }
    }
}

impl fmt::Debug for Bundle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Bundle")
            .field("node", &self.options.node)
            .finish_non_exhaustive()
    }
}
