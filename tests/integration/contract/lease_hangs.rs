//! Whatever hangs, an authority ends a margin before its row expires and wakes its waiters.

use std::sync::{Arc, mpsc};
use std::time::Duration;

use aedile_lease::{Authority, LeaseOptions};
use aedile_tests_support::databases::{Database, Kind, Raw};
use aedile_tests_support::leases::{Held, LIMIT, Node, clock, long_run, named, wall_ms};
use aedile_tests_support::proxy::Proxy;
use tokio::runtime;
use tokio::task::JoinSet;

/// The tolerance for comparing the boot-time clock with the database clock.
const TOLERANCE_MS: i64 = 50;

/// How often the authorities are read.
const READ: Duration = Duration::from_millis(1);

/// What stands still.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Hang {
    /// Nothing comes through to the database, and nothing back.
    Network,
    /// The renewal waits for a lock.
    Statement,
    /// The keeper's own thread.
    Keeper,
    /// Every worker of the holder's runtime, and the network.
    Workers,
}

/// The cases run concurrently because they mostly wait. A long run ends 1,000 terms.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL"]
async fn an_authority_ends_whatever_hangs() {
    tokio::join!(
        hangs(Hang::Network),
        hangs(Hang::Statement),
        hangs(Hang::Keeper),
        hangs(Hang::Workers),
    );
}

/// Polls the authorities until all have ended and woken their waiters. Returns the last
/// Unix millisecond at which each one held.
async fn watch(authorities: &[Authority]) -> Vec<i64> {
    let clock = clock();
    let mut waits = JoinSet::new();
    for authority in authorities {
        let authority = authority.clone();
        waits.spawn(async move {
            authority.ended().await;
            assert!(!authority.holds(), "a waiter was woken early");
        });
    }
    let limit = clock.boot() + LIMIT;
    let mut last_held = vec![0; authorities.len()];
    while authorities.iter().any(Authority::holds) {
        for (last, authority) in last_held.iter_mut().zip(authorities) {
            // Read the time first, so that a stall cannot make the authority look late.
            let now = wall_ms();
            if authority.holds() {
                *last = now;
            }
        }
        assert!(clock.boot() < limit, "an authority never ends");
        clock.sleep(READ).await;
    }
    clock
        .timeout(LIMIT, waits.join_all())
        .await
        .expect("every waiter is woken");
    last_held
}

/// Waits for a term whose authority still holds.
async fn begun(node: &mut Node) -> Authority {
    loop {
        let (_, authority) = node.term().await;
        if authority.holds() {
            return authority;
        }
        node.lost().await;
    }
}

/// A runtime of one worker, which is blocked until it is told to read.
struct Blocked {
    read: mpsc::Sender<()>,
    held: mpsc::Receiver<usize>,
    runtime: runtime::Runtime,
}

impl Blocked {
    fn new(authorities: Vec<Authority>) -> Self {
        let runtime = runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .build()
            .expect("a runtime");
        let (read, reported) = mpsc::channel();
        let (sender, held) = mpsc::channel();
        runtime.spawn(async move {
            // On purpose: nothing else runs here meanwhile.
            let _ = reported.recv();
            let held = authorities.iter().filter(|one| one.holds()).count();
            let _ = sender.send(held);
        });
        Self {
            read,
            held,
            runtime,
        }
    }

    /// How many authorities hold for the worker once it goes on.
    fn held(self) -> usize {
        self.read.send(()).expect("the worker waits");
        let held = self.held.recv().expect("it reads");
        self.runtime.shutdown_background();
        held
    }
}

fn options(url: &str, lease: usize) -> LeaseOptions {
    named(url, "n", &format!("job{lease}"))
}

/// When each lease lapses by its row.
async fn expiries(raw: &mut Raw) -> Vec<i64> {
    let rows = "SELECT expires_at_ms FROM aedile_lease ORDER BY substr(name, 4)::int";
    raw.integers(rows).await.expect("the rows")
}

async fn hangs(hang: Hang) {
    let database = Database::create(Kind::Postgres).await.expect("a database");
    let mut raw = database.raw().await.expect("a connection");
    let (host, port) = database.address().expect("a server");
    let proxy = Proxy::start(&host, port).await.expect("a proxy");
    let url = database.url_by("127.0.0.1", proxy.port()).expect("a URL");
    // Many keepers that reconnect at once can keep a busy server slower than their timeout.
    let (leases, rounds) = if long_run() { (10, 25) } else { (2, 3) };
    let clocks = vec![(); leases].into_iter().map(|()| Held::default());
    let clocks: Vec<Held> = clocks.collect();
    let mut nodes: Vec<Node> = clocks
        .iter()
        .enumerate()
        .map(|(lease, clock)| Node::idle_by(options(&url, lease), Arc::new(clock.clone())))
        .collect();
    nodes.iter().for_each(Node::fit);
    for _ in 0..rounds {
        let mut authorities = Vec::new();
        for node in &mut nodes {
            authorities.push(begun(node).await);
        }
        let blocked = (hang == Hang::Workers).then(|| Blocked::new(authorities.clone()));
        match hang {
            Hang::Network | Hang::Workers => proxy.black_hole(),
            Hang::Statement => raw
                .run("BEGIN; SELECT 1 FROM aedile_lease FOR UPDATE")
                .await
                .expect("the rows are locked"),
            Hang::Keeper => clocks.iter().for_each(|clock| clock.at(1)),
        }
        let last_held = watch(&authorities).await;
        for node in &mut nodes {
            node.lost().await;
        }
        // By the row, which knows nothing of the keeper's clock.
        let margin = i64::try_from(options(&url, 0).margin.as_millis()).expect("short");
        for (last, expiry) in last_held.iter().zip(expiries(&mut raw).await) {
            let late = last - (expiry - margin);
            assert!(late <= TOLERANCE_MS, "{hang:?}: held {late} ms too long");
        }
        if let Some(blocked) = blocked {
            assert_eq!(blocked.held(), 0, "it holds for who was blocked");
        }
        match hang {
            Hang::Network | Hang::Workers => proxy.open(),
            Hang::Statement => raw.run("ROLLBACK").await.expect("the rows are free"),
            Hang::Keeper => clocks.iter().for_each(Held::let_go),
        }
    }
    for node in nodes {
        node.stop().await;
    }
}
