//! Measures the cleaner when 1% of the objects cannot be deleted.

use std::time::Duration;

use aedile_storage::Store;

use crate::cleaning::{Queue, Way};
use crate::measure::alternate;
use crate::stores::{Bucket, Files};
use crate::{Bar, Context, Measurement, Unit};

pub(super) const ABOUT: &str = "Time to drain a queue in which 1% of the objects cannot be \
deleted. On local files their path is obstructed; on S3 the server denies the delete. Objects \
and databases are in `/dev/shm`.";

pub(super) async fn run(context: &Context) -> anyhow::Result<Vec<Measurement>> {
    Ok(vec![files(context).await?, bucket(context).await?])
}

fn stuck(queue: &Queue) -> impl Iterator<Item = u64> + '_ {
    queue.marked.iter().copied().skip(7).step_by(100)
}

async fn seconds(
    context: &Context,
    queue: &Queue,
    store: Store,
    expected: usize,
) -> anyhow::Result<f64> {
    let (took, left) = queue.drain(context, store, Way::Wasm).await?;
    anyhow::ensure!(left == expected, "{left} marks are left, not {expected}");
    Ok(took.as_secs_f64())
}

fn measurement(what: String, (product, clean): (crate::Samples, crate::Samples)) -> Measurement {
    Measurement::new(what, Unit::Seconds, product)
        .beside("all deletable", clean)
        .must(Bar::RatioAtMost(1.1))
}

async fn files(context: &Context) -> anyhow::Result<Measurement> {
    let objects = context.size(20_000, 5_000, 200);
    let queue = Queue::new(context, objects).await?;
    let both = alternate(
        context.more_rounds(),
        async || {
            let files = Files::with(queue.objects())?;
            for id in stuck(&queue) {
                files.undeletable(id)?;
            }
            let store = files.store(context)?;
            seconds(context, &queue, store, stuck(&queue).count()).await
        },
        async || {
            let files = Files::with(queue.objects())?;
            seconds(context, &queue, files.store(context)?, 0).await
        },
    )
    .await?;
    Ok(measurement(
        format!("1 % of {objects} on local files"),
        both,
    ))
}

async fn bucket(context: &Context) -> anyhow::Result<Measurement> {
    let objects = context.size(10_000, 3_000, 200);
    let queue = Queue::new(context, objects).await?;
    let (stubborn, willing) = (Bucket::start().await?, Bucket::start().await?);
    stubborn.deny(stuck(&queue));
    let both = alternate(
        context.more_rounds(),
        async || {
            stubborn.fill(queue.objects(), Duration::ZERO)?;
            let store = stubborn.store(context)?;
            seconds(context, &queue, store, stuck(&queue).count()).await
        },
        async || {
            willing.fill(queue.objects(), Duration::ZERO)?;
            seconds(context, &queue, willing.store(context)?, 0).await
        },
    )
    .await?;
    Ok(measurement(format!("1 % of {objects} on S3, 0 ms"), both))
}
