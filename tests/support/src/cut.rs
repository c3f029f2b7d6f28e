//! Cancellation testing: drops a future at a chosen await point, or at each one in turn.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

/// An upper bound on a tested future's await points. Reaching it means the future never ends.
const MOST: usize = 10_000;

/// When to drop a future at an await point.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    /// As soon as the future returns `Pending`, while its request is in flight.
    Waiting,
    /// After the future is woken, but before it sees the result.
    Answered,
}

/// The point at which a future is cancelled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cut {
    /// Which `Pending` result to cancel at, counted from 1.
    pub wait: usize,
    /// Whether to cancel before or after the wake-up.
    pub moment: Moment,
}

impl Cut {
    /// Runs a future up to this point and drops it. Returns its output if it completes earlier.
    ///
    /// Do not join or select this with other futures: it treats every poll as a wake-up of
    /// `future`.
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

/// Runs a test case with a cancellation at each successive await point, for both [`Moment`]s,
/// until the case returns `true` because its future completed first. Returns the number of
/// cancellations.
///
/// # Panics
/// The future never completes.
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
