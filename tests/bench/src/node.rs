//! Node workloads that run in a child process, on a database and store that the parent
//! prepared.

use std::fmt::Debug;
use std::num::NonZeroU32;
use std::time::Duration;

use aedile_clock::SharedClock;
use aedile_control::{OrphanOptions, RuntimeOptions};
use aedile_engine::wit::DeleteOutcome;
use aedile_engine::{Engine, EngineOptions};
use aedile_log::{MetaUrl, Reader};
use aedile_picomq::usage::Scan;
use aedile_runtime::bench::Ticks;
use aedile_storage::{Credentials, StorageUri, Store, StoreOptions};
use aedile_tests_support::s3::{ACCESS_KEY_ID, SECRET_ACCESS_KEY};
use anyhow::Context as _;
use serde::{Deserialize, Serialize};
use tokio_util::sync::CancellationToken;

use crate::cleaning::{self, Module};
use crate::other;

/// The number of keys per page, matching the orphan sweep.
const PAGE: usize = 1000;

/// A database and a store.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Endpoints {
    pub(crate) url: String,
    pub(crate) storage: String,
    /// The maximum number of keys deleted per second.
    pub(crate) rate: Option<NonZeroU32>,
}

impl Endpoints {
    fn store(&self, clock: &SharedClock) -> anyhow::Result<Store> {
        let options = StoreOptions {
            keys_per_second: self.rate,
            credentials: Some(Credentials {
                access_key_id: ACCESS_KEY_ID.to_owned(),
                secret_access_key: SECRET_ACCESS_KEY.to_owned(),
                session_token: None,
            }),
            ..StoreOptions::default()
        };
        Ok(Store::open(&self.storage.parse()?, options, clock.clone())?)
    }

    fn url(&self) -> anyhow::Result<MetaUrl> {
        Ok(self.url.parse()?)
    }
}

/// Runs one orphan sweep through the host functions that the plugin calls. Returns the number
/// of keys listed. With `deletes` it has no grace period, and every orphan must go.
pub(crate) async fn sweep(
    clock: &SharedClock,
    endpoints: Endpoints,
    deletes: bool,
) -> anyhow::Result<usize> {
    let mut options = RuntimeOptions::default();
    if deletes {
        (options.gc.orphans.grace, options.gc.orphans.breaker_percent) = (Duration::ZERO, 100);
    }
    let module = Module::load(clock).await?;
    let ticks = module
        .begin_with(options, &endpoints.url()?, endpoints.store(clock)?, clock)
        .await?;
    let (mut host, _) = ticks.host("orphans").await?;
    let mut deleted = 0;
    let listed = loop {
        let sweep = answer(host.find_orphans().await)?;
        if !sweep.ripe.is_empty() {
            let outcomes = answer(host.delete_orphan(sweep.ripe).await)?;
            let gone = outcomes
                .iter()
                .filter(|outcome| matches!(outcome, DeleteOutcome::Deleted));
            deleted += gone.count() as u64;
        } else if sweep.complete {
            let expected = if deletes { sweep.candidates } else { 0 };
            anyhow::ensure!(deleted == expected, "{deleted} of {expected} were deleted");
            break sweep.listed;
        }
    };
    drop(host);
    ticks.end().await;
    Ok(usize::try_from(listed)?)
}

/// Starts a term that has loaded no plugin.
pub(crate) async fn term(clock: &SharedClock, endpoints: &Endpoints) -> anyhow::Result<Ticks> {
    let engine = Engine::new(EngineOptions::default(), clock.clone())?;
    let (options, store) = (RuntimeOptions::default(), endpoints.store(clock)?);
    cleaning::begin(engine.into(), options, &endpoints.url()?, store, clock).await
}

/// Does the work of the plugin `parts`. Returns the number of parts that still wait.
pub(crate) async fn reclaim_in(ticks: &Ticks) -> anyhow::Result<usize> {
    let (mut host, _) = ticks.host("parts").await?;
    loop {
        let step = answer(host.reclaim_parts().await)?;
        anyhow::ensure!(step.problem.is_none(), "{:?}", step.problem);
        if !step.more {
            return Ok(usize::try_from(step.waiting)?);
        }
    }
}

/// [`reclaim_in`] a term of its own, which verifies the store first.
pub(crate) async fn reclaim(clock: &SharedClock, endpoints: Endpoints) -> anyhow::Result<usize> {
    let ticks = term(clock, &endpoints).await?;
    anyhow::ensure!(!ticks.is_store_refused().await?, "the store is refused");
    let waiting = reclaim_in(&ticks).await;
    ticks.end().await;
    waiting
}

fn answer<T>(call: Result<Result<T, impl Debug>, aedile_engine::Fatal>) -> anyhow::Result<T> {
    match call {
        Ok(answer) => answer.map_err(|error| anyhow::anyhow!("{error:?}")),
        Err(fatal) => anyhow::bail!("{fatal}"),
    }
}

/// Measures the store and returns the number of objects.
pub(crate) async fn usage(clock: &SharedClock, endpoints: Endpoints) -> anyhow::Result<usize> {
    let (reader, store) = (
        Reader::open(&endpoints.url()?, clock).await?,
        endpoints.store(clock)?,
    );
    let (usage, _) = Scan::default()
        .run(&reader, &store, OrphanOptions::default(), clock)
        .await?;
    reader.close().await;
    let bytes = usage.total_objects * crate::stores::BYTES.len() as u64;
    anyhow::ensure!(usage.complete && usage.total_bytes == bytes, "{usage:?}");
    Ok(usize::try_from(usage.total_objects)?)
}

