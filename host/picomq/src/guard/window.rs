//! The undelete window: the minimum age of a mark before its object can be deleted.
//!
//! Marks have increasing sequence numbers, so a few checkpoints in one key date them all. A
//! checkpoint says that every mark below a sequence number existed at a logical time. A
//! mark's age is that of the first checkpoint after it, whichever node wrote that.
//!
//! Ages are never overestimated:
//! - The sequence number is read before the time, so a checkpoint is true when written.
//! - While the dialect is ambiguous, a checkpoint has the lowest sequence number of the
//!   candidates, and a mark the highest.
//! - The logical clock never runs faster than the database clock, and a jump counts for at
//!   most a quarter of the window.
//! - If two leaders overwrite each other, a checkpoint or some logical time is lost. Both
//!   only make marks appear younger.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use aedile_clock::BootInstant;
use aedile_guard::backend::{Backend, BackendError};
use aedile_guard::term;
use aedile_state::{Command, State};
use serde::{Deserialize, Serialize};

/// The key, in the control range, where no plugin writes.
const KEY: &str = "aedile/marks/seen";
/// The format version of the stored value.
const VERSION: u32 = 1;
/// Intervals per window. This bounds the number of checkpoints, and a delete can be late by
/// one interval.
const INTERVALS: i64 = 64;
/// The proposer shown in a dry run.
const PROPOSER: &str = "aedile";

/// The stored checkpoints.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Checkpoints {
    v: u32,
    /// The database's time when it was written.
    at: i64,
    /// The logical time, in milliseconds.
    counted: i64,
    /// Ascending pairs of a sequence number and a logical time at which all earlier marks
    /// existed.
    marks: Vec<(u64, i64)>,
}

impl Checkpoints {
    /// An unparsable value is treated as missing, which restarts every mark's age.
    fn read(state: &State) -> Self {
        let next = state.next_mark_seq();
        let seen = state.kv_get(KEY);
        let seen = seen.and_then(|value| serde_json::from_slice(value).ok());
        let mut seen: Self = seen
            .filter(|seen: &Self| seen.v == VERSION)
            .unwrap_or_default();
        seen.marks.retain(|(place, _)| *place <= next);
        seen
    }

    fn clock(&self, now: i64, window: i64) -> i64 {
        let passed = now.saturating_sub(self.at).clamp(0, window / 4);
        self.counted.saturating_add(passed)
    }

    /// The sequence number below which marks have left the window.
    fn cutoff(&self, now: i64, window: i64) -> u64 {
        let clock = self.clock(now, window);
        let old = |since: i64| clock.saturating_sub(since) >= window;
        let elapsed = self.marks.iter().filter(|(_, since)| old(*since));
        elapsed.map(|(place, _)| *place).max().unwrap_or(0)
    }

    fn time_left(&self, mark: u64, now: i64, window: Duration) -> Duration {
        let dated = self.marks.iter().find(|(place, _)| *place > mark);
        let age = dated.map_or(0, |(_, since)| {
            self.clock(now, millis(window)).saturating_sub(*since)
        });
        window.saturating_sub(Duration::from_millis(u64::try_from(age).unwrap_or(0)))
    }

    /// The updated record, given the next mark's sequence number. `None` if no write is
    /// needed yet.
    fn after(&self, next: u64, now: i64, window: i64) -> Option<Self> {
        let clock = self.clock(now, window);
        let part = (window / INTERVALS).max(1);
        let last = self.marks.last();
        let unseen = last.is_none_or(|(place, _)| *place < next);
        let apart = last.is_none_or(|(_, since)| clock.saturating_sub(*since) >= part);
        if !(unseen && apart) && (0..part).contains(&now.saturating_sub(self.at)) {
            return None;
        }
        let cutoff = self.cutoff(now, window);
        let mut marks = self.marks.clone();
        marks.retain(|(place, _)| *place >= cutoff);
        if unseen && apart {
            marks.push((next, clock));
        }
        Some(Self {
            v: VERSION,
            at: now,
            counted: clock,
            marks,
        })
    }
}

fn millis(window: Duration) -> i64 {
    i64::try_from(window.as_millis()).unwrap_or(i64::MAX)
}

/// The sequence number below which marks have left the window at database time `now`.
/// [`u64::MAX`] if the window is disabled.
pub fn window_cutoff(state: &State, now: i64, window: Duration) -> u64 {
    if window.is_zero() {
        return u64::MAX;
    }
    Checkpoints::read(state).cutoff(now, millis(window))
}

/// How much longer the mark with this sequence number stays in the window, at database time
/// `now`. A mark that no checkpoint has dated yet has all of it left.
pub fn undelete_time_left(state: &State, mark: u64, now: i64, window: Duration) -> Duration {
    Checkpoints::read(state).time_left(mark, now, window)
}

/// The window of one term.
#[derive(Debug)]
pub struct Window {
    length: Duration,
    cutoff: AtomicU64,
    /// The time of the next refresh.
    next_refresh: Mutex<BootInstant>,
}

impl Default for Window {
    fn default() -> Self {
        Self::new(Duration::ZERO)
    }
}

impl Window {
    /// A window of this length, which is disabled if that is zero.
    pub fn new(length: Duration) -> Self {
        let cutoff = if length.is_zero() { u64::MAX } else { 0 };
        Self {
            length,
            cutoff: AtomicU64::new(cutoff),
            next_refresh: Mutex::default(),
        }
    }

    /// A snapshot for a concurrent dry run.
    pub fn snapshot(&self) -> Self {
        let window = Self::new(self.length);
        window.cutoff.store(self.cutoff(), Ordering::Relaxed);
        window
    }

    pub(crate) fn length(&self) -> Duration {
        self.length
    }

