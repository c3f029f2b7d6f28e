//! Lease contenders for tests, and direct access to the lease row.

mod held;

mod skewed;

use std::sync::Arc;
use std::time::Duration;

use aedile_clock::{BootInstant, SharedClock, StoppableClock, SystemClock, watch};
use aedile_lease::{Authority, Keeper, Leadership, LeaseName, LeaseOptions, Term};

use crate::databases::Raw;

pub use held::Held;

pub use skewed::Skewed;

/// The lease TTL in tests. An attempt gets a fifth of it, which must be enough to connect on a
/// busy machine.
pub const TTL: Duration = Duration::from_secs(4);
/// The timeout for every wait in a test.
pub const LIMIT: Duration = Duration::from_secs(30);

/// The system clock.
pub fn clock() -> SharedClock {
    Arc::new(SystemClock)
}

/// Contender options with [`TTL`] and the smallest allowed margin.
pub fn options(url: &str, node: &str) -> LeaseOptions {
    let mut options = LeaseOptions::new(url, node).with_ttl(TTL);
    options.margin = TTL / 10;
    options
}

/// A contender whose poll interval far exceeds [`LIMIT`], so that it has to rely on release
/// notifications and on the expiry in the row.
pub fn rarely_polling(url: &str, node: &str) -> LeaseOptions {
    let mut options = LeaseOptions::new(url, node).with_ttl(Duration::from_secs(300));
    options.interval = Duration::from_secs(250);
    options.timeout = Some(Duration::from_secs(5));
    options
}

/// Whether `AEDILE_LONG=1` selects the full-length version of a test.
pub fn long_run() -> bool {
    std::env::var_os("AEDILE_LONG").is_some_and(|value| value == "1")
}

/// Options for a named lease, which PicoMQ nodes do not contend for.
pub fn named(url: &str, node: &str, lease: &str) -> LeaseOptions {
    let mut options = options(url, node);
    options.name = LeaseName::Named(lease.to_owned());
    options
}

/// A lease keeper and the leadership status that it publishes.
#[derive(Debug)]
pub struct Node {
    keeper: Keeper,
    leadership: watch::Receiver<Leadership>,
    clock: SharedClock,
    /// The keeper's clock, unless the test supplied one.
    stoppable: Option<Arc<StoppableClock>>,
}

impl Node {
    /// Starts a node that is not yet eligible for the lease.
    ///
    /// # Panics
    /// The keeper cannot start.
    pub fn idle(options: LeaseOptions) -> Self {
        let stoppable = Arc::new(StoppableClock::default());
        let keeper = Keeper::start(options, stoppable.clone()).expect("a keeper");
        Self {
            stoppable: Some(stoppable),
            ..Self::of(keeper, clock())
        }
    }

    /// Like [`Node::idle`], with a custom clock.
    ///
    /// # Panics
    /// The keeper cannot start.
    pub fn idle_by(options: LeaseOptions, clock: SharedClock) -> Self {
        let keeper = Keeper::start(options, clock.clone()).expect("a keeper");
        Self::of(keeper, clock)
    }

    /// Wraps a running keeper.
    pub fn of(keeper: Keeper, clock: SharedClock) -> Self {
        let leadership = keeper.leadership();
        Self {
            keeper,
            leadership,
            clock,
            stoppable: None,
        }
    }

    /// Starts a node that contends for the lease.
    ///
    /// # Panics
    /// The keeper cannot start.
    pub fn start(options: LeaseOptions) -> Self {
        let node = Self::idle(options);
        node.fit();
        node
    }

    /// The node's keeper.
    pub fn keeper(&self) -> &Keeper {
        &self.keeper
    }

    /// Makes the node eligible for the lease.
    pub fn fit(&self) {
        self.keeper.set_eligible(Ok(()));
    }

    /// Makes the node ineligible for the lease.
    pub fn make_ineligible(&self) {
        self.keeper.set_eligible(Err("unfit".to_owned()));
    }

