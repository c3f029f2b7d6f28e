//! Measures delete throughput.

use std::time::Duration;

use aedile_clock::SharedClock;
use aedile_storage::{DeleteOutcome, StorageError, Store, StoreOptions, TRIAL_IDS};

use super::{Figure, Order, label, order};
use crate::commands;
use crate::config::Config;
use crate::exit::Exit;

/// Number of objects deleted as a batch in each run.
const TOGETHER: usize = 200;
/// Number of objects deleted sequentially for the baseline.
const SINGLE: usize = 20;
/// Timeout of one request.
const LIMIT: Duration = Duration::from_secs(60);

/// `aedile bench storage`.
pub(crate) async fn run(config: &Config) -> anyhow::Result<Exit> {
    let uri = config.storage()?;
    let writes = format!(
        "up to {TOGETHER} small objects at a time to {uri}, with ids starting at {}, which no \
         catalog issues",
        TRIAL_IDS.start()
    );
    let Some(order) = order(config, &writes)? else {
        return Ok(Exit::Usage);
    };
    let clock = commands::clock();
    let options = StoreOptions {
        keys_per_second: config.delete_rate()?,
        ..config.store()
    };
    let store = Store::open(&uri, options, clock.clone())?;
    store.check().await?;
    let measured = measure(&order, &store, &clock).await;
    if measured.is_err() {
        let all: Vec<u64> = TRIAL_IDS.take(TOGETHER).collect();
        delete(&store, &all).await?;
    }
    store.settle().await;
    order.report(&measured?)
}

async fn measure(order: &Order, store: &Store, clock: &SharedClock) -> anyhow::Result<Vec<Figure>> {
    let mut runs = Vec::with_capacity(order.runs);
    for _ in 0..order.runs {
        order.goes_on()?;
        let ids = store.put_trial(TOGETHER).await?;
        let began = clock.boot();
        delete(store, &ids).await?;
        let together = clock.boot().since(began).as_secs_f64() / TOGETHER as f64;
        let ids = store.put_trial(SINGLE).await?;
        let began = clock.boot();
        for id in ids {
            delete(store, &[id]).await?;
        }
        let single = clock.boot().since(began).as_secs_f64() / SINGLE as f64;
        runs.push((together.recip(), single.recip()));
    }
    Ok(vec![Figure::new(
        label("deletes as Aedile sends them", "batched deletes"),
        label("objects a second", "objects per second"),
        label("one after another", "sequential deletes"),
        &runs,
    )])
}

async fn delete(store: &Store, ids: &[u64]) -> anyhow::Result<()> {
    for (id, outcome) in store.delete(ids, &|| Some(LIMIT)).await {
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
