//! The keeper on a real file, with a connection that misbehaves on demand.

mod errors;
mod group;
mod suspend;

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;

use aedile_clock::{SharedClock, StoppableClock, SystemClock, watch};
use async_trait::async_trait;
use tempfile::TempDir;

use crate::protocol::{Request, Row};
use crate::store::{self, Connector, Session, StoreError};
use crate::{Authority, Keeper, Leadership, LeaseOptions, Term, holder};

const LIMIT: Duration = Duration::from_secs(20);
const TICK: Duration = Duration::from_millis(1);

/// What the next renewal does instead of renewing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Fault {
    #[default]
    None,
    /// It never answers.
    Hang,
    /// It blocks the keeper's whole thread.
    Block,
    /// It panics.
    Panic,
}

#[derive(Default)]
struct Switch {
    fault: Mutex<Fault>,
    changed: Condvar,
    fired: AtomicUsize,
}

impl Switch {
    fn set(&self, fault: Fault) {
        *self.fault.lock().unwrap_or_else(PoisonError::into_inner) = fault;
        self.changed.notify_all();
    }

    fn get(&self) -> Fault {
        *self.fault.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn block(&self) {
        let mut fault = self.fault.lock().unwrap_or_else(PoisonError::into_inner);
        while *fault == Fault::Block {
            fault = self
                .changed
                .wait(fault)
                .unwrap_or_else(PoisonError::into_inner);
        }
    }
}

struct Faulty {
    inner: Box<dyn Connector>,
    switch: Arc<Switch>,
}

struct FaultySession {
    inner: Box<dyn Session>,
    switch: Arc<Switch>,
}

#[async_trait]
impl Connector for Faulty {
    async fn connect(&self) -> Result<Box<dyn Session>, StoreError> {
        Ok(Box::new(FaultySession {
            inner: self.inner.connect().await?,
            switch: self.switch.clone(),
        }))
    }
}

#[async_trait]
impl Session for FaultySession {
    async fn perform(&mut self, request: &Request) -> Result<Option<Row>, StoreError> {
        let fault = self.switch.get();
        if fault != Fault::None && matches!(request, Request::Renew { .. }) {
            self.switch.fired.fetch_add(1, Ordering::Relaxed);
            match fault {
                Fault::None => {}
                Fault::Hang => std::future::pending().await,
                Fault::Block => self.switch.block(),
                Fault::Panic => panic!("injected"),
            }
        }
        self.inner.perform(request).await
    }

    async fn announced(&mut self) -> Result<(), StoreError> {
        self.inner.announced().await
    }
}

struct Fixture {
    _directory: TempDir,
    clock: SharedClock,
    keeper_clock: Arc<StoppableClock>,
    switch: Arc<Switch>,
    keeper: Keeper,
    leadership: watch::Receiver<Leadership>,
}

impl Fixture {
    fn start() -> Self {
        let directory = TempDir::new().expect("a directory");
        let url = format!("sqlite:{}", directory.path().join("meta.db").display());
        let mut options = LeaseOptions::new(url, "n").with_ttl(Duration::from_secs(1));
        options.margin = Duration::from_millis(100);
        let clock: SharedClock = Arc::new(SystemClock);
        let holder = holder::unique("n", &aedile_clock::SystemClock).expect("random");
        let inner = store::connector(&options, &holder).expect("a connector");
        let switch = Arc::<Switch>::default();
        let faulty = Box::new(Faulty {
            inner,
            switch: switch.clone(),
        });
        let keeper_clock = Arc::<StoppableClock>::default();
        let keeper =
            Keeper::start_on(options, keeper_clock.clone(), holder, faulty).expect("a keeper");
        let leadership = keeper.leadership();
        Self {
            _directory: directory,
            clock,
            keeper_clock,
            switch,
            keeper,
            leadership,
        }
    }

    async fn until(&mut self, what: &str, wanted: impl FnMut(&Leadership) -> bool) -> Leadership {
        let found = self
            .clock
            .timeout(LIMIT, self.leadership.wait_for(wanted))
            .await;
        let found = found.unwrap_or_else(|_| panic!("no {what} in time"));
        found.expect("the keeper is there").clone()
    }