    /// The current leadership status.
    pub fn now(&self) -> Leadership {
        self.leadership.borrow().clone()
    }

    /// Waits until the leadership status satisfies `wanted`.
    ///
    /// # Panics
    /// The wait exceeds [`LIMIT`].
    pub async fn until(
        &mut self,
        what: &str,
        wanted: impl FnMut(&Leadership) -> bool,
    ) -> Leadership {
        let wait = self.leadership.wait_for(wanted);
        let found = match self.clock.timeout(LIMIT, wait).await {
            Ok(found) => Some(found.expect("the keeper is there").clone()),
            Err(_) => None,
        };
        found.unwrap_or_else(|| panic!("no {what} within {LIMIT:?}: {:?}", self.now()))
    }

    /// Waits until the node holds the lease.
    ///
    /// # Panics
    /// The wait exceeds [`LIMIT`].
    pub async fn term(&mut self) -> (Term, Authority) {
        let held = self.until("term", |now| now.holding().is_some()).await;
        let (term, authority) = held.holding().expect("a term");
        (term.clone(), authority.clone())
    }

    /// Waits until the node no longer holds the lease.
    ///
    /// # Panics
    /// The wait exceeds [`LIMIT`].
    pub async fn lost(&mut self) -> Leadership {
        self.until("end", |now| now.holding().is_none()).await
    }

    /// Waits until the node is a follower and has read the lease row.
    ///
    /// # Panics
    /// The wait exceeds [`LIMIT`].
    pub async fn following(&mut self) {
        self.until("following", |now| {
            matches!(now, Leadership::Follower { seen: Some(_) })
        })
        .await;
    }

    /// Ends the term as the keeper's owner would once its ticks have ended: becomes ineligible,
    /// then releases the lease.
    pub async fn hand_over(&self, term: &Term) {
        self.make_ineligible();
        self.keeper.release(term).await;
    }

    /// Stops the keeper.
    pub async fn stop(self) {
        self.keeper.stop().await;
    }

    /// Checks that the term ends at its authority's deadline, and returns the next status.
    ///
    /// # Panics
    /// As [`Node::ends_by`].
    pub async fn ends_on_time(&mut self, authority: &Authority) -> Leadership {
        self.ends_by(authority, || authority.until()).await
    }

    /// Stops the keeper's clock at `deadline`, waits until the authority's waiters are woken
    /// and the end of its term is published, and returns the next status.
    ///
    /// # Panics
    /// The term outlasts the deadline, or the node has a custom clock.
    pub async fn ends_by(
        &mut self,
        authority: &Authority,
        deadline: impl Fn() -> BootInstant,
    ) -> Leadership {
        let stoppable = self
            .stoppable
            .clone()
            .expect("a node with the default clock");
        let limit = self.clock.boot() + LIMIT;
        let mut ended = std::pin::pin!(authority.ended());
        loop {
            // A renewal that was already in flight can still move the deadline.
            stoppable.stop_at(deadline());
            tokio::select! {
                biased;
                () = &mut ended => break,
                () = self.clock.sleep(Duration::from_millis(10)) => {}
            }
            assert!(self.clock.boot() < limit, "the term outlasted its deadline");
        }
        // The node may already have opened its next term.
        let over = |now: &Leadership| now.holding().is_none_or(|(_, next)| next.holds());
        let status = self.until("end of the term", over).await;
        stoppable.resume();
        status
    }

    /// The current time on the boot clock.
    pub fn boot(&self) -> BootInstant {
        self.clock.boot()
    }
}

/// A lease row as stored in the database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseRow {
    /// The lease holder.
    pub holder: String,
    /// The lease epoch.
    pub epoch: i64,
    /// The expiry time, in Unix milliseconds.
    pub expires_at_ms: i64,
}

impl LeaseRow {
    /// Checks that this row cannot delay a takeover by more than [`TTL`].
    ///
    /// # Panics
    /// The row expires later.
    pub fn assert_expires_within_ttl(&self) {
        let left = u128::try_from(self.expires_at_ms - wall_ms()).unwrap_or(0);
        assert!(left <= TTL.as_millis(), "{self:?} expires in {left} ms");
    }

