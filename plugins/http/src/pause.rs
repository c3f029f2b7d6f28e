//! Remembers a server's `Retry-After`.
//!
//! The host's delay after `retry` is not enough: it has a maximum, ends when the job's settings
//! change, and does not hold back requested runs or single passes.

use std::time::Duration;

use aedile_plugin::{Failure, Host, duration};
use serde::{Deserialize, Serialize};

const KEY: &str = "retry-after";

/// The host measures its delay on another clock. Without a margin, the next attempt could come an
/// instant too early and be wasted.
const MARGIN: Duration = Duration::from_secs(1);

#[derive(Debug, Serialize, Deserialize)]
struct Pause {
    origin: String,
    /// Unix milliseconds by the database clock.
    until: u64,
}

/// Fails if `origin` has asked for a pause that lasts beyond `now`.
pub(crate) fn observe(host: &impl Host, origin: &str, now: Duration) -> Result<(), Failure> {
    let stored = host.get_json::<Pause>(KEY)?;
    let left = stored
        .filter(|pause| pause.origin.eq_ignore_ascii_case(origin))
        .map(|pause| Duration::from_millis(pause.until).saturating_sub(now))
        .unwrap_or_default();
    if left.is_zero() {
        return Ok(());
    }
    let reason = format!(
        "nothing was sent, because the Retry-After of {origin} lasts another {}; to ignore it: \
         aedile plugin keys delete {} {KEY}",
        duration::format(left),
        host.plugin()
    );
    Err(Failure::retry(left.saturating_add(MARGIN), reason))
}

/// Stores a pause that starts at `now`, and returns the tick's failure.
pub(crate) fn begin(
    host: &mut impl Host,
    origin: &str,
    now: Duration,
    length: Duration,
    answer: &str,
) -> Failure {
    let pause = Pause {
        origin: origin.to_owned(),
        until: (now.saturating_add(length).as_millis())
            .try_into()
            .unwrap_or(u64::MAX),
    };
    if let Err(failure) = host.set_json(KEY, &pause) {
        host.warn(&format!("failed to store the Retry-After: {failure}"));
    }
    let reason = format!(
        "{answer}, with a Retry-After of {}",
        duration::format(length)
    );
    Failure::retry(length.saturating_add(MARGIN), reason)
}
