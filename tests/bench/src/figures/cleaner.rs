//! Compares the Wasm cleaner with its native build and with sequential deletes.

use std::time::Duration;

use crate::cleaning::{Queue, Way, delete_each};
use crate::measure::{alternate, rate};
use crate::stores::{Bucket, Files, delete_all};
use crate::{Bar, Context, Figure, Samples, Unit};

pub(super) const ABOUT: &str = "Drains the destroyed queue with the shipped Wasm cleaner, in a \
separate run for each baseline. The native baseline compiles the same source for the host, with \
the same guards, batches and concurrency. The sequential baseline imitates PicoMQ's cleaner: one \
delete at a time, and one clean per 2000. The `object_store` baseline uses that crate's bulk \
delete, with pages of 1000 at its own concurrency; it stops at the first error and gives no \
per-object results. The S3 server shares the process and cores and adds the stated latency. The \
unguarded rows show its capacity.";

/// The latency at which the bulk delete target applies, followed by that target.
const USUAL: Duration = Duration::from_millis(30);
const AT_USUAL: Bar = Bar::AtLeast(3500.0, "at 30 ms");

pub(super) async fn run(context: &Context) -> anyhow::Result<Vec<Figure>> {
    let mut figures = files(context, context.size(20_000, 5_000, 20)).await?;
    for (millis, objects, alone) in [
        (
            0,
            context.size(20_000, 5_000, 20),
            context.size(1_000, 300, 5),
        ),
        (30, context.size(8_000, 2_000, 20), context.size(60, 20, 3)),
        (150, context.size(5_000, 2_000, 20), context.size(15, 6, 2)),
    ] {
        let latency = Duration::from_millis(millis);
        let queue = Queue::new(context, objects).await?;
        figures.extend(bucket(context, &queue, latency, alone).await?);
    }
    Ok(figures)
}

async fn files(context: &Context, objects: usize) -> anyhow::Result<Vec<Figure>> {
    let queue = Queue::new(context, objects).await?;
    let ids = || queue.marked.iter().copied().chain([queue.live]);
    let through = async |way| {
        let files = Files::with(ids())?;
        drained(&queue, context, files.store(context)?, way).await
    };
    let (wasm, native) = alternate(
        context.rounds,
        async || through(Way::Wasm).await,
        async || through(Way::Native).await,
    )
    .await?;
    let (again, one) = alternate(
        context.rounds,
        async || through(Way::Wasm).await,
        async || {
            let files = Files::with(ids())?;
            let took = queue
                .in_batches(context, objects, async |ids| {
                    for &id in ids {
                        let path = files.path().join(aedile_storage::object_key(id));
                        tokio::fs::remove_file(path).await?;
                    }
                    Ok(())
                })
                .await?;
            Ok(rate(objects, took))
        },
    )
    .await?;
    Ok(pair(
        "local files",
        wasm,
        native,
        again,
        one,
        Bar::RatioAtLeast(1.5),
    ))
}

async fn bucket(
    context: &Context,
    queue: &Queue,
    latency: Duration,
    alone: usize,
) -> anyhow::Result<Vec<Figure>> {
    let what = format!("S3, {} ms", latency.as_millis());
    let objects = queue.marked.len();
    let ids = || queue.marked.iter().copied().chain([queue.live]);
    let bucket = Bucket::start().await?;
    let store = bucket.store(context)?;
    let (mut looks, mut deletes) = (Samples::default(), Samples::default());
    for _ in 0..context.rounds {
        bucket.fill(ids(), latency)?;
        let began = context.now();
        store.links_many(&queue.marked, 128).await;
        looks.push(rate(objects, context.since(began)));
        let began = context.now();
        store
            .delete(&queue.marked, &|| Some(Duration::from_secs(60)))
            .await;
        deletes.push(rate(objects, context.since(began)));
    }
    let per_second = Unit::PerSecond("objects");
    let mut figures = vec![
        Figure::new(
            format!("{what}: unguarded HEAD requests, 128 at a time"),
            per_second,
            looks,
        ),
        Figure::new(
            format!("{what}: unguarded bulk deletes"),
            per_second,
            deletes,
        ),
    ];

    let through = async |way| {
        bucket.fill(ids(), latency)?;
        drained(queue, context, store.clone(), way).await
    };
    let (wasm, native) = alternate(
        context.rounds,
        async || through(Way::Wasm).await,
        async || through(Way::Native).await,
    )
    .await?;
    let (again, one) = alternate(
        context.rounds,
        async || through(Way::Wasm).await,
        async || {
            bucket.fill(ids(), latency)?;
            let took = queue
                .in_batches(context, alone, async |ids| delete_each(&store, ids).await)
                .await?;
            Ok(rate(alone, took))
        },
    )
    .await?;
    let plain = bucket.plain()?;
    let (bulk, without) = alternate(
        context.rounds,
        async || through(Way::Wasm).await,
        async || {
            bucket.fill(ids(), latency)?;
            let took = queue
                .in_batches(context, objects, async |ids| delete_all(&plain, ids).await)
                .await?;
            Ok(rate(objects, took))
        },
    )
    .await?;
    figures.push(
        Figure::new(format!("{what}: Wasm cleaner"), per_second, bulk)
            .beside("`object_store`", without),
    );
    let bar = if latency == USUAL {
        AT_USUAL
    } else {
        Bar::RatioAtLeast(1.0)
    };
    figures.extend(pair(&what, wasm, native, again, one, bar));
    Ok(figures)
}

fn pair(
    what: &str,
    wasm: Samples,
    native: Samples,
    again: Samples,
    one: Samples,
    bar: Bar,
) -> Vec<Figure> {
    let per_second = Unit::PerSecond("objects");
    vec![
        Figure::new(format!("{what}: Wasm cleaner"), per_second, wasm)
            .beside("native", native)
            .must(Bar::RatioAtLeast(0.9)),
        Figure::new(format!("{what}: Wasm cleaner"), per_second, again)
            .beside("sequential", one)
            .must(bar),
    ]
}

async fn drained(
    queue: &Queue,
    context: &Context,
    store: aedile_storage::Store,
    way: Way,
) -> anyhow::Result<f64> {
    let (took, left) = queue.drain(context, store, way).await?;
    anyhow::ensure!(left == 0, "{left} marks are left");
    Ok(rate(queue.marked.len(), took))
}