    /// Checks that this row has expired, which must precede a takeover.
    ///
    /// # Panics
    /// The row has not expired.
    pub fn assert_expired(&self) {
        assert!(wall_ms() >= self.expires_at_ms, "{self:?} has not expired");
    }
}

/// Reads the lease row shared with PicoMQ, if it exists.
///
/// # Panics
/// A query fails.
pub async fn shared_row(raw: &mut Raw) -> Option<LeaseRow> {
    row(raw, "meta_lease WHERE id = 0").await
}

/// Reads the lease row selected by `from`, a table name followed by a `WHERE` clause.
///
/// # Panics
/// A query fails.
pub async fn row(raw: &mut Raw, from: &str) -> Option<LeaseRow> {
    let holder = raw.texts(&format!("SELECT holder FROM {from}")).await;
    let numbers = raw
        .integers(&format!(
            "SELECT epoch FROM {from} UNION ALL SELECT expires_at_ms FROM {from}"
        ))
        .await
        .expect("numbers");
    let holder = holder.expect("a holder").into_iter().next()?;
    Some(LeaseRow {
        holder,
        epoch: numbers[0],
        expires_at_ms: numbers[1],
    })
}

/// Makes the leases selected by `rows`, a table name with an optional `WHERE` clause, expire now.
///
/// # Panics
/// The update fails.
pub async fn expire(raw: &mut Raw, rows: &str) {
    let (table, condition) = rows.split_once(' ').unwrap_or((rows, ""));
    let sql = format!("UPDATE {table} SET expires_at_ms = 1 {condition}");
    raw.run(&sql).await.expect("an update");
}

/// The wall clock, as PicoMQ reads it.
pub fn wall_ms() -> i64 {
    clock().unix().0
}

/// A simulated PicoMQ node that runs the same statements as PicoMQ's lease keeper.
#[derive(Debug)]
pub struct Native {
    raw: Raw,
    holder: String,
}

impl Native {
    /// Creates a node that has not yet tried to acquire the lease.
    pub fn new(raw: Raw, holder: &str) -> Self {
        Self {
            raw,
            holder: holder.to_owned(),
        }
    }

    /// Tries to acquire the lease. Returns whether it succeeded.
    ///
    /// # Panics
    /// A query fails.
    pub async fn acquire(&mut self, ttl: Duration) -> bool {
        let (now, holder) = (wall_ms(), self.holder.clone());
        let until = now + i64::try_from(ttl.as_millis()).expect("short");
        let before = shared_row(&mut self.raw).await.expect("a row");
        self.run(&format!(
            "UPDATE meta_lease SET holder = '{holder}', epoch = epoch + 1, \
             expires_at_ms = {until} \
             WHERE id = 0 AND (expires_at_ms < {now} OR holder = '{holder}')"
        ))
        .await;
        let after = shared_row(&mut self.raw).await.expect("a row");
        after.holder == holder && after.epoch > before.epoch
    }

    /// Tries to renew the lease at `epoch`. Returns whether the node still holds it.
    ///
    /// # Panics
    /// A query fails.
    pub async fn renew(&mut self, epoch: i64, ttl: Duration) -> bool {
        let (now, holder) = (wall_ms(), self.holder.clone());
        let until = now + i64::try_from(ttl.as_millis()).expect("short");
        self.run(&format!(
            "UPDATE meta_lease SET expires_at_ms = {until} WHERE id = 0 \
             AND holder = '{holder}' AND epoch = {epoch} AND expires_at_ms >= {now}"
        ))
        .await;
        let after = shared_row(&mut self.raw).await.expect("a row");
        after.holder == holder && after.epoch == epoch && after.expires_at_ms == until
    }

    async fn run(&mut self, sql: &str) {
        self.raw.run(sql).await.expect("a statement");
    }
}
