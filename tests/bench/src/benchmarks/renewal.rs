//! Measures the load that lease contenders put on the holder and the database.

use std::time::Duration;

use aedile_lease::bench::Session;
use aedile_lease::protocol::Request;
use aedile_lease::{LeaseName, LeaseOptions};
use aedile_tests_support::databases::Cluster;
use anyhow::Context as _;
use sqlx::{AssertSqlSafe, Connection as _, Executor as _, PgConnection};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::{Bar, Context, Measurement, Samples, Unit};

pub(super) const ABOUT: &str = "A holder renews on a dedicated PostgreSQL server while contenders \
poll every 2.5 s over four shared connections. The last rows compare the write-ahead log from one \
follower's polling with three other ways of trying to acquire an expired row.";

const INTERVAL: Duration = Duration::from_millis(2500);
const CONNECTIONS: usize = 4;
/// The number of times that a follower polls per hour.
const HOURLY: f64 = 1440.0;

const TABLE: &str = "CREATE TABLE other (id INT PRIMARY KEY, holder TEXT, expires TIMESTAMPTZ); \
     INSERT INTO other VALUES (0, 'holder', now() + interval '1 day')";
const OTHERS: [(&str, &str); 3] = [
    (
        "an upsert",
        "INSERT INTO other VALUES (0, 'me', now()) ON CONFLICT (id) DO UPDATE \
         SET holder = 'me', expires = now() WHERE other.expires < now()",
    ),
    (
        "a delete and an insert",
        "BEGIN; DELETE FROM other WHERE expires < now(); \
         INSERT INTO other VALUES (0, 'me', now()) ON CONFLICT DO NOTHING; COMMIT",
    ),
    (
        "a conditional update",
        "UPDATE other SET holder = 'me', expires = now() WHERE id = 0 AND expires < now()",
    ),
];

pub(super) async fn run(context: &Context) -> anyhow::Result<Vec<Measurement>> {
    let cluster = Cluster::start().await?;
    let url = cluster.url("postgres");
    let mut holder = session(&url, "holder").await?;
    let epoch = acquire(&mut holder).await?;
    let renewals = context.size(500, 200, 3);
    let most = context.size(1000, 1000, 10);
    let mut measurements = Vec::new();
    for contenders in [1, 10, 100, 1000] {
        if contenders > most {
            continue;
        }
        let alone = renew(context, &mut holder, epoch, renewals).await?;
        let stop = CancellationToken::new();
        let mut tasks = JoinSet::new();
        let connections = CONNECTIONS.min(contenders);
        for _ in 0..connections {
            let mut session = session(&url, "follower").await?;
            let pause = INTERVAL * connections as u32 / contenders as u32;
            let (clock, stop) = (context.clock.clone(), stop.clone());
            tasks.spawn(async move {
                while !stop.is_cancelled() {
                    session
                        .perform(&Request::Read)
                        .await
                        .map_err(anyhow::Error::msg)?;
                    tokio::select! {
                        () = clock.sleep(pause) => {}
                        () = stop.cancelled() => {}
                    }
                }
                anyhow::Ok(())
            });
        }
        let beside = renew(context, &mut holder, epoch, renewals).await?;
        stop.cancel();
        while let Some(task) = tasks.join_next().await {
            task??;
        }
        measurements.push(
            Measurement::new(
                format!("renewal, contenders: {contenders}"),
                Unit::Milliseconds,
                beside,
            )
            .beside("no contenders", alone)
            .must(Bar::P99AtMost(20.0, "")),
        );
    }
    measurements.extend(wal(context, &url).await?);
    Ok(measurements)
}

async fn session(url: &str, node: &str) -> anyhow::Result<Session> {
    let mut options = LeaseOptions::new(url, node).with_ttl(Duration::from_secs(300));
    options.name = LeaseName::Named("bench".to_owned());
    Session::connect(&options)
        .await?
        .map_err(anyhow::Error::msg)
}

/// Creates the lease row, acquires the lease and returns the epoch.
async fn acquire(session: &mut Session) -> anyhow::Result<u64> {
    let seen = session.perform(&Request::Seed { epoch: 0 }).await;
    let seen = seen.map_err(anyhow::Error::msg)?.context("a row")?;
    let request = Request::Acquire {
        claim: aedile_lease::protocol::Claim::Lapsed,
        floor: seen.epoch,
        not_after_ms: seen.now_ms + 60_000,
        seen,
    };
    let taken = session.perform(&request).await;
    let taken = taken.map_err(anyhow::Error::msg)?;
    Ok(taken.context("the lease is free")?.epoch)
}

/// Renews the lease `times` times and returns the latencies in milliseconds.
async fn renew(
    context: &Context,
    holder: &mut Session,
    epoch: u64,
    times: usize,
) -> anyhow::Result<Samples> {
    let mut took = Samples::default();
    for _ in 0..times {
        let began = context.now();
        let renewed = holder.perform(&Request::Renew { epoch }).await;
        let renewed = renewed.map_err(anyhow::Error::msg)?;
        anyhow::ensure!(renewed.is_some(), "the lease was lost");
        took.push(context.since(began).as_secs_f64() * 1000.0);
    }
    Ok(took)
}

async fn wal(context: &Context, url: &str) -> anyhow::Result<Vec<Measurement>> {
    let looks = context.size(1_000, 500, 10);
    let mut connection = PgConnection::connect(url).await?;
    connection.execute(TABLE).await?;
    let mut follower = session(url, "follower").await?;
    let unit = Unit::Bytes("follower-hour");
    let mut measurements = Vec::new();
    for (name, statement) in OTHERS {
        let (mut ours, mut theirs) = (Samples::default(), Samples::default());
        for _ in 0..context.rounds {
            let before = written(&mut connection).await?;
            for _ in 0..looks {
                let looked = follower.perform(&Request::Read).await;
                looked.map_err(anyhow::Error::msg)?;
            }
            let between = written(&mut connection).await?;
            for _ in 0..looks {
                connection.execute(AssertSqlSafe(statement)).await?;
            }
            let after = written(&mut connection).await?;
            ours.push((between - before) / looks as f64 * HOURLY);
            theirs.push((after - between) / looks as f64 * HOURLY);
        }
        measurements.push(
            Measurement::new("write-ahead log from polling", unit, ours).beside(name, theirs),
        );
    }
    connection.close().await?;
    Ok(measurements)
}

/// Bytes of write-ahead log since the server was made.
async fn written(connection: &mut PgConnection) -> anyhow::Result<f64> {
    let query = "SELECT pg_wal_lsn_diff(pg_current_wal_insert_lsn(), '0/0')::float8";
    Ok(sqlx::query_scalar(query).fetch_one(connection).await?)
}
