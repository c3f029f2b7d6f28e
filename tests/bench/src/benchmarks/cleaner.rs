//! Compares the Wasm cleaner with plain bulk deletes, its native build and sequential deletes.

use std::time::Duration;

use aedile_storage::Store;

use crate::cleaning::{PICOMQ_BATCH, Queue, Way, delete_each};
use crate::measure::{alternate, rate};
use crate::stores::{Bucket, Files, delete_all};
use crate::{Bar, Context, Measurement, Samples, Unit};

pub(super) const ABOUT: &str = "Drains the destroyed queue with the shipped Wasm cleaner, in a \
separate run for each baseline. The native baseline compiles the same source for the host, with \
the same guards. The sequential baseline imitates PicoMQ's cleaner: one delete at a time, and one \
clean per 2000. The `object_store` baselines use that crate's bulk delete and clean after each \
call. At 2000 keys per call it has only 2 requests in flight; given the whole queue, it has up to \
20. The cleaner deletes 10 000 objects per call, so it has up to 10, and none while it cleans.\n\n\
Each run starts a new term, so the cleaner must verify the store before its first delete. That \
takes one round trip, which a leader pays every 30 s and no baseline pays. The \
`verified` rows start the clock after the verification.\n\n\
The S3 server shares the process and cores and adds the stated latency. The unguarded rows show \
its capacity, and take the client past its slow start. Objects and databases are in `/dev/shm`, \
because on a disk the time to unlink a file varies with writeback and dominates the result.";

/// The latency at which the absolute target applies, followed by that target.
const USUAL: Duration = Duration::from_millis(30);
const AT_USUAL: Bar = Bar::AtLeast(3500.0, "at 30 ms");
/// The highest latency.
const DISTANT: Duration = Duration::from_millis(150);
/// The target against a baseline that should be no faster.
const ON_PAR: Bar = Bar::RatioAtLeast(0.9);
/// Maximum objects per round of HEAD requests.
const LOOKUPS: usize = 512;
const RATE: Unit = Unit::PerSecond("objects");

pub(super) async fn run(context: &Context) -> anyhow::Result<Vec<Measurement>> {
    let mut measurements = files(context, context.size(20_000, 5_000, 20)).await?;
    for (latency, objects, alone) in [
        (
            Duration::ZERO,
            context.size(20_000, 5_000, 20),
            context.size(1_000, 300, 5),
        ),
        (
            USUAL,
            context.size(8_000, 2_000, 20),
            context.size(60, 20, 3),
        ),
        (
            DISTANT,
            context.size(5_000, 2_000, 20),
            context.size(15, 6, 2),
        ),
    ] {
        let env = TestEnvironment::new(context, objects, latency).await?;
        let sequential = if latency == USUAL {
            AT_USUAL
        } else {
            Bar::RatioAtLeast(1.0)
        };
        measurements.extend([
            env.unguarded_lookups().await?,
            env.unguarded_deletes().await?,
            env.against_batches().await?.must(ON_PAR),
            env.against_whole_queue().await?.must(ON_PAR),
            env.against_native().await?.must(ON_PAR),
            env.against_sequential(alone).await?.must(sequential),
        ]);
    }
    let mut long = TestEnvironment::new(context, context.size(40_000, 20_000, 20), DISTANT).await?;
    long.name.push_str(", long queue");
    measurements.push(long.unguarded_deletes().await?);
    measurements.push(long.against_whole_queue().await?.must(ON_PAR));
    Ok(measurements)
}

async fn files(context: &Context, objects: usize) -> anyhow::Result<Vec<Measurement>> {
    let queue = Queue::new(context, objects).await?;
    let through = async |way| {
        let files = Files::with(queue.objects())?;
        drained(&queue, context, files.store(context)?, way).await
    };
    let wasm = async || through(Way::Wasm).await;
    let rounds = context.more_rounds();
    let native = alternate(rounds, wasm, async || through(Way::Native).await).await?;
    let sequential = alternate(context.rounds, wasm, async || {
        let files = Files::with(queue.objects())?;
        let delete = async |ids: &[u64]| {
            for &id in ids {
                let path = files.path().join(aedile_storage::object_key(id));
                tokio::fs::remove_file(path).await?;
            }
            Ok(())
        };
        queue
            .in_batches(context, objects, PICOMQ_BATCH, delete)
            .await
    })
    .await?;
    let measurement = |name, (product, baseline)| {
        Measurement::new("local files: Wasm cleaner", RATE, product).beside(name, baseline)
    };
    Ok(vec![
        measurement("native", native).must(ON_PAR),
        measurement("sequential", sequential).must(Bar::RatioAtLeast(1.5)),
    ])
}

