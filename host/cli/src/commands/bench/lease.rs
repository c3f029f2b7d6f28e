//! Measures the time without a leader after a clean stop.

use std::time::Duration;

use aedile_clock::{SharedClock, watch};
use aedile_lease::{Keeper, Leadership, LeaseName, LeaseOptions, Term};
use aedile_log::bench::{RawConnection, ScratchDatabase};
use anyhow::Context as _;

use super::{Benchmark, Measurement, in_scratch_database, label};
use crate::config::Config;
use crate::exit::Exit;

const TTL: Duration = Duration::from_secs(5);
/// Timeout for acquiring the lease.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Rows that the baseline inserts in a run.
const ROWS: u32 = 20;

/// `aedile bench lease`.
pub(crate) async fn run(config: &Config) -> anyhow::Result<Exit> {
    in_scratch_database(config, "a temporary lease", measure).await
}

async fn measure(
    benchmark: &Benchmark,
    scratch: &ScratchDatabase,
    clock: &SharedClock,
) -> anyhow::Result<Vec<Measurement>> {
    let mut raw = RawConnection::connect(&scratch.url).await?;
    raw.prepare().await?;
    raw.insert(&[0; 64]).await?;
    let url = scratch.url.expose();
    let mut runs = Vec::with_capacity(benchmark.runs);
    for run in 0..benchmark.runs {
        benchmark.check_cancelled()?;
        let node = |node: &str| {
            let mut options = LeaseOptions::new(&url, node).with_ttl(TTL);
            options.name = LeaseName::Named(format!("bench-{run}"));
            Keeper::start(options, clock.clone())
        };
        let first = node("first")?;
        let second = node("second")?;
        let handed = handover(clock, &first, &second).await;
        first.stop().await;
        second.stop().await;
        let began = clock.boot();
        for _ in 0..ROWS {
            raw.insert(&[0; 64]).await?;
        }
        let insert = clock.boot().since(began) / ROWS;
        runs.push((millis(handed?), millis(insert)));
    }
    raw.close().await?;
    Ok(vec![Measurement::new(
        label(
            "without a leader after a clean stop",
            "handover after a clean stop",
        ),
        label("ms", "ms"),
        label("an inserted row", "one row insert"),
        &runs,
    )])
}

fn millis(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1000.0
}

/// Times the gap between `first` releasing the lease and `second` acquiring it.
async fn handover(
    clock: &SharedClock,
    first: &Keeper,
    second: &Keeper,
) -> anyhow::Result<Duration> {
    first.set_eligible(Ok(()));
    let held = term(clock, first.leadership()).await?;
    second.set_eligible(Ok(()));
    let mut seen = second.leadership();
    let follows = seen.wait_for(|now| matches!(now, Leadership::Follower { seen: Some(_) }));
    let follows = clock.timeout(TIMEOUT, follows).await;
    follows.context("the second node does not see the lease")??;
    // Keep the first node from reacquiring the lease.
    first.set_eligible(Err("handing over".to_owned()));
    let began = clock.boot();
    let (taken, ()) = tokio::join!(term(clock, second.leadership()), first.release(&held));
    taken?;
    Ok(clock.boot().since(began))
}

async fn term(
    clock: &SharedClock,
    mut leadership: watch::Receiver<Leadership>,
) -> anyhow::Result<Term> {
    let held = leadership.wait_for(|now| now.holding().is_some());
    let held = clock.timeout(TIMEOUT, held).await;
    let held = held.context("timed out waiting for the lease")??;
    let (term, _) = held
        .holding()
        .context("lost the lease during the benchmark")?;
    Ok(term.clone())
}
