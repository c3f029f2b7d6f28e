//! Real nodes under load, while nodes, database and storage fail in every way that
//! there is. `AEDILE_CHAOS_SECONDS` makes it longer, `AEDILE_CHAOS_SEED` repeats the
//! order of the faults, `AEDILE_CHAOS_LOGS` names a directory that keeps the nodes'
//! logs.

use std::path::PathBuf;
use std::time::Duration;

use aedile_tests_support::catalog;
use aedile_tests_support::chaos::database::ChaosEnvironment;
use aedile_tests_support::chaos::load::Load;
use aedile_tests_support::chaos::nodes::{Nodes, Start};
use aedile_tests_support::chaos::registers::{FENCED, UNFENCED};
use aedile_tests_support::chaos::storage::Shell;
use aedile_tests_support::chaos::verdict::{self, Verdict};
use aedile_tests_support::chaos::witness::Witness;
use aedile_tests_support::chaos::{Fault, Hand};
use aedile_tests_support::databases::{Cluster, Database, Kind};
use aedile_tests_support::environment::Environment;
use aedile_tests_support::evidence::{LongRun, Outcome};
use aedile_tests_support::proxy::Proxy;
use aedile_tests_support::s3::S3Server;
use aedile_tests_support::wait::clock;
use tokio_util::sync::CancellationToken;

/// How long the faults go on, unless more is asked for.
const SECONDS: u64 = 40;

/// From how many seconds on a run is worth noting.
const LONG: u64 = 300;

/// Connections that the server has: a few more than the nodes use.
const CONNECTIONS: u32 = 60;

/// Short, so that leases are lost and won often. Of its authority a node uses a
/// part for each request; a busy machine needs that much.
const TTL: &str = "3s";

/// What the nodes tell: as always, and what they find in snapshots of others.
const LEVEL: &str = "warn,aedile=info,aedile_log::selfcheck=debug";

