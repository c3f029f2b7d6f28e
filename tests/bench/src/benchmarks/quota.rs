//! Measures the cleaner's throughput against a rate-limited service, and its CPU cost without a
//! limit.

use std::time::Duration;

use futures_util::future::try_join_all;

use crate::child::{self, Report, Task};
use crate::cleaning::Queue;
use crate::node::Endpoints;
use crate::numbers::Numbers;
use crate::{Bar, Context, Measurement, Samples, Unit, database};

pub(super) const ABOUT: &str = "The shipped cleaner runs in its own process against a simulated \
S3 service. The service allows 3500 keys per second, like an S3 partition, and rejects whole \
requests above that. The node must discover the quota. The initial burst allowance is not \
counted. These runs mostly wait, so they run concurrently, each with its own service. CPU time \
is measured one run at a time and covers all of the node's threads. The throttled requests \
include all that are in flight when the node first reaches the quota.";

/// S3's limit on keys per second for one partition.
const QUOTA: usize = 3500;

pub(super) async fn run(context: &Context) -> anyhow::Result<Vec<Measurement>> {
    let mut measurements = quota(context, context.size(140_000, 17_500, 30)).await?;
    measurements.push(cpu(context, context.size(200_000, 50_000, 30)).await?);
    Ok(measurements)
}

async fn drain(context: &Context, queue: &Queue, numbers: &Numbers) -> anyhow::Result<Report> {
    let dir = aedile_tests_support::scratch::memory_dir()?;
    let url = database::with_snapshot(&dir.path().join("meta.db"), &queue.payload).await?;
    let endpoints = Endpoints {
        url: url.expose(),
        storage: numbers.uri(),
        rate: None,
    };
    let input = serde_json::to_string(&endpoints)?;
    let report = child::spawn(&context.binary, Task::Drain, &input).await?;
    let all = queue.marked.len();
    anyhow::ensure!(report.objects == all, "{} of {all} went", report.objects);
    Ok(report)
}

async fn quota(context: &Context, keys: usize) -> anyhow::Result<Vec<Measurement>> {
    let queue = Queue::new(context, keys).await?;
    let (mut sustained, mut rejected) = (Samples::default(), Samples::default());
    let round = async |_| {
        // Use a new service for each round, so that it starts with one second's burst
        // allowance.
        let quota = Some(QUOTA as f64);
        let numbers = Numbers::start(queue.issued, Duration::ZERO, quota, &context.clock).await?;
        let report = drain(context, &queue, &numbers).await?;
        anyhow::Ok((report, numbers.deletes()))
    };
    for (report, (requests, over)) in try_join_all((0..context.rounds).map(&round)).await? {
        let counted = keys.saturating_sub(QUOTA) as f64;
        sustained.push(100.0 * counted / report.seconds / QUOTA as f64);
        rejected.push(100.0 * over as f64 / requests as f64);
    }
    Ok(vec![
        Measurement::new("quota utilisation", Unit::Percent, sustained)
            .must(Bar::AtLeast(95.0, "")),
        Measurement::new("throttled requests", Unit::Percent, rejected).must(Bar::AtMost(2.0, "")),
    ])
}

async fn cpu(context: &Context, keys: usize) -> anyhow::Result<Measurement> {
    let queue = Queue::new(context, keys).await?;
    let numbers = Numbers::start(queue.issued, Duration::ZERO, None, &context.clock).await?;
    let mut spent = Samples::default();
    for _ in 0..context.rounds {
        let report = drain(context, &queue, &numbers).await?;
        spent.push(report.cpu * 1e6 / keys as f64);
    }
    Ok(Measurement::new(
        "CPU time per key, without a quota",
        Unit::Microseconds,
        spent,
    )
    .must(Bar::AtMost(25.0, "")))
}
