//! A tick's waits for things that are not its job's concern.

use std::sync::{Mutex, OnceLock};

use aedile_app_db::Turn;
use aedile_control::model::lock;
use aedile_control::model::wait::{Wait, WaitCause};
use aedile_engine::WaitedTime;
use tokio_util::sync::CancellationToken;

/// What one tick waits for.
#[derive(Debug, Default)]
pub(crate) struct Waits {
    /// The wait in progress, or the one that has made the last call fail.
    current: Mutex<Option<Wait>>,
    /// The place in the queue for a connection that passes from one tick to the next.
    turn: Mutex<Option<Turn>>,
    /// What the previous tick has waited for in vain, and the signal that this one has got it.
    earlier: OnceLock<(WaitCause, CancellationToken)>,
    /// The pause that the plugin has asked for.
    pause: OnceLock<Wait>,
    pub(in crate::host) time: WaitedTime,
}

impl Waits {
    /// Takes over from a tick that has ended in a wait. `resumed` is cancelled once that is passed.
    pub(crate) fn follow(
        &self,
        earlier: WaitCause,
        turn: Option<Turn>,
        resumed: CancellationToken,
    ) {
        self.earlier.get_or_init(|| (earlier, resumed));
        *lock(&self.turn) = turn;
    }

    pub(in crate::host) fn begin(&self, wait: Wait) {
        *lock(&self.current) = Some(wait);
    }

    /// Notes that the tick has got what it needed, with or without a wait.
    pub(in crate::host) fn pass(&self, cause: WaitCause) {
        self.take();
        if let Some((_, resumed)) = self.earlier.get().filter(|(earlier, _)| *earlier == cause) {
            resumed.cancel();
        }
    }

    /// Takes the current wait, which then explains no later failure.
    pub(in crate::host) fn take(&self) -> Option<Wait> {
        lock(&self.current).take()
    }

    /// Notes a call of `run.pause`. The first reason counts.
    pub(in crate::host) fn pause(&self, reason: &str) {
        self.pause.get_or_init(|| Wait::pause(reason));
    }

    pub(in crate::host) fn paused(&self) -> Option<&Wait> {
        self.pause.get()
    }

    pub(crate) fn take_turn(&self) -> Option<Turn> {
        lock(&self.turn).take()
    }

    pub(in crate::host) fn keep_turn(&self, turn: Turn) {
        *lock(&self.turn) = Some(turn);
    }
}
