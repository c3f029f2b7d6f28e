//! Lets a call that cannot be repeated finish when its term ends cleanly.
//!
//! Nobody would know whether an interrupted POST, or a statement without a key, has taken effect. So a
//! stop or a step-down *spares* the ticks that are in such a call, and keeps the lease until they have
//! recorded its outcome. It interrupts the other ticks as usual.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use aedile_clock::{SharedClock, watch};
use aedile_control::StopProgress;
use aedile_engine::{Control, Fatal};
use tokio_util::sync::CancellationToken;

/// How long the spared ticks may take to record their outcomes, once their calls have ended.
pub(crate) const RECORDING_LIMIT: Duration = Duration::from_secs(10);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// The clean end of one term.
#[derive(Debug, Default)]
pub(crate) struct Handover {
    calls: watch::Sender<Calls>,
    /// Cancelled when only the spared ticks may go on.
    closed: CancellationToken,
}

/// A term's calls that cannot be repeated.
#[derive(Debug, Default)]
struct Calls {
    /// Whether the term is ending cleanly.
    is_ending: bool,
    open: usize,
    /// Whether one has finished since it began to end.
    has_finished: bool,
}

impl Handover {
    /// Declares that the term ends by a stop or a step-down.
    pub(crate) fn begin(&self) {
        self.calls.send_modify(|calls| calls.is_ending = true);
    }

    /// After [`Self::begin`], interrupts the ticks that are not spared, and waits for the others' calls,
    /// which their time limits bound. Returns whether a tick was spared.
    pub(crate) async fn finish_calls(&self, clock: &SharedClock, progress: &StopProgress) -> bool {
        if !self.calls.borrow().is_ending {
            return false;
        }
        self.closed.cancel();
        let mut calls = self.calls.subscribe();
        let open = calls.borrow().open;
        if open > 0 {
            tracing::info!(
                calls = open,
                "keeping the lease until the calls that cannot be repeated have finished"
            );
        }
        while calls.borrow_and_update().open > 0 {
            progress.advance();
            let _ = clock.timeout(PROGRESS_INTERVAL, calls.another()).await;
        }
        self.calls.borrow().has_finished
    }
}

/// One tick's part in the [`Handover`].
#[derive(Debug, Default)]
pub(crate) struct Reprieve {
    handover: Arc<Handover>,
    is_idempotent: bool,
    is_spared: AtomicBool,
}

impl Reprieve {
    pub(crate) fn new(handover: &Arc<Handover>, is_idempotent: bool) -> Arc<Self> {
        Arc::new(Self {
            handover: handover.clone(),
            is_idempotent,
            is_spared: AtomicBool::new(false),
        })
    }

    /// Makes the tick lose its authority when the handover interrupts it.
    pub(crate) fn confine(self: &Arc<Self>, Control { authority, stop }: Control) -> Control {
        let reprieve = self.clone();
        let authority = Arc::new(move || authority() && !reprieve.is_interrupted());
        Control { authority, stop }
    }

    fn is_interrupted(&self) -> bool {
        self.handover.closed.is_cancelled() && !self.is_spared.load(Ordering::SeqCst)
    }

    /// Completes when the handover interrupts the tick.
    pub(crate) async fn interrupted(&self) {
        self.handover.closed.cancelled().await;
        if !self.is_interrupted() {
            std::future::pending().await
        }
    }

    /// Whether a handover is waiting for the tick.
    pub(crate) fn is_awaited(&self) -> bool {
        self.is_spared.load(Ordering::SeqCst) && self.handover.calls.borrow().is_ending
    }

    /// Registers a call that only an idempotent job could repeat. Once the other ticks are interrupted,
    /// none may begin.
    pub(crate) fn begin_call(&self) -> Result<Option<OpenCall<'_>>, Fatal> {
        if self.is_idempotent {
            return Ok(None);
        }
        let handover = &self.handover;
        let has_begun = handover.calls.send_if_modified(|calls| {
            let may_begin = !handover.closed.is_cancelled();
            calls.open += usize::from(may_begin);
            self.is_spared.store(may_begin, Ordering::SeqCst);
            may_begin
        });
        if has_begun {
            Ok(Some(OpenCall(self)))
        } else {
            Err(Fatal::LeaseLost)
        }
    }
}

/// A call in progress that cannot be repeated.
#[derive(Debug)]
pub(crate) struct OpenCall<'a>(&'a Reprieve);

impl Drop for OpenCall<'_> {
    fn drop(&mut self) {
        self.0.handover.calls.send_modify(|calls| {
            calls.open -= 1;
            calls.has_finished |= calls.is_ending;
            self.0.is_spared.store(calls.is_ending, Ordering::SeqCst);
        });
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use aedile_clock::{ManualClock, UnixMillis};
    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn only_a_tick_whose_call_cannot_be_repeated_outlasts_a_clean_end() {
        let clock: SharedClock = Arc::new(ManualClock::new(UnixMillis(0)));
        let (handover, progress) = (Arc::<Handover>::default(), StopProgress::default());
        let ticks =
            [false, false, true].map(|is_idempotent| Reprieve::new(&handover, is_idempotent));
        let [calling, between_calls, idempotent] = &ticks;
        drop(between_calls.begin_call());
        let (call, _repeatable) = (calling.begin_call(), idempotent.begin_call());
        let unclean = handover.finish_calls(&clock, &progress).now_or_never();
        assert_eq!((unclean, calling.is_awaited()), (Some(false), false));

        handover.begin();
        let mut finishing = pin!(handover.finish_calls(&clock, &progress));
        assert_eq!((&mut finishing).now_or_never(), None);
        let interrupted = || ticks.each_ref().map(|tick| tick.is_interrupted());
        assert_eq!((interrupted(), progress.count()), ([false, true, true], 1));
        drop(call);
        assert_eq!(finishing.now_or_never(), Some(true));
        assert_eq!(interrupted(), [false, true, true]);
        assert!(calling.begin_call().is_err());
    }
}
