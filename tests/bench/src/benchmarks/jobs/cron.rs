//! The cost of a scheduled run. Aedile and its peer take turns within each minute.

use std::time::Duration;

use aedile_clock::BootInstant;
use anyhow::Context as _;
use serde_json::json;

use super::Workload;
use super::cost::{Cost, Meter, rows};
use super::graphile::{self, Graphile};
use super::installation::{GRANTS, Installation, JOB_RUNS};
use super::server::{INCREMENT, Server};
use crate::{Context, Measurement};

const MINUTE_MS: u64 = 60_000;
const WINDOW: Duration = Duration::from_secs(12);
/// How long before its jobs are due a product's window begins.
const LEAD: Duration = Duration::from_secs(1);
/// The time between the products' turns.
const STAGGER: Duration = Duration::from_secs(5);
const COUNTERS: &str = "SELECT sum(n) FROM counter";

/// A job that increments a key of its own, beside Graphile Worker.
pub(super) async fn of_keys(workload: &Workload<'_>) -> anyhow::Result<Vec<Measurement>> {
    let jobs = workload.jobs;
    let flags = [GRANTS, &format!("--cron={}", schedule())];
    let mut aedile = Installation::new(workload.module, &flags).await?;
    aedile.grow_to(jobs).await?;
    warm_up(&mut aedile, workload).await?;
    let graphile = Graphile::start(jobs).await?;
    graphile
        .request(&json!({"id": 0}), workload.history)
        .await?;
    let reported_counters = format!(
        "SELECT sum(n) FROM (SELECT max(summary::bigint) AS n FROM aedile_run
         WHERE {JOB_RUNS} GROUP BY plugin) AS counters"
    );
    let (own, peer) = rounds(workload, (&aedile, &reported_counters), &graphile.meter()).await?;
    let what = format!("CPU per cron run that changes a key, {jobs} jobs");
    Ok(rows(&what, &own, graphile::NAME, &peer, 1.0))
}

/// The job `sql` beside pg_cron, with the same statement.
pub(super) async fn of_statements(workload: &Workload<'_>) -> anyhow::Result<Vec<Measurement>> {
    let jobs = workload.context.size(50, 50, 3);
    let mut aedile = Installation::of_statements(jobs, &schedule()).await?;
    warm_up(&mut aedile, workload).await?;
    let pg_cron = Meter {
        server: &start_pg_cron(jobs, workload.history).await?,
        nodes: Vec::new(),
    };
    let (own, peer) = rounds(workload, (&aedile, COUNTERS), &pg_cron).await?;
    let what = format!("CPU per cron run of an `UPDATE`, {jobs} `sql` jobs");
    Ok(rows(&what, &own, "pg_cron", &peer, 1.0))
}

/// Aedile's jobs are due after the peer's.
fn schedule() -> String {
    format!("{} * * * * *", STAGGER.as_secs())
}

/// The costs of Aedile, whose counters a query adds up, and of its peer.
async fn rounds(
    workload: &Workload<'_>,
    (aedile, counters): (&Installation, &str),
    peer: &Meter<'_>,
) -> anyhow::Result<(Vec<Cost>, Vec<Cost>)> {
    let (context, meter) = (workload.context, aedile.meter());
    let (mut own, mut others) = (Vec::new(), Vec::new());
    for _ in 0..workload.rounds {
        let start = next_round(context);
        let (first, second) = tokio::join!(
            turn(context, aedile.jobs, start, peer, COUNTERS),
            turn(context, aedile.jobs, start + STAGGER, &meter, counters),
        );
        others.push(first.context("the peer")?);
        own.push(second.context("Aedile")?);
    }
    Ok((own, others))
}

/// When the first window of the next minute begins, leaving time to prepare.
fn next_round(context: &Context) -> BootInstant {
    let margin = LEAD + STAGGER;
    let earliest = context.clock.unix().0.unsigned_abs() + margin.as_secs() * 1000;
    context.now() + STAGGER + Duration::from_millis(MINUTE_MS - earliest % MINUTE_MS)
}

/// Measures a window, in which the sum of the `counters` must grow by one for each job.
async fn turn(
    context: &Context,
    jobs: usize,
    start: BootInstant,
    meter: &Meter<'_>,
    counters: &str,
) -> anyhow::Result<Cost> {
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

async fn warm_up(cluster: &mut Installation, workload: &Workload<'_>) -> anyhow::Result<()> {
    cluster.start_node().await?;
    cluster.run_all().await?;
    cluster.fill_history(workload.history).await
}

async fn start_pg_cron(jobs: usize, history: usize) -> anyhow::Result<Server> {
    let server = Server::start(&["shared_preload_libraries = 'pg_cron'"]).await;
    let server = server.context("pg_cron is needed: run `.ci/setup jobs`")?;
    server.create_counters(jobs).await?;
    let history = format!(
        "INSERT INTO cron.job_run_details
             (jobid, job_pid, database, username, command, status, return_message, start_time, end_time)
         SELECT jobid, 1, database, username, command, 'succeeded', 'UPDATE 1', now(), now()
         FROM generate_series(1, {history}), cron.job"
    );
    for statement in [
        "CREATE EXTENSION pg_cron",
        &format!("SELECT cron.schedule('* * * * *', '{INCREMENT}' || id) FROM counter"),
        "UPDATE cron.job SET nodename = '127.0.0.1'",
        &history,
    ] {
        server.run(statement).await?;
    }
    server.vacuum("cron.job_run_details").await?;
    Ok(server)
}
