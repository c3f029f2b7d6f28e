//! Records when a plugin last ran, so that the next leader continues its schedule.
//!
//! The time is written after the run. A crash in between repeats the run and never skips it.

use std::time::Duration;

use aedile_clock::UnixMillis;
use aedile_control::revisions::unchanged::equivalent_revisions;
use aedile_control::status::job_health::due::INTERVAL_RUNS as PREFIX;
use aedile_state::{Command, State};

use super::TickResult;
use crate::source::LoadedJob;

/// Shorter intervals are never recorded: a handover takes about as long.
const MIN_INTERVAL: Duration = Duration::from_secs(10);
/// Up to this interval idle ticks are not recorded, so that an idle cluster's log stays still.
const MAX_QUIET_INTERVAL: Duration = Duration::from_secs(60);
/// How far a recorded time may be ahead of the database clock.
const TOLERANCE_MS: i64 = 60_000;

/// Whether a recorded time can be relied on. One from before the clock was set back would
/// postpone the plugin by the size of that jump.
pub(super) fn is_plausible(time: UnixMillis, now: UnixMillis) -> bool {
    time.0 <= now.0.saturating_add(TOLERANCE_MS)
}

pub(super) fn is_always_recorded(interval: Duration) -> bool {
    interval > MAX_QUIET_INTERVAL
}

/// Whether to record a run that `ticked` completed.
pub(super) fn is_worth_recording(interval: Duration, ticked: &TickResult) -> bool {
    is_always_recorded(interval) || (interval >= MIN_INTERVAL && ticked.should_record())
}

/// Identifies the revision, module and configuration. After a change of any, an idempotent plugin
/// ticks at once.
pub(super) fn version(loaded: &LoadedJob) -> String {
    version_as(loaded, loaded.revision.unwrap_or(0))
}

fn version_as(loaded: &LoadedJob, revision: u64) -> String {
    let digest = loaded.plugin.digest();
    aedile_supply::sha256_hex(format!("{revision} {digest} {}", loaded.config).as_bytes())
}

/// Whether `recorded` is this [`version`], or one that it continues unchanged.
pub(super) fn is_version(state: &State, loaded: &LoadedJob, recorded: &str) -> bool {
    equivalent_revisions(state, loaded.name(), loaded.revision.unwrap_or(0))
        .any(|revision| version_as(loaded, revision) == recorded)
}

/// The start of this version's last recorded tick on an interval.
pub(super) fn read(state: &State, loaded: &LoadedJob) -> Option<UnixMillis> {
    let (time, recorded) = read_any(state, loaded.name())?;
    is_version(state, loaded, recorded).then_some(time)
}

/// The start of the last recorded tick on an interval, and its version.
pub(super) fn read_any<'a>(state: &'a State, name: &str) -> Option<(UnixMillis, &'a str)> {
    parse(state.kv_get(&format!("{PREFIX}{name}"))?)
}

fn parse(value: &[u8]) -> Option<(UnixMillis, &str)> {
    let (time, version) = std::str::from_utf8(value).ok()?.split_once(' ')?;
    Some((UnixMillis(time.parse().ok()?), version))
}

/// The key of the plugin's record, if that cannot be read.
pub(super) fn damaged_key(state: &State, name: &str) -> Option<String> {
    let key = format!("{PREFIX}{name}");
    parse(state.kv_get(&key)?).is_none().then_some(key)
}

/// The command that records the start of a run's last tick on an interval.
pub(super) fn record(name: &str, version: &str, at: UnixMillis) -> Command {
    put(PREFIX, name, format!("{} {version}", at.0))
}

/// The command that records a run of a revision that this one continues as this one's.
pub(super) fn carry_over(state: &State, loaded: &LoadedJob) -> Option<Command> {
    let ((time, recorded), own) = (read_any(state, loaded.name())?, version(loaded));
    (recorded != own && is_version(state, loaded, recorded))
        .then(|| record(loaded.name(), &own, time))
}

/// The command that removes a plugin's last run on an interval, if one is recorded.
pub(super) fn forget(state: &State, name: &str) -> Option<Command> {
    let key = format!("{PREFIX}{name}");
    state.kv_get(&key)?;
    Some(Command::DeleteKv { key })
}

/// The command that writes a plugin's record below `prefix`.
pub(super) fn put(prefix: &str, name: &str, value: String) -> Command {
    Command::PutKv {
        key: format!("{prefix}{name}"),
        value: value.into_bytes(),
    }
}
