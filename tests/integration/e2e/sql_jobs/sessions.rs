//! A session ends with its tick or seconds later, and then costs the application and other jobs
//! nothing.

use aedile_tests_support::binary::Node;
use aedile_tests_support::databases::{Database, Kind};
use aedile_tests_support::environment::BOUND;
use aedile_tests_support::inspect;
use aedile_tests_support::ledger::{Ledger, Site, database_entry};
use aedile_tests_support::proxy::Proxy;
use aedile_tests_support::wait::{clock, until};
use serde_json::json;

aedile_tests_support::for_each_database!(a_trap_in_a_transaction_commits_nothing);
aedile_tests_support::for_each_server!(
    the_wall_limit_cancels_a_statement,
    disabling_a_job_cancels_its_statement,
    stopping_a_node_cancels_its_statement,
    idle_jobs_and_followers_hold_no_connection,
    a_hanging_database_delays_only_its_own_job,
);

const JOB: &str = "ledger.job";
/// With this, no time limit can be what ends a statement.
const LONG_WALL: &str = "--limit=wall=1h";

/// A leader whose job runs on demand.
struct Fixture {
    leader: Node,
    site: Site,
    ledger: Ledger,
    target: Database,
}

impl Fixture {
    async fn start(kind: Kind, wall: &str) -> Self {
        let target = Database::create(kind).await.unwrap();
        let config = database_entry("app", &target.url());
        Self::with_config(target, &config, wall).await
    }

    async fn with_config(target: Database, config: &str, wall: &str) -> Self {
        let ledger = Ledger::create(&target.url()).await;
        let site = Site::new(Kind::Sqlite, config).await;
        let leader = site.leader("a").await;
        site.deploy(JOB, 1, &["--on-demand", wall]);
        Self {
            leader,
            site,
            ledger,
            target,
        }
    }

    /// The ids of the database's other sessions whose statement matches a pattern.
    async fn sessions(&mut self, pattern: &str) -> Vec<i64> {
        let query = if self.target.kind() == Kind::Postgres {
            "SELECT pid::bigint FROM pg_stat_activity WHERE datname = current_database() \
             AND backend_type = 'client backend' AND pid <> pg_backend_pid() AND query"
        } else {
            "SELECT CAST(id AS SIGNED) FROM information_schema.processlist WHERE db = DATABASE() \
             AND id <> CONNECTION_ID() AND coalesce(info, '')"
        };
        let query = format!("{query} LIKE '{pattern}'");
        self.ledger.0.integers(&query).await.unwrap()
    }

    /// Starts a transaction whose last statement takes hours, and returns its session.
    async fn start_long_statement(&mut self) -> i64 {
        let statement = if self.target.kind() == Kind::Postgres {
            "SELECT pg_sleep(10000)"
        } else {
            // Unlike `SLEEP`, it does not notice that its client has gone.
            "SELECT BENCHMARK(100000000000, MD5(1))"
        };
        self.site
            .request(JOB, &json!({"last-statement": statement}));
        let pattern = format!("%{statement}%");
        until("the statement runs", BOUND, async || {
            self.sessions(&pattern).await.pop()
        })
        .await
        .0
    }

    async fn assert_cancelled(&mut self, session: i64) {
        let has_ended = async || (!self.sessions("%").await.contains(&session)).then_some(());
        until("the session ends", BOUND, has_ended).await;
        assert_eq!(self.ledger.balance().await, 0);
    }

    async fn assert_disconnected(&mut self) {
        let is_alone = async || self.sessions("%").await.is_empty().then_some(());
        until("all sessions end", BOUND, is_alone).await;
    }
}

async fn a_trap_in_a_transaction_commits_nothing(kind: Kind) {
    let mut fixture = Fixture::start(kind, LONG_WALL).await;
    let run = fixture.site.run(6, JOB, &json!({"traps": true}));
    assert_eq!(run["outcome"], "trap");
    // This run needs the locks that the first one held.
    fixture.site.run(0, JOB, &json!({}));
    assert_eq!(fixture.ledger.balance().await, 1);
    for table in ["entry", "aedile_transaction_key"] {
        let rows = format!("SELECT count(*) FROM {table}");
        assert_eq!(fixture.ledger.number(&rows).await, 1, "{table}");
    }
}

async fn the_wall_limit_cancels_a_statement(kind: Kind) {
    let mut fixture = Fixture::start(kind, "--limit=wall=5s").await;
    let session = fixture.start_long_statement().await;
    fixture.assert_cancelled(session).await;
    // A kill would leave the statement of a retry running.
    assert_eq!(fixture.leader.stop(), Some(0));
}

async fn disabling_a_job_cancels_its_statement(kind: Kind) {
    let mut fixture = Fixture::start(kind, LONG_WALL).await;
    let session = fixture.start_long_statement().await;
    fixture.site.command(0, &["plugin", "disable", JOB]);
    fixture.assert_cancelled(session).await;
}

async fn stopping_a_node_cancels_its_statement(kind: Kind) {
    let mut fixture = Fixture::start(kind, LONG_WALL).await;
    let session = fixture.start_long_statement().await;
    assert_eq!(fixture.leader.stop(), Some(0));
    fixture.assert_cancelled(session).await;
}

async fn idle_jobs_and_followers_hold_no_connection(kind: Kind) {
    let mut fixture = Fixture::start(kind, LONG_WALL).await;
    let _followers = ["b", "c"].map(|name| fixture.site.node(name));
    let operator = fixture.site.operator().await;
    operator
        .all(&["a", "b", "c"], JOB, "it is loaded", |job| {
            job.revision.is_some()
        })
        .await;
    operator.close().await;
    fixture.site.run(0, JOB, &json!({}));
    fixture.assert_disconnected().await;

    let session = fixture.start_long_statement().await;
    assert_eq!(fixture.sessions("%").await, [session]);
    fixture.site.command(0, &["plugin", "disable", JOB]);
    fixture.assert_disconnected().await;
}

async fn a_hanging_database_delays_only_its_own_job(kind: Kind) {
    const STUCK: &str = "ledger.stuck";
    let target = Database::create(kind).await.unwrap();
    let (proxy, url) = Proxy::of_commits(&target).await.unwrap();
    let config = database_entry("app", &target.url()) + &database_entry("hanging", &url);
    let mut fixture = Fixture::with_config(target, &config, LONG_WALL).await;
    fixture.site.deploy(STUCK, 1, &["--on-demand", LONG_WALL]);
    let mut metadata = fixture.site.metadata.raw().await.unwrap();

    proxy.black_hole();
    let accepted = proxy.connections();
    let request = fixture.site.request(STUCK, &json!({"database": "hanging"}));
    until("the job connects", BOUND, async || {
        accepted.has_changed().unwrap().then_some(())
    })
    .await;
    let first = inspect::lease(&mut metadata).await.unwrap();
    fixture.site.run(0, JOB, &json!({}));
    let (later, _) = until("the term outlasts its expiry", BOUND, async || {
        let lease = inspect::lease(&mut metadata).await?;
        (clock().unix().0 > first.expires && lease.expires > first.expires).then_some(lease)
    })
    .await;
    assert_eq!(later.epoch, first.epoch);
    assert_eq!(fixture.ledger.balance().await, 1);

    proxy.open();
    fixture
        .site
        .command(0, &["runs", "show", &request, "--wait=2m"]);
    assert_eq!(fixture.ledger.balance().await, 2);
}
