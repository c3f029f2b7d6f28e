//! Keeps a prune from deleting a module that a concurrent change is about to name.
//!
//! The store has no conditional delete, so the log orders the two. Each writes a marker, and then
//! looks for the other's:
//!
//! - A change writes a [`Reservation`]. It waits until no [`Deletion`] lists its module, and only
//!   then uploads that.
//! - A prune writes a [`Deletion`]. It leaves out the modules that are reserved or named by then.

use std::collections::BTreeSet;
use std::time::Duration;

use aedile_clock::{BootInstant, SharedClock};
use aedile_control as control;
use aedile_control::{delete_keys, nonce, write_keys};
use aedile_log::Log;
use aedile_state::{Command, State};

use crate::Error;

/// Followed by `PLUGIN/REVISION/DIGEST`. A key has no effect once that revision exists.
const RESERVED: &str = "aedile/module-reserved/";
/// Followed by a nonce. The value is an expiry in Unix milliseconds, and digests, separated by spaces.
const DELETING: &str = "aedile/module-deleting/";

/// How long a deletion holds up deploys. Its requests end within half of that.
const DELETION_TIME: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// A module that the next revision of a plugin may name.
pub(crate) struct Reservation {
    key: String,
}

impl Reservation {
    pub(crate) async fn write(
        log: &Log,
        plugin: &str,
        revision: u64,
        digest: &str,
    ) -> Result<Self, Error> {
        let key = format!("{RESERVED}{plugin}/{revision}/{digest}");
        let put = Command::PutKv {
            key: key.clone(),
            value: b"1".to_vec(),
        };
        // If only the answer was lost, the view shows the key.
        let written = write_keys(log, vec![put]).await;
        if log.view().state.kv_get(&key).is_none() {
            written?;
        }
        Ok(Self { key })
    }

    /// Removes the key if its revision exists. Another writer may still need it otherwise.
    pub(crate) async fn release(self, log: &Log) {
        if reserved_digest(&log.view().state, &self.key).is_none()
            && let Err(error) = delete_keys(log, &[self.key]).await
        {
            tracing::debug!(%error, "left a module's reservation for the next prune");
        }
    }
}

/// The module that a key reserves, while it has an effect.
fn reserved_digest<'a>(state: &State, key: &'a str) -> Option<&'a str> {
    let [plugin, revision, digest] = key[RESERVED.len()..].split('/').collect::<Vec<_>>()[..]
    else {
        return None;
    };
    let revision = revision.parse().ok()?;
    let exists = revision < control::first_number(state, plugin)
        || state
            .kv_get(&control::revision_key(plugin, revision))
            .is_some();
    (!exists).then_some(digest)
}

/// The modules that are reserved.
pub(crate) fn reserved(state: &State) -> BTreeSet<String> {
    let keys = state.kv_scan(RESERVED, None);
    keys.filter_map(|(key, _)| Some(reserved_digest(state, key)?.to_owned()))
        .collect()
}

/// The digests in a deletion's value, unless it has expired at `now`.
fn deleted_digests(value: &[u8], now: i64) -> Option<impl Iterator<Item = &str>> {
    let mut words = std::str::from_utf8(value).ok()?.split(' ');
    let expiry: i64 = words.next()?.parse().ok()?;
    (now < expiry).then_some(words)
}

/// The markers that interrupted commands have left.
pub(crate) fn expired_keys(state: &State, now: i64) -> Vec<String> {
    let reservations = state.kv_scan(RESERVED, None);
    let reservations = reservations.filter(|(key, _)| reserved_digest(state, key).is_none());
    let deletions = state.kv_scan(DELETING, None);
    let deletions = deletions.filter(|(_, value)| deleted_digests(value, now).is_none());
    reservations
        .chain(deletions)
        .map(|(key, _)| key.to_owned())
        .collect()
}

/// Waits until no prune may delete a module. Its reservation must have been written.
pub(crate) async fn await_deletions(
    log: &Log,
    clock: &SharedClock,
    digest: &str,
) -> Result<(), Error> {
    // Every earlier deletion has ended by then, whatever the database's clock does.
    let deadline = clock.boot() + DELETION_TIME;
    while clock.boot() < deadline {
        let view = log.view();
        if view.state.kv_scan(DELETING, None).next().is_none() {
            break;
        }
        let now = log.database_now().await?.0;
        let deletions = view.state.kv_scan(DELETING, None);
        let is_listed = (deletions.filter_map(|(_, value)| deleted_digests(value, now)))
            .any(|mut digests| digests.any(|listed| listed == digest));
        if !is_listed {
            break;
        }
        clock.sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Modules that a prune may delete for a short time.
pub(crate) struct Deletion {
    key: String,
    deadline: BootInstant,
}

impl Deletion {
    pub(crate) async fn write(
        log: &Log,
        clock: &SharedClock,
        digests: &[&str],
    ) -> Result<Self, Error> {
        let deadline = clock.boot() + DELETION_TIME / 2;
        let expiry = log.database_now().await?.0 + DELETION_TIME.as_millis() as i64;
        let key = format!("{DELETING}{:016x}", nonce(clock));
        let put = Command::PutKv {
            key: key.clone(),
            value: format!("{expiry} {}", digests.join(" ")).into_bytes(),
        };
        write_keys(log, vec![put]).await?;
        Ok(Self { key, deadline })
    }

    /// How long a delete may still take; `None` once none may be sent.
    pub(crate) fn time_left(&self, clock: &SharedClock) -> Option<Duration> {
        Some(self.deadline.since(clock.boot())).filter(|left| !left.is_zero())
    }

    /// Ends it, once every delete has been answered.
    pub(crate) async fn end(self, log: &Log) -> Result<(), Error> {
        Ok(delete_keys(log, &[self.key]).await?)
    }
}
