//! Interleaves benchmark runs and computes rates.

use std::time::Duration;

use crate::Samples;

/// Runs `product` and `baseline` once per round, alternating which goes first. Returns the
/// samples of both.
pub(crate) async fn alternate(
    rounds: usize,
    product: impl AsyncFnMut() -> anyhow::Result<f64>,
    baseline: impl AsyncFnMut() -> anyhow::Result<f64>,
) -> anyhow::Result<(Samples, Samples)> {
    let (products, baselines) = in_turns(rounds, product, baseline).await?;
    Ok((Samples::from_iter(products), Samples::from_iter(baselines)))
}

/// Like [`alternate`], for any kind of result.
pub(crate) async fn in_turns<T>(
    rounds: usize,
    mut product: impl AsyncFnMut() -> anyhow::Result<T>,
    mut baseline: impl AsyncFnMut() -> anyhow::Result<T>,
) -> anyhow::Result<(Vec<T>, Vec<T>)> {
    let (mut products, mut baselines) = (Vec::new(), Vec::new());
    for round in 0..rounds {
        if round % 2 == 0 {
            products.push(product().await?);
            baselines.push(baseline().await?);
        } else {
            baselines.push(baseline().await?);
            products.push(product().await?);
        }
    }
    Ok((products, baselines))
}

/// The rate in items per second.
pub(crate) fn rate(count: usize, took: Duration) -> f64 {
    count as f64 / took.as_secs_f64().max(f64::EPSILON)
}
