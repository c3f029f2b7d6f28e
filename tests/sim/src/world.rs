//! The machines' environment: time, the network, the database, the object store and the
//! ground truth about their contents. A single event queue drives everything.

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};
use std::future::poll_fn;
use std::hash::{Hash, Hasher};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker};
use std::time::Duration;

use aedile_control::compat::LeasePolicy;
use aedile_lease::LeaseName;

use crate::acts;
use crate::application::Application;
use crate::bucket::Bucket;
use crate::clock::Reading;
use crate::cluster::Order;
use crate::commands::Model;
use crate::database::Database;
use crate::effects::Effects;
use crate::jobs::Journal;
use crate::plan::Plan;
use crate::random::Random;
use crate::sites::{Site, Sites};
use crate::truth::Truth;

/// Time since the simulation began, in nanoseconds.
pub type Nanos = u64;

/// Converts a duration to the event queue's time unit.
pub const fn nanos(duration: Duration) -> Nanos {
    duration.as_nanos() as u64
}

/// The longest that a lost message can delay a node: the five-second connection timeout
/// plus time to recover from it.
pub(crate) const LOST: Duration = Duration::from_secs(6);

/// An entry in the event queue.
pub(crate) enum Event {
    /// Wakes a task on the given machine.
    Wake(usize, Waker),
    /// A message arrives, or a fault begins or ends.
    Act(Box<dyn FnOnce(&mut World) + Send>),
}

/// The destination of a machine's connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Server {
    /// The metadata database.
    Database,
    /// The metadata database, through the lease's dedicated connection.
    Lease,
    /// The object store.
    Bucket,
}

/// The connection of a machine to a server.
#[derive(Clone, Copy, Debug, Default)]
pub struct Link {
    /// Whether all messages are dropped.
    pub cut: bool,
    /// The maximum additional delay.
    pub slow: Duration,
    /// The fixed delay of every reply.
    pub latency: Duration,
    /// Round trips per thousand that suffer a fault, such as a lost request or reply.
    pub lossy: u64,
}

/// A machine's clocks, connections and status.
#[derive(Debug)]
pub(crate) struct Machine {
    pub(crate) reading: Arc<Reading>,
    pub(crate) database: Link,
    pub(crate) lease: Link,
    pub(crate) bucket: Link,
    /// The database of its current process.
    pub(crate) site: Site,
    /// Whose address that process uses for it, if not its own.
    pub(crate) address: Option<Site>,
    /// The store that it reaches at every address.
    pub(crate) mount: Option<Site>,
    /// Whether the machine is paused.
    pub(crate) frozen: bool,
    /// Until then, a fault may delay the machine's replies by seconds.
    pub(crate) disturbed_until: Nanos,
    /// The number of its current process.
    pub(crate) starts: u64,
    /// Whether that process has moved its election from PicoMQ's lease row to Aedile's own.
    pub(crate) relocated: bool,
}

/// The error returned when a request or its reply is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lost;

/// All simulation state outside the machines' processes.
pub struct World {
    /// The current simulated time.
    pub now: Nanos,
    queue: BTreeMap<(Nanos, u64), Event>,
    sequence: u64,
    pub(crate) random: Random,
    pub(crate) machines: Vec<Machine>,
    pub(crate) database: Database,
    pub(crate) application: Application,
    pub(crate) effects: Effects,
    pub(crate) bucket: Bucket,
    /// Replaces `bucket` in a scenario that needs the dates and versions of all keys.
    pub(crate) dated_bucket: Option<aedile_tests_s3::Versioned>,
    pub(crate) sites: Sites,
    /// Whether `truth` follows the database. It cannot once that is replaced, or one of several.
    pub(crate) has_one_history: bool,
    pub(crate) truth: Truth,
    /// What the operator has asked for, in a plan with commands.
    pub(crate) model: Option<Model>,
    /// The ticks of the jobs, in a scenario that checks them.
    pub(crate) journal: Option<Journal>,
    /// What the machines have done, oldest first, in a scenario that checks it.
    pub(crate) acts: Option<Vec<acts::Entry>>,
    /// How often each kind of fault took effect.
    pub fired: BTreeMap<&'static str, u64>,
    pub(crate) wakes: Vec<(usize, Waker)>,
    trace: Fnv,
    /// Whether to print every event.
    pub(crate) verbose: bool,
    /// Whether the client workload has stopped.
    pub(crate) resting: bool,
    /// Whether PicoMQ has stopped cleaning and taking snapshots.
    pub(crate) stalled: bool,
    /// The number of failovers.
    pub(crate) failovers: u64,
    /// Authority is not checked before this time, because a holder may not know that it has
    /// lost the lease.
    pub(crate) unjudged: Nanos,
    /// The index of the PicoMQ node's machine. Lower indices are Aedile nodes.
    pub(crate) native: usize,
    /// Pending machine lifecycle commands.
    pub(crate) orders: Vec<Order>,
    /// The row that elects Aedile's leader.
    pub(crate) row: LeaseName,
    /// Maps lease holder names to their machine and the number of its process.
    pub(crate) holders: BTreeMap<String, (usize, u64)>,
    /// Maps plugins to their named leases.
    pub(crate) plugin_leases: BTreeMap<String, String>,
    /// When an Aedile node last acquired or renewed the lease.
    pub(crate) renewed: Nanos,
    /// When the fault phase ended.
    pub(crate) healed: Nanos,
    /// When the lease was last taken, and by whom.
    pub(crate) taken: Option<(Nanos, usize)>,
}