    async fn lead(&mut self) -> (Term, Authority) {
        self.keeper.set_eligible(Ok(()));
        let held = self
            .until("term", |leadership| leadership.holding().is_some())
            .await;
        let (term, authority) = held.holding().expect("a term");
        (term.clone(), authority.clone())
    }

    /// Injects a fault, and checks that waiters wake and the loss of leadership is published
    /// while the keeper's clock is stopped at the authority's deadline.
    async fn ends_on_time(&mut self, fault: Fault) {
        let (_, authority) = self.lead().await;
        self.switch.set(fault);
        let ended = async {
            let mut ended = std::pin::pin!(authority.ended());
            loop {
                // A renewal that was already in flight can still move the deadline.
                self.keeper_clock.stop_at(authority.until());
                if self.clock.timeout(TICK, &mut ended).await.is_ok() {
                    break;
                }
            }
        };
        let ended = self.clock.timeout(LIMIT, ended).await;
        ended.expect("the term ends at its deadline");
        if fault == Fault::Block {
            // Only the watchdog can publish, and it first gives the keeper a short grace period.
            assert!(crate::publisher::GRACE <= Duration::from_millis(50));
            self.keeper_clock.resume();
        }
        self.until("loss", |leadership| leadership.holding().is_none())
            .await;
        assert!(self.switch.fired.load(Ordering::Relaxed) > 0, "it fired");
        assert!(!authority.holds());
        self.keeper_clock.resume();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn kubernetes_65090_a_renewal_that_hangs_ends_the_term_in_time() {
    let mut fixture = Fixture::start();
    fixture.ends_on_time(Fault::Hang).await;
    assert!(fixture.switch.fired.load(Ordering::Relaxed) >= 2);
    let now = fixture.leadership.borrow().clone();
    assert!(matches!(now, Leadership::Unreachable { .. }), "{now:?}");
    fixture.switch.set(Fault::None);
    fixture.lead().await;
    fixture.keeper.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn river_695_a_keeper_whose_thread_is_blocked_ends_the_term_in_time() {
    let mut fixture = Fixture::start();
    fixture.ends_on_time(Fault::Block).await;
    let now = fixture.leadership.borrow().clone();
    assert!(matches!(now, Leadership::Unreachable { .. }), "{now:?}");
    fixture.switch.set(Fault::None);
    let (term, _) = fixture.lead().await;
    assert_eq!(term.epoch, 2);
    fixture.keeper.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn etcd_6922_a_keeper_that_dies_reads_as_not_leading() {
    let mut fixture = Fixture::start();
    let (_, authority) = fixture.lead().await;
    fixture.switch.set(Fault::Panic);
    fixture
        .clock
        .timeout(LIMIT, authority.ended())
        .await
        .expect("it ends");
    // The authority can lapse first, while the thread is still unwinding.
    fixture
        .until(
            "death",
            |now| matches!(now, Leadership::Unreachable { error, .. } if error.contains("died")),
        )
        .await;
    // Neither call waits for the dead thread.
    fixture.keeper.set_eligible(Ok(()));
    fixture.keeper.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dropped_keeper_ends_its_term_at_once_and_releases_nothing() {
    let mut fixture = Fixture::start();
    let (_, authority) = fixture.lead().await;
    drop(fixture.keeper);
    assert!(!authority.holds());
    assert!(fixture.leadership.borrow().holding().is_none());
    let mut closed = fixture.leadership;
    // Both threads end: the last sender is gone.
    fixture
        .clock
        .timeout(LIMIT, async { while closed.changed().await.is_ok() {} })
        .await
        .expect("the threads end");
}

#[tokio::test(flavor = "multi_thread")]
async fn stop_is_answered_while_a_request_hangs() {
    let mut fixture = Fixture::start();
    let (_, authority) = fixture.lead().await;
    fixture.switch.set(Fault::Hang);
    while fixture.switch.fired.load(Ordering::Relaxed) == 0 {
        fixture.clock.sleep(Duration::from_millis(1)).await;
    }
    let deadline = fixture.clock.boot() + Duration::from_secs(2);
    fixture.keeper_clock.stop_at(deadline);
    let stopped = fixture.clock.timeout(LIMIT, fixture.keeper.stop()).await;
    stopped.expect("it stops by the deadline");
    assert!(!authority.holds());
}