/// Archives a snapshot as the leader. Returns the seconds that it took, and the longest time for
/// which the lease went without a renewal meanwhile.
pub(crate) async fn archive(
    clock: &SharedClock,
    endpoints: Endpoints,
) -> anyhow::Result<(f64, f64)> {
    let module = Module::load(clock).await?;
    let ticks = module
        .begin(&endpoints.url()?, endpoints.store(clock)?, clock)
        .await?;
    let (reader, done) = (
        Reader::open(&endpoints.url()?, clock).await?,
        CancellationToken::new(),
    );
    let write = async {
        let _done = done.drop_guard_ref();
        let ((mut host, _), began) = (ticks.host("backup").await?, clock.boot());
        let written = host.write_backup(true).await;
        anyhow::ensure!(
            matches!(&written, Ok(Ok(archive)) if archive.wrote_snapshot),
            "{written:?}"
        );
        Ok(clock.boot().since(began).as_secs_f64())
    };
    let watch = async {
        let (mut last, mut longest) = (reader.lease_rows().await?, 0);
        loop {
            clock.sleep(Duration::from_millis(50)).await;
            let rows = reader.lease_rows().await?;
            let renewals = rows
                .iter()
                .zip(&last)
                .map(|(new, old)| new.expires.0 - old.expires.0);
            let gap = renewals.max().unwrap_or(0);
            (last, longest) = (rows, longest.max(gap));
            if gap > 0 && done.is_cancelled() {
                return anyhow::Ok(longest as f64 / 1000.0);
            }
        }
    };
    let measurements = tokio::try_join!(write, watch)?;
    reader.close().await;
    ticks.end().await;
    Ok(measurements)
}

/// The cluster as an operator's commands reach it.
pub(crate) fn operator(endpoints: &Endpoints) -> anyhow::Result<aedile_ops::Cluster> {
    let keys = [
        ("AWS_ACCESS_KEY_ID", ACCESS_KEY_ID),
        ("AWS_SECRET_ACCESS_KEY", SECRET_ACCESS_KEY),
    ];
    let keys = keys.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let mut cluster = aedile_ops::Cluster::new(endpoints.url()?);
    cluster.storage = Some(
        endpoints
            .storage
            .parse::<StorageUri>()?
            .with_variables(keys),
    );
    Ok(cluster)
}

/// Restores into a new database, and returns the number of streams.
pub(crate) async fn restore(endpoints: Endpoints) -> anyhow::Result<usize> {
    let cluster = operator(&endpoints)?;
    let report = cluster.restore(true, &Default::default()).await?;
    let is_whole = report.streams.iter().all(|stream| stream.gaps.is_empty());
    anyhow::ensure!(is_whole, "the restore has gaps");
    Ok(report.streams.len())
}

/// Lists every key, page by page, and returns the count.
pub(crate) async fn list(clock: &SharedClock, endpoints: Endpoints) -> anyhow::Result<usize> {
    let store = endpoints.store(clock)?;
    let mut listed = 0;
    let mut last: Option<String> = None;
    loop {
        let page = store.list("", last.as_deref(), PAGE).await?;
        listed += page.len();
        let end = page.len() < PAGE;
        last = page.into_iter().last().map(|stored| stored.key);
        if end {
            return Ok(listed);
        }
    }
}

/// The cost of draining a queue.
pub(crate) struct Drained {
    pub(crate) seconds: f64,
    /// The CPU time of all of this process's threads, in seconds.
    pub(crate) cpu: f64,
    pub(crate) objects: usize,
}

/// Drains the queue, measuring from the first tick to the end of the last.
pub(crate) async fn drain(clock: &SharedClock, endpoints: Endpoints) -> anyhow::Result<Drained> {
    let module = Module::load(clock).await?;
    let ticks = module
        .begin(&endpoints.url()?, endpoints.store(clock)?, clock)
        .await?;
    let marks = || ticks.log().view().state.counts().marks;
    let before = marks();
    let (began, spent) = (clock.boot(), cpu()?);
    while module.tick(&ticks, &CancellationToken::new()).await? {}
    let drained = Drained {
        seconds: clock.boot().since(began).as_secs_f64(),
        cpu: cpu()? - spent,
        objects: before - marks(),
    };
    anyhow::ensure!(marks() == 0, "{} marks are left", marks());
    ticks.end().await;
    Ok(drained)
}

/// The CPU time that this process has used, in seconds.
fn cpu() -> anyhow::Result<f64> {
    /// Linux reports CPU time in hundredths of a second, regardless of the kernel's tick rate.
    const TICKS: f64 = 100.0;
    let stat = std::fs::read_to_string("/proc/self/stat")?;
    // The program name may contain any character, but ends at the last parenthesis.
    let fields = stat
        .rsplit_once(')')
        .context("a name in /proc/self/stat")?
        .1;
    let of_both = fields.split_whitespace().skip(11).take(2);
    let ticks = of_both.map(str::parse::<u64>).sum::<Result<u64, _>>()?;
    Ok(ticks as f64 / TICKS)
}

/// Holds the lease and cleans until standard input ends.
pub(crate) async fn clean(clock: &SharedClock, endpoints: Endpoints) -> anyhow::Result<()> {
    let module = Module::load(clock).await?;
    let ticks = module
        .begin(&endpoints.url()?, endpoints.store(clock)?, clock)
        .await?;
    let stop = other::ready();
    while !stop.is_cancelled() {
        let more = module.tick(&ticks, &stop).await?;
        anyhow::ensure!(more || stop.is_cancelled(), "the backlog has ended");
    }
    ticks.end().await;
    Ok(())
}
