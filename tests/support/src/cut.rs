//! Futures that are dropped at one of their awaits, and sweeps over all of them.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

/// More awaits than any future of a suite has: beyond, a sweep has no end.
const MOST: usize = 10_000;

/// When, at its await, a future is dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    /// As soon as it waits: what it asked for is on its way.
    Waiting,
    /// Once what it waits for has come, and before it has seen that.
    Answered,
}

/// Where a future is cut off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cut {
    /// At which time that it waits; counted from 1.
    pub wait: usize,
    /// When at it.
    pub moment: Moment,
}

impl Cut {
    /// Run a future up to here and drop it; its output if it ended before.
    ///
    /// Await this by itself, not beside others: it takes being polled for the
    /// sign that the future was woken.
    pub async fn off<F: Future>(self, future: F) -> Option<F::Output> {
        let mut future = pin!(future);
        let mut waits = 0;
        poll_fn(|context| {
            if waits == self.wait {
                return Poll::Ready(None);
            }
            if let Poll::Ready(output) = future.as_mut().poll(context) {
                return Poll::Ready(Some(output));
            }
            waits += 1;
            if waits == self.wait && self.moment == Moment::Waiting {
                return Poll::Ready(None);
            }
            Poll::Pending
        })
        .await
    }
}

/// Try a case with a cut at the first await, the second, and so on, at both
/// moments, until the case says that its future ended before it was cut. Returns
/// how many cuts there were.
///
/// # Panics
/// There is no end to them.
pub async fn at_every_await(mut ends: impl AsyncFnMut(Cut) -> bool) -> usize {
    let mut cuts = 0;
    for moment in [Moment::Waiting, Moment::Answered] {
        for wait in 1.. {
            assert!(wait < MOST, "the future never ends");
            if ends(Cut { wait, moment }).await {
                break;
            }
            cuts += 1;
        }
    }
    cuts
}

#[cfg(test)]
mod tests {
    use tokio::task::yield_now;

    use super::*;

    #[tokio::test]
    async fn each_await_is_met_once_at_each_moment() {
        let mut met = Vec::new();
        let cuts = at_every_await(async |cut| {
            let mut passed = 0;
            let through = cut.off(async {
                for _ in 0..3 {
                    yield_now().await;
                    passed += 1;
                }
            });
            let through = through.await.is_some();
            met.push(passed);
            through
        })
        .await;
        assert_eq!(cuts, 6);
        assert_eq!(met, [0, 1, 2, 3, 0, 1, 2, 3]);
    }
}
