//! Measures delete throughput.

use std::time::Duration;

use aedile_clock::SharedClock;
use aedile_storage::{DeleteOutcome, StorageError, Store, StoreOptions, TRIAL_IDS};

use super::{Benchmark, Measurement, benchmark, label};
use crate::commands;
use crate::config::Config;
use crate::exit::Exit;

/// Number of objects deleted as a batch in each run.
const BATCH: usize = 200;
/// Number of objects deleted sequentially for the baseline.
const SINGLE: usize = 20;
/// Timeout of one request.
const TIMEOUT: Duration = Duration::from_secs(60);

/// `aedile bench storage`.
pub(crate) async fn run(config: &Config) -> anyhow::Result<Exit> {
    let uri = config.storage()?;
    let writes = format!(
        "up to {BATCH} small objects at a time to {uri:#}, with ids starting at {}, which no \
         catalog issues",
        TRIAL_IDS.start()
    );
    let Some(benchmark) = benchmark(config, &writes)? else {
        return Ok(Exit::Usage);
    };
    let clock = commands::clock();
    let options = StoreOptions {
        keys_per_second: config.delete_rate()?,
        ..config.store()
    };
    let store = Store::open(&uri, options, clock.clone())?;
    store.check().await?;
    let measured = measure(&benchmark, &store, &clock).await;
    if measured.is_err() {
        let all: Vec<u64> = TRIAL_IDS.take(BATCH).collect();
        delete(&store, &all).await?;
    }
    store.settle().await;
    benchmark.report(&measured?)
}

async fn measure(
    benchmark: &Benchmark,
    store: &Store,
    clock: &SharedClock,
) -> anyhow::Result<Vec<Measurement>> {
    let mut runs = Vec::with_capacity(benchmark.runs);
    for _ in 0..benchmark.runs {
        benchmark.check_cancelled()?;
        let ids = store.put_trial(BATCH).await?;
        let began = clock.boot();
        delete(store, &ids).await?;
        let together = clock.boot().since(began).as_secs_f64() / BATCH as f64;
        let ids = store.put_trial(SINGLE).await?;
        let began = clock.boot();
        for id in ids {
            delete(store, &[id]).await?;
        }
        let single = clock.boot().since(began).as_secs_f64() / SINGLE as f64;
        runs.push((together.recip(), single.recip()));
    }
    Ok(vec![Measurement::new(
        label("deletes as Aedile sends them", "batched deletes"),
        label("objects a second", "objects per second"),
        label("one after another", "sequential deletes"),
        &runs,
    )])
}

async fn delete(store: &Store, ids: &[u64]) -> anyhow::Result<()> {
    for (id, outcome) in store.delete(ids, &|| Some(TIMEOUT)).await {
        if !matches!(outcome, DeleteOutcome::Deleted | DeleteOutcome::Absent) {
            return Err(StorageError::Failed {
                place: format!("benchmark object {id}"),
                reason: format!("delete failed: {outcome:?}"),
            }
            .into());
        }
    }
    Ok(())
}
