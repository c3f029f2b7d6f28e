//! A thousand hangs: whatever stands still, an authority is over in time, for who
//! asks and for who waits.

use std::sync::{Arc, mpsc};
use std::time::Duration;

use aedile_clock::BootInstant;
use aedile_lease::{Authority, LeaseOptions};
use aedile_tests_support::databases::{Database, Kind, Raw};
use aedile_tests_support::leases::{Held, LIMIT, Node, Proxy, clock, named, wall_ms};
use tokio::runtime;
use tokio::task::JoinSet;

/// How late an end may be seen.
const TARGET: Duration = Duration::from_millis(50);

const MARGIN: Duration = Duration::from_millis(200);

/// Leases of each kind that hang at the same time, and how often.
const LEASES: usize = 10;
const ROUNDS: usize = 25;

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

/// One test, as all of it is waiting: a thousand ends.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_authority_ends_whatever_hangs() {
    tokio::join!(
        hangs(Hang::Network),
        hangs(Hang::Statement),
        hangs(Hang::Keeper),
        hangs(Hang::Workers),
    );
}

/// One end: when it was promised for, when the authority last held for who asks,
/// and when it had ended for who waits.
#[derive(Clone, Copy, Debug)]
struct End {
    promised: BootInstant,
    last_held_ms: i64,
    waited: BootInstant,
}

/// Watch authorities until all are over. Also how late the machine's own timers
/// were meanwhile.
async fn watch(authorities: &[Authority], mut ends: Vec<End>) -> (Vec<End>, Duration) {
    let clock = clock();
    let mut waits = JoinSet::new();
    for (place, authority) in authorities.iter().cloned().enumerate() {
        let clock = clock.clone();
        waits.spawn(async move {
            authority.ended().await;
            (place, clock.boot())
        });
    }
    let (mut late, limit) = (Duration::ZERO, clock.boot() + LIMIT);
    loop {
        let mut any = false;
        for (end, authority) in ends.iter_mut().zip(authorities) {
            end.promised = end.promised.max(authority.until());
            let now = wall_ms();
            if authority.holds() {
                end.last_held_ms = now;
                any = true;
            }
        }
        if !any {
            break;
        }
        let due = clock.boot() + READ;
        assert!(due < limit, "an authority never ends");
        clock.sleep_until(due).await;
        late = late.max(clock.boot().since(due));
    }
    while let Some(waited) = waits.join_next().await {
        let (place, at) = waited.expect("a wait");
        ends[place].waited = at;
    }
    (ends, late)
}

/// A term of this node that has not ended yet, and what is known of its end.
async fn begun(node: &mut Node) -> (Authority, End) {
    loop {
        let (_, authority) = node.term().await;
        let promised = authority.until();
        if promised > BootInstant::default() {
            let end = End {
                promised,
                last_held_ms: 0,
                waited: promised,
            };
            return (authority, end);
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
        let (read, told) = mpsc::channel();
        let (tell, held) = mpsc::channel();
        runtime.spawn(async move {
            // On purpose: nothing else runs here meanwhile.
            let _ = told.recv();
            let held = authorities.iter().filter(|one| one.holds()).count();
            let _ = tell.send(held);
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
    let mut options = named(url, "n", &format!("job{lease}"));
    options.margin = MARGIN;
    options
}

/// When each lease lapses by its row.
async fn expiries(raw: &mut Raw) -> Vec<i64> {
    let rows = "SELECT expires_at_ms FROM aedile_lease ORDER BY substr(name, 4)::int";
    raw.integers(rows).await.expect("the rows")
}

/// The middle, the 99th percentile and the greatest.
fn spread(mut of: Vec<i64>) -> String {
    of.sort_unstable();
    let at = |part: usize| of[(of.len() * part / 100).min(of.len() - 1)];
    format!("{} / {} / {} ms", at(50), at(99), of[of.len() - 1])
}

async fn hangs(hang: Hang) {
    let database = Database::create(Kind::Postgres).await.expect("a database");
    let mut raw = database.raw().await.expect("a connection");
    let (host, port) = database.address().expect("a server");
    let proxy = Proxy::start(&host, port).await.expect("a proxy");
    let url = database.url_by("127.0.0.1", proxy.port()).expect("a URL");
    let clocks = vec![(); LEASES].into_iter().map(|()| Held::default());
    let clocks: Vec<Held> = clocks.collect();
    let mut nodes: Vec<Node> = clocks
        .iter()
        .enumerate()
        .map(|(lease, clock)| Node::idle_by(options(&url, lease), Arc::new(clock.clone())))
        .collect();
    nodes.iter().for_each(Node::fit);
    let (mut read, mut waited) = (Vec::new(), Vec::new());
    for _ in 0..ROUNDS {
        let (mut authorities, mut ends) = (Vec::new(), Vec::new());
        for node in &mut nodes {
            let (authority, end) = begun(node).await;
            authorities.push(authority);
            ends.push(end);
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
        let (ends, late) = watch(&authorities, ends).await;
        for (node, end) in nodes.iter_mut().zip(&ends) {
            node.lost().await;
            let took = end.waited.since(end.promised).saturating_sub(late);
            waited.push(i64::try_from(took.as_millis()).expect("short"));
        }
        // By the row, which knows nothing of the keeper's clock.
        let margin = i64::try_from(MARGIN.as_millis()).expect("short");
        for (end, expiry) in ends.iter().zip(expiries(&mut raw).await) {
            read.push(end.last_held_ms - (expiry - margin));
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
    let target = i64::try_from(TARGET.as_millis()).expect("short");
    for (what, late) in [("read", &read), ("waited for", &waited)] {
        let good = late.iter().filter(|&&late| late <= target).count();
        println!(
            "{hang:?} hangs: the end is {what} after {}; {good} of {} within {TARGET:?}",
            spread(late.clone()),
            late.len()
        );
        // Whoever asks reads a clock. Whoever waits is woken, which takes the
        // machine as long as it takes.
        let least = if what == "read" {
            late.len()
        } else {
            late.len() / 2
        };
        assert!(good >= least, "{what}: {late:?}");
    }
    for node in nodes {
        node.stop().await;
    }
}