fn number(variable: &str) -> Option<u64> {
    let text = std::env::var(variable).ok()?;
    Some(
        text.parse()
            .unwrap_or_else(|_| panic!("{variable}: `{text}` is no number")),
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "it wants the machine for itself: make chaos"]
async fn four_nodes_on_postgres_survive_all_faults() {
    let server = Cluster::of(CONNECTIONS).await.expect("a server");
    let mut ways = Vec::new();
    for _ in 0..4 {
        ways.push(
            Proxy::start("127.0.0.1", server.port())
                .await
                .expect("a proxy"),
        );
    }
    let url = server.url("postgres");
    let urls = ways.iter().map(|way| {
        let port = way.port();
        format!("postgres://postgres@127.0.0.1:{port}/postgres?sslmode=disable")
    });
    let urls = urls.collect();
    let chaos_env = ChaosEnvironment {
        url,
        server: Some(server),
        ways,
    };
    chaos(
        chaos_env,
        urls,
        &[Fault::Kill, Fault::Pause, Fault::Starve, Fault::Offset],
        &[
            Fault::Terminate,
            Fault::Crash,
            Fault::BlackHole,
            Fault::Exhaust,
        ],
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "it wants the machine for itself: make chaos"]
async fn three_nodes_on_sqlite_survive_all_faults() {
    let database = Database::create(Kind::Sqlite).await.expect("a database");
    let url = database.url();
    let chaos_env = ChaosEnvironment {
        url: url.clone(),
        server: None,
        ways: Vec::new(),
    };
    // The clock of a SQLite database is that of whoever asks: where nodes share a
    // file, they share a clock.
    chaos(
        chaos_env,
        vec![url; 3],
        &[Fault::Kill, Fault::Pause, Fault::Starve, Fault::Full],
        &[Fault::Lock],
    )
    .await;
}

fn figure(seconds: u64, verdict: &Verdict) -> String {
    let (fenced, unfenced) = (&verdict.fenced, &verdict.unfenced);
    format!(
        "{seconds} s: {} live objects intact, {} destroyed objects deleted; the fenced \
         register had {} writes and {} anomalies, the one with default settings {} and {}",
        verdict.live,
        verdict.destroyed,
        fenced.writes,
        fenced.stale + fenced.lost,
        unfenced.writes,
        unfenced.stale + unfenced.lost,
    )
}

async fn chaos(
    mut chaos_env: ChaosEnvironment,
    urls: Vec<String>,
    nodes: &[Fault],
    database: &[Fault],
) {
    let seconds = number("AEDILE_CHAOS_SECONDS").unwrap_or(SECONDS);
    let clock = clock();
    let seed =
        number("AEDILE_CHAOS_SEED").unwrap_or_else(|| clock.boot().since_boot().as_nanos() as u64);
    let settings = format!("AEDILE_CHAOS_SEED={seed} AEDILE_CHAOS_SECONDS={seconds}");
    println!("{settings}");
    let long_run = (seconds >= LONG).then(|| {
        let on = match chaos_env.server {
            Some(_) => "PostgreSQL",
            None => "SQLite",
        };
        let nodes = urls.len();
        LongRun::start(
            &format!("chaos-on-{on}"),
            format!("{nodes} nodes on {on} survive the injected faults under load"),
            format!("{settings} make chaos"),
        )
    });

    let server = S3Server::start("records").await.expect("a server");
    let env = Environment::at(chaos_env.url.clone(), 40, 40).await;
    for key in env.catalog.keys() {
        server
            .put(&key, &catalog::content(&key))
            .expect("an object");
    }
    let starts = urls.iter().zip('a'..).map(|(url, name)| Start {
        name: name.to_string(),
        args: [
            "--meta-url",
            url,
            "--storage",
            &server.uri(),
            "--ttl",
            TTL,
            "--heartbeat",
            "1s",
            "--snapshot-every",
            "500",
            "--log-level",
            LEVEL,
        ]
        .map(str::to_owned)
        .into(),
        variables: server
            .environment()
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .into(),
    });
    let logs = std::env::var_os("AEDILE_CHAOS_LOGS").map(PathBuf::from);
    let logs = logs.unwrap_or_else(|| env.dir().to_owned());
    let mut fleet = Nodes::start(&logs, starts.collect());
    let mut shell = Shell::new(&chaos_env.url, &server, env.dir());
    for name in [FENCED, UNFENCED] {
        assert!(shell.deploy(name).await, "{name} can be deployed");
    }
    let mut load = Load::new(&chaos_env.url, &env.catalog.live).await;
    let mut witness = Witness::default();

    let end = clock.boot() + Duration::from_secs(seconds);
    let mut hands = [
        Hand::new(seed, nodes, end),
        Hand::new(seed ^ 1, database, end),
        Hand::new(seed ^ 2, &[Fault::Refuse, Fault::Deploy], end),
    ];
    let (stop, url) = (CancellationToken::new(), chaos_env.url.clone());
    let [on_nodes, on_database, on_storage] = &mut hands;
    let faults = async {
        tokio::join!(
            fleet.suffer(on_nodes, &url),
            chaos_env.suffer(on_database),
            shell.suffer(on_storage, &server),
        );
        stop.cancel();
    };
    tokio::join!(
        faults,
        load.work(&server, &stop),
        witness.watch(&url, &stop)
    );

    let (uploads, unanswered) = (load.uploads, load.unanswered);
    load.close().await;
    for name in [FENCED, UNFENCED] {
        shell.insist(&["disable", name]).await;
    }
    let stopped = clock.boot();
    let mut raw = env.raw().await;
    verdict::rest(&mut fleet, &mut raw).await;
    println!("at rest after {:?}", clock.boot().since(stopped));
    let verdict = verdict::judge_all(&fleet, &mut raw, &server, witness).await;
    println!(
        "{uploads} uploads, {unanswered} without an answer; nodes ended by themselves: {:#?}",
        fleet.ends
    );
    for hand in &hands {
        println!("came true: {:?}", hand.fired);
    }
    println!("{verdict:#?}");
    fleet.stop();
    if let Some(long_run) = long_run {
        let figure = figure(seconds, &verdict);
        long_run.finish(Outcome::Passed, &figure).expect("written");
    }
}
