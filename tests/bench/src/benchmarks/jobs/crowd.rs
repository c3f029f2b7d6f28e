//! What waiting jobs add to the cost of a key write and of a handover.

use aedile_control::{JobState, Role};
use serde_json::json;

use super::cost::{Cost, rows};
use super::installation::{Installation, JOB_RUNS, loaded_jobs, run_path};
use super::{Workload, until};
use crate::Measurement;
use crate::measure::in_turns;

/// Long enough for the other node to take the lease, and over before the next round.
const COOL_DOWN_MS: u64 = 2000;
/// The value that the first job last reported.
const COUNTER: &str = "SELECT summary::bigint FROM aedile_run WHERE plugin = 'job.0' AND outcome = 'done' \
                       ORDER BY id DESC LIMIT 1";

pub(super) async fn writes(
    workload: &Workload<'_>,
    large: &Installation,
) -> anyhow::Result<Vec<Measurement>> {
    let small = Installation::daily(workload, workload.context.size(10, 10, 2)).await?;
    let count = workload.context.size(1000, 1000, 5);
    // The first write opens connections and prepares statements.
    tokio::try_join!(write(large, 1), write(&small, 1))?;
    let (many, few) = in_turns(
        workload.rounds,
        || write(large, count),
        || write(&small, count),
    )
    .await?;
    let what = format!(
        "CPU per key write, {} jobs against {}",
        large.jobs, small.jobs
    );
    Ok(rows(&what, &many, "fewer jobs", &few, 2.0))
}

async fn write(cluster: &Installation, count: usize) -> anyhow::Result<Cost> {
    let before = cluster.server.number(COUNTER).await?;
    let cost = cluster
        .meter()
        .until_quiet(count, increment(cluster, count))
        .await?;
    let done = cluster.server.number(COUNTER).await? - before;
    anyhow::ensure!(done == count, "the counter grew by {done}, not by {count}");
    Ok(cost)
}

/// Has the first job write its counter `count` times in one run.
async fn increment(cluster: &Installation, count: usize) -> anyhow::Result<()> {
    let before = cluster.last_row().await?;
    let body = json!({"input": count});
    cluster.leader().api.post(&run_path(0), &body).await?;
    cluster.await_rows(before, JOB_RUNS, 1).await
}

pub(super) async fn handovers(
    workload: &Workload<'_>,
    large: &mut Installation,
) -> anyhow::Result<Vec<Measurement>> {
    let mut small = Installation::daily(workload, workload.jobs).await?;
    large.start_node().await?;
    small.start_node().await?;
    large.meter().settle().await?;
    let (many, few) = in_turns(
        workload.rounds,
        async || hand_over(large).await,
        async || hand_over(&mut small).await,
    )
    .await?;
    let what = format!(
        "CPU per handover, {} jobs against {}",
        large.jobs, small.jobs
    );
    Ok(rows(&what, &many, "fewer jobs", &few, 12.0))
}

async fn hand_over(cluster: &mut Installation) -> anyhow::Result<Cost> {
    let before = cluster.last_row().await?;
    cluster.members.reverse();
    let successor = cluster.leader();
    let name = &successor.process.name;
    let held = format!("SELECT count(*) FROM meta_lease WHERE holder LIKE '%{name}%'");
    let work = async {
        let body = json!({"cool_down_ms": COOL_DOWN_MS});
        successor.api.post("/api/v1/lease/step-down", &body).await?;
        until("the other node leads", async || {
            Ok(cluster.server.number(&held).await? == 1)
        })
        .await?;
        increment(cluster, 1).await
    };
    let cost = cluster.meter().until_quiet(1, work).await?;

    let status = successor.status().await?;
    let waiting = loaded_jobs(&status).filter(|job| job.state == JobState::Waiting);
    let (waiting, runs) = (waiting.count(), cluster.rows(before, JOB_RUNS).await?);
    anyhow::ensure!(
        status.role == Role::Holder && waiting == cluster.jobs && runs == 1,
        "after the handover {name} is {:?}, with {waiting} jobs waiting and {runs} runs",
        status.role
    );
    Ok(cost)
}
