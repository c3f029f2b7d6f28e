//! The addresses at which nodes have verified a standalone database. A copy carries the original's,
//! so it can be told from it without the store.

use std::time::Duration;

use aedile_clock::SharedClock;
use aedile_control::RuntimeError;
use aedile_control::keys::confirmed_write::record_decision;
use aedile_control::model::lineage::is_pending;
use aedile_control::model::store_record::VERIFIED_ADDRESSES as KEY;
use aedile_log::{FormerFile, Log, former_sqlite_file};
use aedile_state::{Command, State};

const MAX_ADDRESSES: usize = 32;

/// What a node knows about its store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StoreKnowledge {
    /// It answers and agrees with the database, or the database is not standalone.
    #[default]
    Current,
    /// It did so until an outage, and the database has lost no rows since.
    Remembered,
    /// It has answered, but the database could not be compared with it.
    Uncompared,
    /// It has not answered since the node loaded the database.
    Unseen,
}

impl StoreKnowledge {
    /// Whether nothing shows that the database behind `log` is the original. A rehearsal has no
    /// effects in any case.
    pub fn suggests_copy(self, log: &Log) -> bool {
        if matches!(self, Self::Current | Self::Remembered) {
            return false;
        }
        let state = &log.view().state;
        !is_pending(state) && is_elsewhere(state, &log.addresses())
    }
}

fn verified(state: &State) -> Vec<String> {
    let stored = state.kv_get(KEY).map(serde_json::from_slice);
    stored.and_then(Result::ok).unwrap_or_default()
}

/// Whether the database has been verified, but only at other addresses than these.
fn is_elsewhere(state: &State, own: &[String]) -> bool {
    let verified = verified(state);
    !verified.is_empty() && !own.iter().any(|address| verified.contains(address))
}

/// Looks for a SQLite file that this database may be a copy of. A path that does not answer is no evidence.
pub(super) async fn former_file(state: &State, own: &[String], clock: &SharedClock) -> FormerFile {
    const LIMIT: Duration = Duration::from_secs(5);
    if !is_elsewhere(state, own) {
        return FormerFile::Gone;
    }
    let (former, own) = (verified(state), own.to_vec());
    let search = clock
        .workers()
        .run(move || former_sqlite_file(&former, &own));
    let found = clock.timeout(LIMIT, search).await;
    found.ok().and_then(Result::ok).unwrap_or_default()
}

/// The command that records a node's addresses, unless they are recorded. Without other nodes the
/// database has moved, and its former addresses are dropped.
pub fn note(state: &State, own: &[String], has_other_nodes: bool) -> Option<Command> {
    let mut addresses = verified(state);
    if own.iter().all(|address| addresses.contains(address)) {
        return None;
    }
    addresses.retain(|address| has_other_nodes && !own.contains(address));
    addresses.drain(..addresses.len().saturating_sub(MAX_ADDRESSES));
    addresses.extend_from_slice(own);
    Some(Command::PutKv {
        key: KEY.to_owned(),
        value: serde_json::json!(addresses).to_string().into_bytes(),
    })
}

/// Lets nodes run jobs with effects at any address, until one has verified the database again.
/// Returns whether an address was recorded.
///
/// # Errors
/// The database fails.
pub async fn forget_addresses(log: &Log) -> Result<bool, RuntimeError> {
    let is_recorded = log.view().state.kv_get(KEY).is_some();
    if is_recorded {
        let key = KEY.to_owned();
        record_decision(log, vec![Command::DeleteKv { key }]).await?;
    }
    Ok(is_recorded)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_move_replaces_the_addresses_and_a_second_route_adds_one() {
        let at = |name: &str| [name.to_owned()];
        let mut state = State::new();
        assert!(!is_elsewhere(&state, &at("copy")));
        for (address, has_other_nodes, expected) in [
            ("old", false, [true, false, false]),
            ("alias", true, [true, true, false]),
            ("new", false, [false, false, true]),
        ] {
            let command = note(&state, &at(address), has_other_nodes).unwrap();
            state.apply(&command).unwrap();
            let known = ["old", "alias", "new"].map(|name| !is_elsewhere(&state, &at(name)));
            assert_eq!(known, expected);
            assert_eq!(note(&state, &at(address), false), None);
        }
    }
}
