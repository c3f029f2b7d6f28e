//! Compares a whole `aedile run --until-idle` with bare bulk deletes.

use std::time::Duration;

use aedile_storage::object_key;
use aedile_tests_support::binary;
use aedile_tests_support::s3::{ACCESS_KEY_ID, SECRET_ACCESS_KEY};
use aedile_tests_support::scratch::memory_dir;
use anyhow::Context as _;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use object_store::aws::AmazonS3;
use object_store::{ObjectStore as _, ObjectStoreExt as _};

use crate::cleaning::Queue;
use crate::invocation::MINIO;
use crate::measure::{alternate, rate};
use crate::stores::{BYTES, Bucket, delete_all, plain};
use crate::{Bar, Context, Measurement, Unit, database};

pub(super) const ABOUT: &str = "The time of a pass runs from the start of the process to its \
exit, with the default plugins and their compiled code cached. It includes taking the lease, \
verifying the store, backing up the metadata and cleaning the marks. The baseline only deletes, \
with ten bulk requests at a time. `AEDILE_BENCH_STORAGE` names an empty bucket on another server, \
such as MinIO, that accepts the tests' access keys.";

/// Ten requests of 1000 keys.
const AT_A_TIME: usize = 10_000;

pub(super) async fn run(context: &Context) -> anyhow::Result<Vec<Measurement>> {
    let own = Bucket::start().await?;
    let uri = std::env::var(MINIO.variable).unwrap_or_else(|_| own.uri());
    // Opening a store installs the TLS provider, which the plain client needs too.
    own.store(context)?.check().await?;
    let bucket = plain(&uri)?;
    let is_empty = bucket.list(None).next().await.transpose()?.is_none();
    anyhow::ensure!(is_empty, "the bucket must be empty");
    let server = if uri == own.uri() {
        "the tests' S3 server".to_owned()
    } else {
        server_name(&uri).await?
    };

    // Fills the cache of compiled plugins.
    pass(context, &Queue::new(context, 1).await?, &bucket, &uri).await?;
    let mut measurements = Vec::new();
    for (objects, rounds, target) in [
        // Short runs vary more, so there are more of them.
        (context.size(10_000, 2_000, 20), 2 * context.rounds, 0.8),
        (
            context.size(100_000, 10_000, 30),
            context.rounds.div_ceil(2),
            0.95,
        ),
    ] {
        let queue = Queue::new(context, objects).await?;
        let product = async || pass(context, &queue, &bucket, &uri).await;
        let baseline = async || {
            fill(&bucket, queue.marked.iter().copied()).await?;
            let began = context.now();
            for ids in queue.marked.chunks(AT_A_TIME) {
                delete_all(&bucket, ids).await?;
            }
            Ok(rate(objects, context.since(began)))
        };
        let (product, baseline) = alternate(rounds, product, baseline).await?;
        let what = format!("{objects} objects on {server}");
        measurements.push(
            Measurement::new(what, Unit::PerSecond("objects"), product)
                .beside("bulk deletes", baseline)
                .must(Bar::RatioAtLeast(target)),
        );
    }
    Ok(measurements)
}

/// What the endpoint of a storage URI calls itself.
async fn server_name(uri: &str) -> anyhow::Result<String> {
    let (_, query) = uri.split_once('?').unwrap_or_default();
    let mut parameters = url::form_urlencoded::parse(query.as_bytes());
    let (_, endpoint) = parameters
        .find(|(name, _)| name == "endpoint")
        .context("AEDILE_BENCH_STORAGE needs an endpoint")?;
    let client = reqwest::Client::builder().no_proxy().build()?;
    let response = client
        .head(&*endpoint)
        .timeout(Duration::from_secs(10))
        .send()
        .await?;
    let name = response.headers().get(reqwest::header::SERVER);
    Ok(name
        .and_then(|name| name.to_str().ok())
        .unwrap_or("another server")
        .to_owned())
}

async fn fill(bucket: &AmazonS3, ids: impl Iterator<Item = u64>) -> anyhow::Result<()> {
    let put = async |id| bucket.put(&object_key(id).into(), BYTES.into()).await;
    let puts = stream::iter(ids).map(put).buffer_unordered(16);
    Ok(puts.try_for_each(async |_| Ok(())).await?)
}

/// Returns the objects per second, and leaves the bucket empty.
async fn pass(
    context: &Context,
    queue: &Queue,
    bucket: &AmazonS3,
    uri: &str,
) -> anyhow::Result<f64> {
    fill(bucket, queue.objects()).await?;
    let dir = memory_dir()?;
    let url = database::with_snapshot(&dir.path().join("meta.db"), &queue.payload).await?;
    let (url, storage) = (url.expose(), format!("--storage={uri}"));
    let keys = [
        ("AWS_ACCESS_KEY_ID", ACCESS_KEY_ID),
        ("AWS_SECRET_ACCESS_KEY", SECRET_ACCESS_KEY),
    ];
    let arguments = [
        "run",
        "--until-idle",
        "--json",
        "--meta-url",
        &url,
        &storage,
    ];
    let began = context.now();
    let report = tokio::task::block_in_place(|| binary::json_with(0, &arguments, &keys));
    let took = context.since(began);
    anyhow::ensure!(
        report["totals"]["deleted"] == queue.marked.len(),
        "{report}"
    );

    let rest = bucket.list(None).map_ok(|object| object.location).boxed();
    bucket.delete_stream(rest).try_collect::<Vec<_>>().await?;
    Ok(rate(queue.marked.len(), took))
}
