//! The cost of a scheduled run that changes state. The three products take turns within each minute.

use std::time::Duration;

use aedile_clock::BootInstant;
use anyhow::Context as _;
use serde_json::json;

use super::Workload;
use super::cost::{Cost, Meter, rows, totals};
use super::graphile::{self, Graphile};
use super::installation::{GRANTS, Installation, JOB_RUNS};
use super::server::Server;
use crate::{Context, Measurement, Unit};

const MINUTE_MS: u64 = 60_000;
const WINDOW: Duration = Duration::from_secs(12);
/// How long before its jobs are due a product's window begins.
const LEAD: Duration = Duration::from_secs(1);
/// The time between the products' turns. Graphile Worker would close its connections after a pause of 10 s.
const STAGGER: Duration = Duration::from_secs(5);
const PEER_COUNTERS: &str = "SELECT sum(n) FROM counter";

pub(super) async fn measure(workload: &Workload<'_>) -> anyhow::Result<Vec<Measurement>> {
    let &Workload { context, jobs, .. } = workload;
    let aedile = start_aedile(workload).await?;
    let graphile = Graphile::start(jobs).await?;
    graphile
        .request(&json!({"id": 0}), workload.history)
        .await?;
    let pg_cron = start_pg_cron(workload).await?;
    let pg_cron_meter = || Meter {
        server: &pg_cron,
        nodes: Vec::new(),
    };
    let reported_counters = format!(
        "SELECT sum(n) FROM (SELECT max(summary::bigint) AS n FROM aedile_run
         WHERE {JOB_RUNS} GROUP BY plugin) AS counters"
    );

    let mut own = Vec::new();
    let mut peers = [("pg_cron", Vec::new()), (graphile::NAME, Vec::new())];
    for _ in 0..workload.rounds {
        let start = next_round(context);
        let delay_graphile = async {
            context.clock.sleep_until(start).await;
            graphile.process.pause();
            context.clock.sleep_until(start + STAGGER + LEAD).await;
            graphile.process.resume();
        };
        let ((), first, second, third) = tokio::join!(
            delay_graphile,
            turn(workload, start, pg_cron_meter(), PEER_COUNTERS),
            turn(workload, start + STAGGER, graphile.meter(), PEER_COUNTERS),
            turn(
                workload,
                start + STAGGER * 2,
                aedile.meter(),
                &reported_counters
            ),
        );
        for ((name, costs), cost) in peers.iter_mut().zip([first, second]) {
            costs.push(cost.context(*name)?);
        }
        own.push(third.context("Aedile")?);
    }

    peers.sort_by(|(_, one), (_, other)| totals(one).median().total_cmp(&totals(other).median()));
    let [(better, lower), (worse, higher)] = peers;
    let what = format!("CPU per state-changing cron run, {jobs} jobs");
    let mut measurements = rows(&what, &own, better, &lower, 1.0);
    let other = Measurement::new(
        "the total, beside the other peer",
        Unit::Milliseconds,
        totals(&own),
    );
    measurements.push(other.beside(worse, totals(&higher)));
    Ok(measurements)
}

/// When the first window of the next minute begins, leaving time to prepare.
fn next_round(context: &Context) -> BootInstant {
    let margin = LEAD + STAGGER;
    let earliest = context.clock.unix().0.unsigned_abs() + margin.as_secs() * 1000;
    context.now() + STAGGER + Duration::from_millis(MINUTE_MS - earliest % MINUTE_MS)
}

/// Measures a window, in which the sum of the `counters` must grow by one for each job.
async fn turn(
    workload: &Workload<'_>,
    start: BootInstant,
    meter: Meter<'_>,
    counters: &str,
) -> anyhow::Result<Cost> {
    let &Workload { context, jobs, .. } = workload;
    let wait = start.since(context.now()).saturating_sub(STAGGER / 2);
    context.clock.sleep(wait).await;
    let before = meter.server.number(counters).await?;
    context.clock.sleep_until(start).await;
    let window = async {
        anyhow::ensure!(context.since(start) < LEAD, "the window began too late");
        context.clock.sleep(WINDOW).await;
        Ok(())
    };
    let cost = meter.during(jobs, window).await?;
    let done = meter.server.number(counters).await? - before;
    anyhow::ensure!(done == jobs, "{done} of {jobs} jobs ran within {WINDOW:?}");
    Ok(cost)
}

async fn start_aedile(workload: &Workload<'_>) -> anyhow::Result<Installation> {
    let schedule = format!("--cron={} * * * * *", (STAGGER * 2).as_secs());
    let mut cluster = Installation::new(workload.module, &[GRANTS, &schedule]).await?;
    cluster.grow_to(workload.jobs).await?;
    cluster.start_node().await?;
    cluster.run_all().await?;
    cluster.fill_history(workload.history).await?;
    Ok(cluster)
}

async fn start_pg_cron(workload: &Workload<'_>) -> anyhow::Result<Server> {
    let server = Server::start(&["shared_preload_libraries = 'pg_cron'"]).await;
    let server = server.context("pg_cron is needed: run `.ci/setup jobs`")?;
    server.create_counters(workload.jobs).await?;
    let history = format!(
        "INSERT INTO cron.job_run_details
             (jobid, job_pid, database, username, command, status, return_message, start_time, end_time)
         SELECT jobid, 1, database, username, command, 'succeeded', 'UPDATE 1', now(), now()
         FROM generate_series(1, {}), cron.job",
        workload.history
    );
    for statement in [
        "CREATE EXTENSION pg_cron",
        "SELECT cron.schedule('* * * * *', 'UPDATE counter SET n = n + 1 WHERE id = ' || id) FROM counter",
        "UPDATE cron.job SET nodename = '127.0.0.1'",
        &history,
    ] {
        server.run(statement).await?;
    }
    server.vacuum("cron.job_run_details").await?;
    Ok(server)
}
