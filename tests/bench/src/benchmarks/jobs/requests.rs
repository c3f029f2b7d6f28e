//! The cost of a requested run that does nothing.

use serde_json::json;

use super::Workload;
use super::cost::rows;
use super::graphile::{self, Graphile};
use super::installation::{Installation, loaded_jobs};
use crate::Measurement;
use crate::measure::in_turns;

pub(super) async fn measure(workload: &Workload<'_>) -> anyhow::Result<Vec<Measurement>> {
    let aedile = Installation::daily(workload, workload.jobs).await?;
    let graphile = Graphile::start(0).await?;
    let body = json!({"input": 0});
    let own = async |count| {
        aedile
            .meter()
            .until_quiet(count, aedile.request(&body, count))
            .await
    };
    let peer = async |count| {
        graphile
            .meter()
            .until_quiet(count, graphile.request(&body, count))
            .await
    };
    // This also fills Aedile's history of requests.
    own(workload.history).await?;
    peer(workload.history).await?;
    let count = workload.context.size(500, 500, 5);
    let (own, peer) = in_turns(workload.rounds, || own(count), || peer(count)).await?;
    let status = aedile.leader().status().await?;
    let ticks: u64 = loaded_jobs(&status).map(|job| job.ticks).sum();
    let requests = workload.history + workload.rounds * count;
    anyhow::ensure!(
        ticks == requests as u64,
        "{ticks} ticks served {requests} requests"
    );
    let what = format!("CPU per requested run, {} jobs", workload.jobs);
    Ok(rows(&what, &own, graphile::NAME, &peer, 1.5))
}
