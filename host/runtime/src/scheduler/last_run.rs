//! Records when a plugin last ran, so that the next leader continues its schedule.
//!
//! The time is written after the run. A crash in between repeats the run and never skips it.

use std::time::Duration;

use aedile_clock::UnixMillis;
use aedile_log::Answer;
use aedile_state::{Command, State};

use super::TickResult;
use crate::backend::{Backend, BackendError};
use crate::guard::Guards;
use crate::source::LoadedPlugin;

/// Key prefix of the last runs on an interval. A value is `START_MS VERSION`.
const PREFIX: &str = "aedile/plugin-interval/";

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

/// Whether to record a run that `ticked` completed.
pub(super) fn is_worth_recording(interval: Duration, ticked: &TickResult) -> bool {
    interval > MAX_QUIET_INTERVAL || (interval >= MIN_INTERVAL && ticked.should_record())
}

/// Identifies the revision, module and configuration. A change of any ticks at once.
fn version(loaded: &LoadedPlugin) -> String {
    let revision = loaded.revision.unwrap_or(0);
    let digest = loaded.plugin.digest();
    aedile_supply::sha256_hex(format!("{revision} {digest} {}", loaded.config).as_bytes())
}

/// The start of this version's last recorded tick on an interval.
pub(super) fn read(state: &State, loaded: &LoadedPlugin) -> Option<UnixMillis> {
    let (time, recorded) = parse(state.kv_get(&format!("{PREFIX}{}", loaded.name()))?)?;
    (recorded == version(loaded)).then_some(time)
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

/// Records the start of a tick on an interval.
pub(super) async fn record<B: Backend>(guards: &Guards<B>, loaded: &LoadedPlugin, at: UnixMillis) {
    let value = format!("{} {}", at.0, version(loaded));
    write(guards, PREFIX, loaded.name(), value).await;
}

/// The command that removes a plugin's last run on an interval, if one is recorded.
pub(super) fn forget(state: &State, name: &str) -> Option<Command> {
    let key = format!("{PREFIX}{name}");
    state.kv_get(&key)?;
    Some(Command::DeleteKv { key })
}

/// Writes a plugin's record below `prefix`. A failure is only logged.
pub(super) async fn write<B: Backend>(guards: &Guards<B>, prefix: &str, name: &str, value: String) {
    // An empty log has no known format yet.
    if guards.backend.latest().index == 0 {
        return;
    }
    let put = Command::PutKv {
        key: format!("{prefix}{name}"),
        value: value.into_bytes(),
    };
    match guards.propose("aedile", vec![put]).await {
        Ok(answers) if matches!(answers[..], [Answer::Applied(_) | Answer::Redundant(_)]) => {}
        Err(BackendError::LeaseLost) => {}
        Ok(_) => tracing::warn!(plugin = name, "the log did not confirm the time of a run"),
        Err(BackendError::Unavailable(reason)) => {
            tracing::warn!(plugin = name, %reason, "failed to record the time of a run; the next leader may repeat it");
        }
    }
}
