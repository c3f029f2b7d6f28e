//! Decides whether a tick computes or mostly waits.
//!
//! A tick that waits for a database between short steps delays nobody, however long it runs, and
//! another thread would have to be woken for each answer. So only the computing that waits have not
//! made up for counts.

use std::time::Duration;

/// The computing that makes a tick busy.
const BUSY: Duration = Duration::from_millis(20);
/// The computing that a wait makes up for. Its length does not count, because it grows with the
/// machine's load.
const CREDIT_PER_WAIT: Duration = Duration::from_millis(1);
/// Bounds the waits after which a busy tick counts as waiting again.
const MAX_EXCESS: Duration = BUSY.saturating_mul(2);

/// Why a tick has stopped running.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pause {
    /// It could have gone on.
    Interruption,
    /// It waits for something outside, or has ended.
    Wait,
}

/// How a tick has used its thread.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Load {
    /// Its CPU time at the latest pause.
    cpu: Duration,
    /// The part of that which no wait has made up for.
    excess: Duration,
    /// Set from when the excess reaches [`BUSY`] until none is left.
    in_background: bool,
    has_been_busy: bool,
}

impl Load {
    /// For a tick that starts on the low-priority pool if its plugin's previous tick was busy.
    pub(crate) fn first(was_busy: bool) -> Self {
        Self {
            in_background: was_busy,
            ..Self::default()
        }
    }

    /// The load at a pause, by which the tick has used this much CPU time in all.
    pub(crate) fn after(self, cpu: Duration, pause: Pause) -> Self {
        let computed = (self.excess + cpu.saturating_sub(self.cpu)).min(MAX_EXCESS);
        let excess = match pause {
            Pause::Interruption => computed,
            Pause::Wait => computed.saturating_sub(CREDIT_PER_WAIT),
        };
        let is_busy = excess >= BUSY;
        Self {
            cpu,
            excess,
            in_background: is_busy || (self.in_background && !excess.is_zero()),
            has_been_busy: is_busy || self.has_been_busy,
        }
    }

    pub(crate) fn needs_permit(self) -> bool {
        self.excess >= BUSY
    }

    /// Whether the tick belongs on the low-priority pool.
    pub(crate) fn in_background(self) -> bool {
        self.in_background
    }

    pub(crate) fn has_been_busy(self) -> bool {
        self.has_been_busy
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after_steps(load: Load, steps: u32, micros: u64, pause: Pause) -> Load {
        let step = |load: Load, _| load.after(load.cpu + Duration::from_micros(micros), pause);
        (0..steps).fold(load, step)
    }

    #[test]
    fn short_steps_between_waits_never_add_up() {
        let load = after_steps(Load::default(), 100_000, 900, Pause::Wait);
        assert!(!load.has_been_busy() && !load.in_background());
    }

    #[test]
    fn neither_yields_nor_occasional_waits_hide_computing() {
        for (steps, micros, pause) in [
            (2, 10_000, Pause::Interruption),
            (2, 15_000, Pause::Wait),
            (20, 2000, Pause::Wait),
        ] {
            let load = after_steps(Load::default(), steps, micros, pause);
            assert!(load.needs_permit() && load.in_background(), "{load:?}");
        }
    }

    #[test]
    fn a_tick_that_has_finished_computing_returns() {
        let busy = after_steps(Load::default(), 1000, 10_000, Pause::Interruption);
        assert!(after_steps(busy, 30, 10, Pause::Wait).in_background());
        let waiting = after_steps(busy, 50, 10, Pause::Wait);
        assert!(!waiting.in_background() && waiting.has_been_busy());
        assert!(!after_steps(Load::first(true), 1, 10, Pause::Wait).in_background());
    }
}