/// A queue and the S3 server that holds its objects.
struct TestEnvironment<'a> {
    context: &'a Context,
    name: String,
    queue: Queue,
    latency: Duration,
    bucket: Bucket,
    store: Store,
}

impl<'a> TestEnvironment<'a> {
    async fn new(context: &'a Context, objects: usize, latency: Duration) -> anyhow::Result<Self> {
        let bucket = Bucket::start().await?;
        Ok(Self {
            context,
            name: format!("S3, {} ms", latency.as_millis()),
            queue: Queue::new(context, objects).await?,
            latency,
            store: bucket.store(context)?,
            bucket,
        })
    }

    fn fill(&self) -> anyhow::Result<()> {
        self.bucket.fill(self.queue.objects(), self.latency)
    }

    /// Measures the storage layer alone. `work` returns the number of objects it handled.
    async fn unguarded(
        &self,
        what: &str,
        work: impl AsyncFn() -> usize,
    ) -> anyhow::Result<Measurement> {
        let mut samples = Samples::default();
        for _ in 0..self.context.rounds {
            self.fill()?;
            let began = self.context.now();
            let objects = work().await;
            samples.push(rate(objects, self.context.since(began)));
        }
        Ok(Measurement::new(
            format!("{}: unguarded {what}", self.name),
            RATE,
            samples,
        ))
    }

    async fn unguarded_lookups(&self) -> anyhow::Result<Measurement> {
        let ids = &self.queue.marked[..self.queue.marked.len().min(LOOKUPS)];
        let work = async || self.store.links_many(ids, 128).await.len();
        self.unguarded("HEAD requests, 128 at a time", work).await
    }

    async fn unguarded_deletes(&self) -> anyhow::Result<Measurement> {
        let gate = || Some(Duration::from_secs(60));
        let work = async || self.store.delete(&self.queue.marked, &gate).await.len();
        self.unguarded("bulk deletes", work).await
    }

    async fn drain(&self, way: Way) -> anyhow::Result<f64> {
        drained(&self.queue, self.context, self.store.clone(), way).await
    }

    /// Alternates the cleaner and a baseline, each on a full bucket.
    async fn compare(
        &self,
        way: Way,
        name: &'static str,
        rounds: usize,
        baseline: impl AsyncFn() -> anyhow::Result<f64>,
    ) -> anyhow::Result<Measurement> {
        let (product, baseline) = alternate(
            rounds,
            async || {
                self.fill()?;
                self.drain(way).await
            },
            async || {
                self.fill()?;
                baseline().await
            },
        )
        .await?;
        let verified = if way == Way::WasmVerified {
            ", verified"
        } else {
            ""
        };
        let what = format!("{}: Wasm cleaner{verified}", self.name);
        Ok(Measurement::new(what, RATE, product).beside(name, baseline))
    }

    async fn against_bulk(
        &self,
        way: Way,
        name: &'static str,
        batch: usize,
    ) -> anyhow::Result<Measurement> {
        let (plain, all) = (self.bucket.plain()?, self.queue.marked.len());
        let delete = async |ids: &[u64]| delete_all(&plain, ids).await;
        let baseline = async || {
            self.queue
                .in_batches(self.context, all, batch, delete)
                .await
        };
        self.compare(way, name, self.context.more_rounds(), baseline)
            .await
    }

    async fn against_batches(&self) -> anyhow::Result<Measurement> {
        let name = "`object_store`, 2000 per call";
        self.against_bulk(Way::Wasm, name, PICOMQ_BATCH).await
    }

    async fn against_whole_queue(&self) -> anyhow::Result<Measurement> {
        let name = "`object_store`, whole queue";
        self.against_bulk(Way::WasmVerified, name, usize::MAX).await
    }

    async fn against_native(&self) -> anyhow::Result<Measurement> {
        let baseline = async || self.drain(Way::Native).await;
        self.compare(Way::Wasm, "native", self.context.more_rounds(), baseline)
            .await
    }

    async fn against_sequential(&self, count: usize) -> anyhow::Result<Measurement> {
        let delete = async |ids: &[u64]| delete_each(&self.store, ids).await;
        let baseline = async || {
            self.queue
                .in_batches(self.context, count, PICOMQ_BATCH, delete)
                .await
        };
        self.compare(Way::Wasm, "sequential", self.context.rounds, baseline)
            .await
    }
}

async fn drained(queue: &Queue, context: &Context, store: Store, way: Way) -> anyhow::Result<f64> {
    let (took, left) = queue.drain(context, store, way).await?;
    anyhow::ensure!(left == 0, "{left} marks are left");
    Ok(rate(queue.marked.len(), took))
}
