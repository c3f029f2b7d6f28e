//! A plugin's keyed transactions on a real node, beside the same statements from a driver.

mod direct;

use std::time::Duration;

use aedile_tests_support::databases::{Cluster, Durability, Kind, Raw};
use aedile_tests_support::ledger::{Ledger, Site, database_entry, run_total};
use anyhow::Context as _;
use serde_json::json;

use crate::measure::{in_turns, rate};
use crate::process::cpu_time;
use crate::{Context, Measurement, Unit};

pub(super) const ABOUT: &str = "A plugin in C commits 2,000 keyed transactions in one tick of a real \
node. Each inserts its key, updates a balance, inserts an entry and stores a result with the key. \
The baseline sends those statements one after another between `BEGIN` and `COMMIT`, to the same \
tables, from one thread and connection with cached prepared statements. Both times include \
connecting. The plugin's is that of its recorded run, which also makes the run's id durable and \
looks for expired keys. The balance and the keys are checked at the end.\n\n\
The servers are private, on loopback and without TLS, and SQLite is in WAL mode. Each database has \
its default durability, with its files in `/var/tmp`. The rows `in memory` have them \
in `/dev/shm`, so that no flush hides the host's overhead. CPU time is that of the whole node or the \
baseline's process, without the server's.";

const JOB: &str = "ledger.bench";
const DATABASES: [(Kind, &str, &str); 3] = [
    (Kind::Postgres, "PostgreSQL", "sqlx"),
    (Kind::Mariadb, "MariaDB", "sqlx"),
    (Kind::Sqlite, "SQLite", "rusqlite"),
];

/// What one side took for a round.
struct Round {
    elapsed: Duration,
    cpu: Duration,
}

pub(super) async fn run(context: &Context) -> anyhow::Result<Vec<Measurement>> {
    let steps = context.size(2000, 500, 20);
    let each = |time: Duration| time.as_secs_f64() * 1e6 / steps as f64;
    let mut measurements = Vec::new();
    for (durability, suffix) in [
        (Durability::Default, ""),
        (Durability::Relaxed, " in memory"),
    ] {
        for (kind, name, driver) in DATABASES {
            let directory = durability.directory()?;
            let server = start_server(kind, durability).await?;
            let url = match &server {
                Some(server) => server.url("app"),
                None => format!("sqlite:{}/app.db", directory.path().display()),
            };
            let (plugin, baseline) = compare(context, kind, &url, steps.try_into()?).await?;
            let row = |what: &str, unit, figure: &dyn Fn(&Round) -> f64| {
                let samples = |rounds: &[Round]| rounds.iter().map(figure).collect();
                Measurement::new(format!("{name}{suffix}: {what}"), unit, samples(&plugin))
                    .beside(driver, samples(&baseline))
            };
            measurements.extend([
                row("rate", Unit::PerSecond("transactions"), &|round| {
                    rate(steps, round.elapsed)
                }),
                row("time per transaction", Unit::Microseconds, &|round| {
                    each(round.elapsed)
                }),
                row("CPU per transaction", Unit::Microseconds, &|round| {
                    each(round.cpu)
                }),
            ]);
        }
    }
    Ok(measurements)
}

/// A server with the empty database `app`, unless the kind needs none.
async fn start_server(kind: Kind, durability: Durability) -> anyhow::Result<Option<Cluster>> {
    if kind == Kind::Sqlite {
        return Ok(None);
    }
    let server = Cluster::with_durability(kind, durability).await?;
    let mut connection = Raw::connect(&server.maintenance_url()).await?;
    connection.run("CREATE DATABASE app").await?;
    Ok(Some(server))
}

/// The rounds of the plugin and of the baseline.
async fn compare(
    context: &Context,
    kind: Kind,
    url: &str,
    steps: i64,
) -> anyhow::Result<(Vec<Round>, Vec<Round>)> {
    let mut ledger = Ledger::create(url).await;
    let site = Site::new(Kind::Sqlite, &database_entry("app", url)).await;
    let node = site.leader("node").await;
    site.deploy(
        JOB,
        1,
        &["--on-demand", "--limit=commands=100000", "--limit=wall=5m"],
    );

    let plugin = async || {
        let before = cpu_time(node.id())?;
        let run = site.run(0, JOB, &json!({"steps": steps}));
        let millis = |field: &str| run[field].as_u64().context("a run's times");
        anyhow::Ok(Round {
            elapsed: Duration::from_millis(millis("ended")? - millis("started")?),
            cpu: cpu_time(node.id())? - before,
        })
    };
    let baseline = async || {
        let mut id = [0; 16];
        context.clock.random(&mut id);
        let (url, run) = (url.to_owned(), format!("{:032x}", u128::from_le_bytes(id)));
        let (started, before) = (context.now(), cpu_time(std::process::id())?);
        tokio::task::spawn_blocking(move || direct::post(kind, &url, &run, steps)).await??;
        anyhow::Ok(Round {
            elapsed: context.since(started),
            cpu: cpu_time(std::process::id())? - before,
        })
    };
    // The plugin's warm-up also creates the table of keys.
    plugin().await?;
    baseline().await?;
    let rounds = in_turns(context.rounds, plugin, baseline).await?;

    let runs = 2 * (i64::try_from(context.rounds)? + 1);
    let keys = "SELECT count(result) FROM aedile_transaction_key";
    let found = (ledger.balance().await, ledger.number(keys).await);
    let expected = (runs * run_total(steps), runs * steps);
    anyhow::ensure!(
        found == expected,
        "{kind:?}: the balance and keys are {found:?}, not {expected:?}"
    );
    Ok(rounds)
}