impl fmt::Debug for World {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("World")
            .field("now", &self.now)
            .finish_non_exhaustive()
    }
}

/// A hash that is the same in every process.
struct Fnv(u64);

impl Hasher for Fnv {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = (self.0 ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3);
        }
    }
}

impl World {
    pub(crate) fn new(plan: &Plan, mut random: Random) -> Self {
        Self {
            now: 0,
            queue: BTreeMap::new(),
            sequence: 0,
            database: Database::default(),
            application: Application::default(),
            effects: Effects::default(),
            bucket: Bucket::new(plan.jobs),
            dated_bucket: None,
            sites: Sites::default(),
            has_one_history: true,
            truth: Truth::new(plan),
            model: plan.setup.as_ref().map(|setup| Model::new(plan, setup)),
            journal: None,
            acts: None,
            random: random.fork(),
            machines: Vec::new(),
            fired: BTreeMap::new(),
            wakes: Vec::new(),
            trace: Fnv(0xcbf2_9ce4_8422_2325),
            verbose: false,
            resting: plan.setup.is_some(),
            stalled: false,
            failovers: 0,
            unjudged: 0,
            native: plan.nodes,
            orders: Vec::new(),
            row: LeasePolicy::of(plan.dialect).row(),
            holders: BTreeMap::new(),
            plugin_leases: crate::node::leases(plan),
            renewed: 0,
            healed: 0,
            taken: None,
        }
    }

    /// Records that a new process starts on a machine.
    pub(crate) fn boots(&mut self, machine: usize) {
        let machine = &mut self.machines[machine];
        machine.site = self.sites.database;
        machine.address = self.sites.address;
        machine.relocated = false;
        machine.starts += 1;
    }

    pub(crate) fn schedule(&mut self, when: Nanos, event: Event) -> (Nanos, u64) {
        self.sequence += 1;
        let queue_key = (when.max(self.now), self.sequence);
        self.queue.insert(queue_key, event);
        queue_key
    }

    pub(crate) fn cancel(&mut self, queue_key: (Nanos, u64)) -> Option<Event> {
        self.queue.remove(&queue_key)
    }

    /// Schedules `act` to run after `wait`.
    pub(crate) fn after(&mut self, wait: Duration, act: impl FnOnce(&mut World) + Send + 'static) {
        self.schedule(self.now + nanos(wait), Event::Act(Box::new(act)));
    }

    /// Removes the next event and advances time to it, unless it is due after `end`.
    pub(crate) fn next(&mut self, end: Nanos) -> Option<Event> {
        let (&(when, _), _) = self.queue.first_key_value()?;
        if when > end {
            return None;
        }
        let (_, event) = self.queue.pop_first()?;
        self.advance(when);
        Some(event)
    }

    pub(crate) fn advance(&mut self, now: Nanos) {
        self.now = self.now.max(now);
        for machine in &self.machines {
            machine.reading.advance(self.now);
        }
    }

    /// Records that a fault took effect.
    pub(crate) fn fired(&mut self, what: &'static str) {
        *self.fired.entry(what).or_default() += 1;
        self.note("fault", &what);
    }

    /// Adds an event to the trace, which the same seed must reproduce.
    pub(crate) fn note(&mut self, kind: &str, what: &(impl Hash + fmt::Debug)) {
        (self.now, kind).hash(&mut self.trace);
        what.hash(&mut self.trace);
        if self.verbose {
            let mut line = String::new();
            let seconds = self.now as f64 / 1e9;
            // Writing to a string does not fail.
            let _ = write!(line, "{seconds:10.6} {kind} {what:?}");
            eprintln!("{line}");
        }
    }

    /// Returns the hash of all events so far.
    pub(crate) fn trace(&self) -> u64 {
        self.trace.finish()
    }

    /// The database's clock.
    pub(crate) fn database_ms(&self) -> i64 {
        crate::clock::EPOCH_MS + (self.now / 1_000_000) as i64 + self.database.off_ms
    }

    fn link(&self, machine: usize, server: Server) -> Link {
        let machine = &self.machines[machine];
        match server {
            Server::Database => machine.database,
            Server::Lease => machine.lease,
            Server::Bucket => machine.bucket,
        }
    }

