//! Detects jumps of the database clock, by which every age is measured.
//!
//! The database clock and this node's boot-time clock advance together, so their
//! difference is constant unless one of them jumps. A node that has just started
//! has no such baseline. It uses the jump that a leader recorded, if any, and
//! otherwise its own wall clock. Downtime moves all these clocks alike.

use std::fmt;
use std::sync::Mutex;
use std::time::Duration;

use aedile_clock::{SharedClock, UnixMillis};
use aedile_control::RuntimeError;
use aedile_control::model::lock;
use aedile_log::LogError;
use aedile_state::{Command, State};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

const JUMP_KEY: &str = "aedile/clock/jump";
const ACCEPTED_KEY: &str = "aedile/clock/accepted";
/// The largest step against the boot-time clock that is not a jump.
const STEP_MS: i64 = 60_000;
/// How far the database may be ahead of the wall clock of a node that starts.
const SKEW_MS: i64 = 300_000;
/// The baseline follows drift of up to one part in this many. It does not follow
/// steps, so a series of small ones adds up to a jump.
const DRIFT: i64 = 100;

/// A disagreement between the database clock and an independent clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockJump {
    /// How far the database clock is ahead, in milliseconds; negative if behind.
    pub by_ms: i64,
    /// What the database clock showed when this was noticed, in Unix milliseconds.
    pub at_ms: i64,
}

impl fmt::Display for ClockJump {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let by = Duration::from_secs(self.by_ms.unsigned_abs().saturating_add(500) / 1000);
        write!(
            f,
            "the database clock is {} {} the time this node expects, so backups and nearly all \
             jobs are paused. Correct the clock that is wrong, or run `aedile clock accept` if the \
             database's time is right",
            humantime::format_duration(by),
            if self.by_ms > 0 { "ahead of" } else { "behind" },
        )
    }
}

/// An operator's statement that the database clock was right at one moment.
#[derive(Debug, Serialize, Deserialize)]
struct Accepted {
    who: String,
    why: String,
    at_ms: i64,
    /// How far it was ahead of the wall clock of the operator's machine.
    skew_ms: i64,
    /// The recorded jump that this settles.
    jump: Option<ClockJump>,
}

/// The database's time, and the jump that makes it unusable for ages, if any.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DatabaseTime {
    /// The database's time.
    pub now: UnixMillis,
    /// A jump of its clock that no operator has accepted.
    pub jump: Option<ClockJump>,
}

/// The three clocks at one moment, in milliseconds.
#[derive(Clone, Copy, Debug)]
struct Reading {
    database: i64,
    boot: i64,
    wall: i64,
}

/// One node's check of the database clock. It outlives terms, because a jump
/// forward also ends the lease.
#[derive(Debug, Default)]
pub struct ClockGuard(Mutex<Tracker>);

#[derive(Debug, Default)]
struct Tracker {
    /// Database time minus boot time, while the database clock is right.
    baseline: Option<i64>,
    /// The boot time of the previous reading.
    previous: Option<i64>,
    /// Database time minus boot time at that reading.
    offset: Option<i64>,
    jump: Option<ClockJump>,
}

impl Tracker {
    fn observe(&mut self, reading: Reading, state: &State) -> Option<ClockJump> {
        let offset = reading.database - reading.boot;
        self.offset = Some(offset);
        let previous = self.previous.replace(reading.boot);
        let elapsed = previous.map_or(0, |previous| (reading.boot - previous).max(0));
        let accepted: Option<Accepted> = read(state, ACCEPTED_KEY);
        // An acceptance covers the time at which it was given, not a later jump.
        let just_accepted = accepted.as_ref().is_some_and(|accepted| {
            let age = reading.database.saturating_sub(accepted.at_ms);
            (-STEP_MS..=elapsed + STEP_MS).contains(&age)
        });
        if just_accepted {
            self.baseline = Some(offset);
        } else if self.baseline.is_none() {
            self.baseline = first_baseline(reading, state, accepted.as_ref());
        }
        let by_ms = match self.baseline {
            Some(baseline) => offset.saturating_sub(baseline),
            None => reading.database - reading.wall,
        };
        if (-STEP_MS..=STEP_MS).contains(&by_ms) {
            let drift = by_ms.clamp(-elapsed / DRIFT, elapsed / DRIFT);
            self.baseline = self.baseline.map(|baseline| baseline + drift);
            self.jump = None;
        } else if !self.jump.is_some_and(|jump| near(jump.by_ms, by_ms)) {
            let at_ms = reading.database;
            self.jump = Some(ClockJump { by_ms, at_ms });
        }
        self.jump
    }
}

