//! Every kind of error at every place where the keeper waits.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use aedile_clock::{SharedClock, SystemClock, watch};
use async_trait::async_trait;
use tempfile::TempDir;

use crate::protocol::{Request, Row};
use crate::store::{self, Connector, Session, StoreError};
use crate::{Authority, Keeper, Leadership, LeaseOptions, Term, holder};

const LIMIT: Duration = Duration::from_secs(60);

/// Where the keeper waits for the database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FailurePoint {
    Connect,
    Read,
    Seed,
    Acquire,
    Renew,
    Release,
    Announced,
}

const PLACES: [FailurePoint; 7] = [
    FailurePoint::Connect,
    FailurePoint::Read,
    FailurePoint::Seed,
    FailurePoint::Acquire,
    FailurePoint::Renew,
    FailurePoint::Release,
    FailurePoint::Announced,
];

/// The injected failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Injected {
    /// A closed connection or pool, or a protocol error.
    Lost,
    /// Serialization, a deadlock, a lock or a time limit of the server.
    Busy,
    /// Read-only.
    WrongRole,
    /// The table was dropped.
    Missing,
    /// No answer, ever.
    Hang,
    /// The task panics.
    Panic,
}

const HARMS: [Injected; 5] = [
    Injected::Lost,
    Injected::Busy,
    Injected::WrongRole,
    Injected::Missing,
    Injected::Hang,
];

/// The failure to inject, its location, and the remaining and fired counts.
#[derive(Debug)]
struct Plan {
    point: FailurePoint,
    injected: Injected,
    left: Mutex<u32>,
    fired: watch::Sender<u32>,
}

impl Plan {
    async fn pass(&self, point: FailurePoint) -> Result<(), StoreError> {
        if point != self.point {
            return Ok(());
        }
        {
            let mut left = self.left.lock().unwrap_or_else(PoisonError::into_inner);
            if *left == 0 {
                return Ok(());
            }
            *left -= 1;
        }
        self.fired.send_modify(|fired| *fired += 1);
        match self.injected {
            Injected::Lost => Err(StoreError::Lost("injected".to_owned())),
            Injected::Busy => Err(StoreError::Busy("injected".to_owned())),
            Injected::WrongRole => Err(StoreError::WrongRole("injected".to_owned())),
            Injected::Missing => Err(StoreError::Missing),
            Injected::Hang => std::future::pending().await,
            Injected::Panic => panic!("injected"),
        }
    }
}

struct Harmed {
    inner: Box<dyn Connector>,
    plan: Arc<Plan>,
}

struct HarmedSession {
    inner: Box<dyn Session>,
    plan: Arc<Plan>,
}

#[async_trait]
impl Connector for Harmed {
    async fn connect(&self) -> Result<Box<dyn Session>, StoreError> {
        self.plan.pass(FailurePoint::Connect).await?;
        Ok(Box::new(HarmedSession {
            inner: self.inner.connect().await?,
            plan: self.plan.clone(),
        }))
    }
}

#[async_trait]
impl Session for HarmedSession {
    async fn perform(&mut self, request: &Request) -> Result<Option<Row>, StoreError> {
        let point = match request {
            Request::Read => FailurePoint::Read,
            Request::Seed { .. } => FailurePoint::Seed,
            Request::Acquire { .. } => FailurePoint::Acquire,
            Request::Renew { .. } => FailurePoint::Renew,
            Request::Release { .. } => FailurePoint::Release,
        };
        self.plan.pass(point).await?;
        self.inner.perform(request).await
    }

    async fn announced(&mut self) -> Result<(), StoreError> {
        self.plan.pass(FailurePoint::Announced).await?;
        self.inner.announced().await
    }
}

struct Fixture {
    _directory: TempDir,
    plan: Arc<Plan>,
    keeper: Keeper,
    leadership: watch::Receiver<Leadership>,
    clock: SharedClock,
}

