//! Measures log append throughput.

use std::sync::atomic::{AtomicU64, Ordering};

use aedile_clock::SharedClock;
use aedile_log::bench::{RawConnection, ScratchDatabase};
use aedile_log::{Answer, Log, LogOptions};
use aedile_state::Command;
use tokio::task::JoinSet;

use super::{Benchmark, Label, Measurement, in_scratch_database, label};
use crate::config::Config;
use crate::exit::Exit;

/// The workloads: concurrent proposers, commands per proposer and run, and name.
const SIZES: [(usize, usize, Label); 2] = [
    (
        1,
        100,
        label("commands, one after another", "commands, sequential"),
    ),
    (
        16,
        50,
        label("commands of 16 at once", "commands, 16 concurrent"),
    ),
];

/// `aedile bench log`.
pub(crate) async fn run(config: &Config) -> anyhow::Result<Exit> {
    in_scratch_database(config, "a temporary log", measure).await
}

async fn measure(
    benchmark: &Benchmark,
    scratch: &ScratchDatabase,
    clock: &SharedClock,
) -> anyhow::Result<Vec<Measurement>> {
    let log = Log::open(&scratch.url, LogOptions::default(), clock.clone()).await?;
    let mut raw = RawConnection::connect(&scratch.url).await?;
    raw.prepare().await?;
    // Warm up: the first call prepares the statements.
    append(&log, 1, 1).await?;
    raw.insert(&[0; 64]).await?;
    let mut measured = Vec::new();
    for (proposers, each, what) in SIZES {
        let mut runs = Vec::with_capacity(benchmark.runs);
        for _ in 0..benchmark.runs {
            benchmark.check_cancelled()?;
            let began = clock.boot();
            append(&log, proposers, each).await?;
            let ours = clock.boot().since(began).as_secs_f64() / (proposers * each) as f64;
            let began = clock.boot();
            for _ in 0..SIZES[0].1 {
                raw.insert(&[0; 64]).await?;
            }
            let theirs = clock.boot().since(began).as_secs_f64() / SIZES[0].1 as f64;
            runs.push((ours.recip(), theirs.recip()));
        }
        measured.push(Measurement::new(
            what,
            label("a second", "per second"),
            label("inserted rows", "row inserts"),
            &runs,
        ));
    }
    log.close().await;
    raw.close().await?;
    Ok(measured)
}

/// Makes every value unique, so that no command is a no-op.
static VALUE: AtomicU64 = AtomicU64::new(0);

/// Runs concurrent proposers, each with one command in flight.
async fn append(log: &Log, proposers: usize, each: usize) -> anyhow::Result<()> {
    let mut tasks = JoinSet::new();
    for proposer in 0..proposers {
        let log = log.clone();
        tasks.spawn(async move {
            for _ in 0..each {
                let value = VALUE.fetch_add(1, Ordering::Relaxed);
                let command = Command::PutKv {
                    key: format!("bench/{proposer}"),
                    value: value.to_le_bytes().to_vec(),
                };
                let answers = log.propose(vec![command]).await?;
                let [Answer::Applied(_)] = &answers[..] else {
                    anyhow::bail!("a benchmark command was not applied: {answers:?}");
                };
            }
            anyhow::Ok(())
        });
    }
    while let Some(task) = tasks.join_next().await {
        task??;
    }
    Ok(())
}