fn boot_ms(clock: &SharedClock) -> i64 {
    i64::try_from(clock.boot().since_boot().as_millis()).unwrap_or(i64::MAX)
}

fn near(a_ms: i64, b_ms: i64) -> bool {
    a_ms.abs_diff(b_ms) <= STEP_MS.unsigned_abs()
}

/// The baseline of a node that has none; `None` while its wall clock disagrees.
fn first_baseline(reading: Reading, state: &State, accepted: Option<&Accepted>) -> Option<i64> {
    let offset = reading.database - reading.boot;
    if let Some(jump) = read::<ClockJump>(state, JUMP_KEY)
        && reading.database >= jump.at_ms
        && accepted.is_none_or(|accepted| accepted.jump != Some(jump))
    {
        return Some(offset.saturating_sub(jump.by_ms));
    }
    // A database clock that is behind makes nothing look older than it is.
    let skew = reading.database - reading.wall;
    let known = accepted.is_some_and(|accepted| near(accepted.skew_ms, skew));
    if skew <= SKEW_MS || known {
        Some(offset)
    } else {
        None
    }
}

impl ClockGuard {
    /// Read the database clock with `query` and check it.
    pub async fn check(
        &self,
        clock: &SharedClock,
        state: &State,
        query: impl Future<Output = Result<UnixMillis, LogError>>,
    ) -> Result<DatabaseTime, RuntimeError> {
        let began = boot_ms(clock);
        let now = query.await.map_err(RuntimeError::Log)?;
        let reading = Reading {
            database: now.0,
            wall: clock.unix().0,
            boot: boot_ms(clock),
        };
        // The answer to a process that was suspended would look like a jump back.
        if reading.boot - began > STEP_MS / 2 {
            let reason = "reading the database clock took too long".to_owned();
            return Err(RuntimeError::Unavailable { reason });
        }
        let mut tracker = lock(&self.0);
        let before = tracker.jump;
        let jump = tracker.observe(reading, state);
        match jump {
            _ if jump == before => {}
            Some(jump) => tracing::error!("{jump}"),
            None => tracing::warn!("the database clock is trusted again; backups and jobs resume"),
        }
        Ok(DatabaseTime { now, jump })
    }

    /// The database's time, as estimated from the latest reading. Before the first, the wall clock's.
    pub fn estimate(&self, clock: &SharedClock) -> i64 {
        let offset = lock(&self.0).offset;
        offset.map_or(clock.unix().0, |offset| {
            boot_ms(clock).saturating_add(offset)
        })
    }

    /// The jump that the latest reading showed.
    pub fn jump(&self) -> Option<ClockJump> {
        lock(&self.0).jump
    }

    /// A value that changes whenever a jump begins, ends or is accepted.
    pub fn standing(&self, state: &State) -> (Option<ClockJump>, u64) {
        let accepted = state.kv_get(ACCEPTED_KEY).unwrap_or_default();
        (self.jump(), super::fingerprint(accepted))
    }

    /// The command that brings the recorded jump up to date, if it is not.
    ///
    /// The record keeps the pause across restarts where node and database share
    /// a wall clock. Disagreement with one node's wall clock is not recorded.
    pub fn record(&self, state: &State) -> Option<Command> {
        let tracker = lock(&self.0);
        tracker.baseline?;
        let recorded: Option<ClockJump> = read(state, JUMP_KEY);
        match (tracker.jump.filter(|jump| jump.by_ms > 0), recorded) {
            (None, None) => None,
            (Some(jump), Some(recorded)) if near(jump.by_ms, recorded.by_ms) => None,
            (Some(jump), _) => Some(put(JUMP_KEY, &jump)),
            (None, Some(_)) => Some(Command::DeleteKv {
                key: JUMP_KEY.to_owned(),
            }),
        }
    }
}

/// The command that records that the database time `now` is correct.
pub(crate) fn clock_acceptance(
    state: &State,
    clock: &SharedClock,
    now: UnixMillis,
    (who, why): (&str, &str),
) -> Command {
    let accepted = Accepted {
        who: who.to_owned(),
        why: why.to_owned(),
        at_ms: now.0,
        skew_ms: now.0 - clock.unix().0,
        jump: read(state, JUMP_KEY),
    };
    put(ACCEPTED_KEY, &accepted)
}

fn read<T: DeserializeOwned>(state: &State, key: &str) -> Option<T> {
    serde_json::from_slice(state.kv_get(key)?).ok()
}

fn put(key: &str, value: &impl Serialize) -> Command {
    Command::PutKv {
        key: key.to_owned(),
        // Strings and numbers always serialize.
        value: serde_json::to_vec(value).unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests;