    /// The sequence number below which marks have left the window.
    pub fn cutoff(&self) -> u64 {
        self.cutoff.load(Ordering::Relaxed)
    }

    /// Recomputes the cutoff at database time `now`.
    pub fn update(&self, state: &State, now: i64) {
        self.cutoff
            .store(window_cutoff(state, now, self.length), Ordering::Relaxed);
    }

    /// Whether a refresh is due. If so, schedules the next one.
    fn due(&self, now: BootInstant) -> bool {
        let mut next_refresh = self
            .next_refresh
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let due = *next_refresh <= now;
        if due {
            let part = self.length / u32::try_from(INTERVALS).unwrap_or(u32::MAX);
            *next_refresh = now + part.clamp(Duration::from_millis(100), Duration::from_secs(60));
        }
        due
    }

    /// Records a checkpoint and advances the cutoff. Does no I/O if the window is disabled
    /// or no mark is waiting.
    pub(crate) async fn refresh(&self, backend: &impl Backend) -> Result<(), BackendError> {
        let cutoff = self.cutoff();
        if cutoff == u64::MAX {
            return Ok(());
        }
        let waits = |state: &State| state.marks_after(cutoff.checked_sub(1)).next().is_some();
        if !waits(&backend.latest().state) || !self.due(backend.clock().boot()) {
            return Ok(());
        }
        term::check_lease(backend)?;
        // Read the marks before the time, so that they all existed at that time.
        let view = backend.fresh().await?;
        let now = backend.now().await?.0;
        self.update(&view.state, now);
        let next = view.state.lowest_next_mark_seq();
        let seen = Checkpoints::read(&view.state).after(next, now, millis(self.length));
        if let Some(seen) = seen {
            let put = Command::PutKv {
                key: KEY.to_owned(),
                value: serde_json::to_vec(&seen).unwrap_or_default(),
            };
            // The result can be ignored: a lost write only makes marks appear younger.
            term::propose(backend, PROPOSER, vec![put]).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const WINDOW: i64 = 6400;

    /// A simulated event: new marks, elapsed time, or a refresh by a possibly stale leader.
    #[derive(Clone, Debug)]
    enum Step {
        Marks(u64),
        Time(i64),
        Leap(i64),
        LinkState { stale: bool },
    }

    fn steps() -> impl Strategy<Value = Vec<Step>> {
        let step = prop_oneof![
            (1..5_u64).prop_map(Step::Marks),
            (0..WINDOW / 8).prop_map(Step::Time),
            (-WINDOW..WINDOW * 100).prop_map(Step::Leap),
            any::<bool>().prop_map(|stale| Step::LinkState { stale }),
        ];
        proptest::collection::vec(step, 0..400)
    }

    proptest! {
        /// No mark is released early, except by a quarter of the window per clock jump.
        #[test]
        fn no_mark_is_taken_for_older_than_it_is(steps in steps()) {
            let mut real = 0_i64;
            let mut offset = 1_800_000_000_000_i64;
            let mut leaps = Vec::new();
            let mut came: Vec<i64> = Vec::new();
            let mut kept = Checkpoints::default();
            let mut before = Checkpoints::default();
            for step in steps {
                match step {
                    Step::Marks(count) => came.extend((0..count).map(|_| real)),
                    Step::Time(passed) => real += passed,
                    Step::Leap(by) => {
                        offset += by;
                        leaps.push(real);
                    }
                    Step::LinkState { stale } => {
                        let now = real + offset;
                        let cutoff = kept.cutoff(now, WINDOW);
                        for &at in came.iter().take(cutoff as usize) {
                            let leapt = leaps.iter().filter(|leap| **leap >= at).count() as i64;
                            prop_assert!(real - at >= WINDOW - leapt * (WINDOW / 4));
                        }
                        let base = if stale { &before } else { &kept };
                        if let Some(new) = base.after(came.len() as u64, now, WINDOW) {
                            prop_assert!(new.marks.len() <= INTERVALS as usize + 2);
                            before = std::mem::replace(&mut kept, new);
                        }
                    }
                }
            }
        }
    }

    #[test]
    fn time_left_counts_from_the_first_checkpoint_after_the_mark() {
        let start = 1_800_000_000_000;
        let window = Duration::from_millis(WINDOW as u64);
        let first = Checkpoints::default().after(2, start, WINDOW).expect("due");
        let second = first.after(3, start + 1000, WINDOW).expect("due");
        let left = |mark| second.time_left(mark, start + 1500, window).as_millis();
        assert_eq!([1, 2, 3].map(left), [4900, 5900, 6400]);
    }

    #[test]
    fn a_mark_is_released_soon_after_its_window() {
        let mut seen = Checkpoints::default();
        let start = 1_800_000_000_000;
        let part = WINDOW / INTERVALS;
        // Add one mark per step and refresh every half interval.
        for step in 0..1000 {
            let now = start + step * part / 2;
            let cutoff = seen.cutoff(now, WINDOW) as i64;
            let oldest = step - cutoff;
            assert!(oldest * part / 2 <= WINDOW + 3 * part, "{step}: {oldest}");
            if let Some(new) = seen.after(step as u64 + 1, now, WINDOW) {
                seen = new;
            }
        }
        assert!(seen.cutoff(start + 1000 * part / 2, WINDOW) > 0);
        // Nothing changed, so nothing is written.
        let idle = seen.after(1000, seen.at, WINDOW);
        assert_eq!(idle, None);
    }

    #[test]
    fn without_a_window_every_mark_may_go_and_nothing_is_read() {
        assert_eq!(window_cutoff(&State::new(), 0, Duration::ZERO), u64::MAX);
        assert_eq!(Window::default().cutoff(), u64::MAX);
        assert_eq!(Window::new(Duration::from_secs(1)).cutoff(), 0);
    }
}