    /// Chooses the delays of a request and its reply. `None` means that the message is
    /// lost.
    fn route(&mut self, machine: usize, server: Server) -> (Option<Duration>, Option<Duration>) {
        let link = self.link(machine, server);
        if link.cut {
            self.fired(match server {
                Server::Database => "cut off from the database",
                Server::Lease => "the lease's connection hangs",
                Server::Bucket => "cut off from the store",
            });
            return (None, None);
        }
        let (least, most) = match server {
            Server::Database | Server::Lease => {
                (Duration::from_micros(100), Duration::from_millis(1))
            }
            Server::Bucket => (Duration::from_millis(1), Duration::from_millis(12)),
        };
        let mut way = || {
            let own = self.random.between(least, most);
            if link.slow.is_zero() {
                own
            } else {
                own + self.random.between(Duration::ZERO, link.slow)
            }
        };
        let (there, back) = (way(), way() + link.latency);
        if !link.slow.is_zero() {
            self.fired("slow");
        }
        if link.lossy > 0 && self.random.in_thousand(link.lossy) {
            return match self.random.below(3) {
                0 => {
                    self.fired("request lost");
                    (None, None)
                }
                1 => {
                    self.fired("reply lost after the commit");
                    (Some(there), None)
                }
                _ => {
                    self.fired("reply late");
                    (Some(there), Some(back + Duration::from_millis(700)))
                }
            };
        }
        (Some(there), Some(back))
    }
}

/// The [`World`] behind a lock, shared by all simulated components.
pub struct Shared {
    world: Mutex<World>,
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shared").finish_non_exhaustive()
    }
}

impl Shared {
    pub(crate) fn new(world: World) -> Self {
        Self {
            world: Mutex::new(world),
        }
    }

    /// The port of the machine that is running.
    pub(crate) fn caller(self: &Arc<Self>) -> Port {
        Port {
            shared: self.clone(),
            machine: crate::ticks::machine(),
        }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, World> {
        self.world.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A machine's interface to the simulated network.
#[derive(Clone, Debug)]
pub struct Port {
    pub(crate) shared: Arc<Shared>,
    pub(crate) machine: usize,
}

/// Holds the reply to a pending request.
struct Slot<R> {
    answer: Option<Result<R, Lost>>,
    waker: Option<Waker>,
}

impl Port {
    /// Runs `act` on a server and waits for the reply. If a message is lost, the call
    /// either fails quickly or never returns. The server may still run `act` after the
    /// future is dropped.
    pub(crate) async fn ask<R: Send + 'static>(
        &self,
        server: Server,
        act: impl FnOnce(&mut World) -> R + Send + 'static,
    ) -> Result<R, Lost> {
        let slot = Arc::new(Mutex::new(Slot {
            answer: None,
            waker: None,
        }));
        self.send(server, slot.clone(), act);
        poll_fn(|context| {
            let mut slot = slot.lock().unwrap_or_else(PoisonError::into_inner);
            match slot.answer.take() {
                Some(answer) => Poll::Ready(answer),
                None => {
                    slot.waker = Some(context.waker().clone());
                    Poll::Pending
                }
            }
        })
        .await
    }

    fn send<R: Send + 'static>(
        &self,
        server: Server,
        slot: Arc<Mutex<Slot<R>>>,
        act: impl FnOnce(&mut World) -> R + Send + 'static,
    ) {
        let machine = self.machine;
        let mut world = self.shared.lock();
        let (there, back) = world.route(machine, server);
        world.note("sends", &(machine, server, there, back));
        // A broken connection reports an error; a partitioned one hangs.
        let breaks = world.random.in_thousand(500);
        let deliver = move |world: &mut World, answer: Result<R, Lost>| {
            let mut slot = slot.lock().unwrap_or_else(PoisonError::into_inner);
            slot.answer = Some(answer);
            if let Some(waker) = slot.waker.take() {
                world.wakes.push((machine, waker));
            }
        };
        let Some(there) = there else {
            if breaks {
                world.after(Duration::from_millis(2), move |world| {
                    deliver(world, Err(Lost))
                });
            }
            return;
        };
        let site = world.machines[machine].site;
        let failovers =
            move |world: &mut World| world.in_database(site, |server| server.database.failovers);
        let failovers_before = failovers(&mut world);
        world.after(there, move |world| {
            if server != Server::Bucket && failovers(world) != failovers_before {
                return deliver(world, Err(Lost));
            }
            let answer = world.in_database(site, act);
            match back {
                Some(back) => world.after(back, move |world| deliver(world, Ok(answer))),
                None if breaks => {
                    world.after(Duration::from_millis(2), move |world| {
                        deliver(world, Err(Lost))
                    });
                }
                None => {}
            }
        });
    }
}