impl Fixture {
    fn start(point: FailurePoint, injected: Injected, times: u32) -> Self {
        let directory = TempDir::new().expect("a directory");
        let url = format!("sqlite:{}", directory.path().join("meta.db").display());
        let mut options = LeaseOptions::new(url, "n").with_ttl(Duration::from_secs(1));
        options.margin = Duration::from_millis(100);
        let clock: SharedClock = Arc::new(SystemClock);
        let holder = holder::unique("n", &aedile_clock::SystemClock).expect("random");
        let plan = Arc::new(Plan {
            point,
            injected,
            left: Mutex::new(times),
            fired: watch::Sender::new(0),
        });
        let harmed = Harmed {
            inner: store::connector(&options, &holder).expect("a connector"),
            plan: plan.clone(),
        };
        let keeper = Keeper::start_on(options, clock.clone(), holder, Box::new(harmed));
        let keeper = keeper.expect("a keeper");
        let leadership = keeper.leadership();
        keeper.set_eligible(Ok(()));
        Self {
            _directory: directory,
            plan,
            keeper,
            leadership,
            clock,
        }
    }

    fn name(&self) -> String {
        format!("{:?} at {:?}", self.plan.injected, self.plan.point)
    }

    /// Waits for a term with a higher epoch.
    async fn term_after(&mut self, epoch: u64) -> (Term, Authority) {
        let name = self.name();
        let newer = |now: &Leadership| now.holding().is_some_and(|(term, _)| term.epoch > epoch);
        let found = self
            .clock
            .timeout(LIMIT, self.leadership.wait_for(newer))
            .await
            .unwrap_or_else(|_| panic!("{name}: no term after {epoch}"))
            .expect("the keeper is there")
            .clone();
        let (term, authority) = found.holding().expect("a term");
        (term.clone(), authority.clone())
    }

    async fn fired(&self, times: u32) {
        let mut fired = self.plan.fired.subscribe();
        let reached = fired.wait_for(|fired| *fired >= times);
        let reached = self.clock.timeout(LIMIT, reached).await;
        let name = self.name();
        reached
            .unwrap_or_else(|_| panic!("{name}: it did not fire"))
            .expect("the plan is there");
    }
}

/// Checks that the keeper recovers from `times` consecutive failures at `point`.
async fn survives(point: FailurePoint, injected: Injected, times: u32) {
    let mut fixture = Fixture::start(point, injected, times);
    let (mut term, _) = fixture.term_after(0).await;
    if matches!(point, FailurePoint::Renew | FailurePoint::Announced) {
        fixture.fired(times).await;
        // If the failure ended the term, a new one is acquired.
        (term, _) = fixture.term_after(0).await;
    }
    fixture.keeper.release(&term).await;
    fixture.fired(1).await;
    let (next, authority) = fixture.term_after(term.epoch).await;
    assert!(authority.holds(), "{}: {next:?}", fixture.name());
    let name = fixture.name();
    fixture.keeper.stop().await;
    assert!(!authority.holds(), "{name}");
}

#[tokio::test(flavor = "multi_thread")]
async fn cockroach_85541_no_error_at_any_place_ends_the_contention() {
    for injected in HARMS {
        let mut trials = tokio::task::JoinSet::new();
        for point in PLACES {
            for times in [1, 3] {
                trials.spawn(survives(point, injected, times));
            }
        }
        while let Some(ended) = trials.join_next().await {
            ended.expect("it survives");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cockroach_85541_a_keeper_that_panics_at_any_place_reads_as_not_leading() {
    for point in PLACES {
        let mut fixture = Fixture::start(point, Injected::Panic, 1);
        if matches!(point, FailurePoint::Release) {
            let (term, _) = fixture.term_after(0).await;
            // The release does not wait for the dead thread either.
            fixture.keeper.release(&term).await;
        }
        fixture.fired(1).await;
        let died = |now: &Leadership| matches!(now, Leadership::Unreachable { error, .. } if error.contains("died"));
        let shown = fixture.leadership.wait_for(died);
        let shown = fixture.clock.timeout(LIMIT, shown).await;
        shown
            .unwrap_or_else(|_| panic!("{point:?}: it is not shown"))
            .expect("the board is there");
        fixture.keeper.stop().await;
    }
}
