//! The keys that a restore never sets back: what operators have decided, and what has already run.

use std::collections::BTreeMap;

use aedile_clock::{Mutant, mutant};
use aedile_state::{Command, Entry, State};

use super::state_version;
use crate::model::cluster_id;
use crate::model::lineage::Lineage;
use crate::runs::requested::queue::{CANCEL, SUSPENDED};

/// PicoMQ's tokens.
const TOKENS: &str = "auth/";
/// Revisions and their markers, requests, and the records of schedules. A schedule that went back
/// would repeat its last run.
const PLUGINS: [&str; 2] = [crate::PREFIX, "aedile/plugin-"];
/// Modules in use, step-down requests, the acceptance of a clock jump, and the cluster's id.
const OTHERS: [&str; 4] = [
    "aedile/module-",
    "aedile/lease/",
    "aedile/clock/",
    cluster_id::KEY,
];

/// Whether an entry changes a revision, a hold, a token, a request's fate, the choice of history or
/// the cluster's id.
pub fn is_decision(entry: Entry) -> bool {
    let key = match entry.into_command() {
        Some(Command::PutKv { key, .. } | Command::PutKvIfAbsent { key, .. }) => key,
        Some(Command::DeleteKv { key }) => key,
        _ => return false,
    };
    // Programs can request many runs a second.
    let is_revision = (key.strip_prefix(crate::PREFIX)).is_some_and(|rest| !rest.contains("/run/"));
    let prefixes = [
        TOKENS,
        crate::picomq::hold::PREFIX,
        CANCEL,
        SUSPENDED,
        Lineage::KEY,
        cluster_id::KEY,
    ];
    is_revision || prefixes.iter().any(|prefix| key.starts_with(prefix))
}

/// The changes that give the `restored` state the decisions of the `newest` state of its history.
/// `None` deletes a key.
pub fn carried_decisions(restored: &State, newest: &State) -> BTreeMap<String, Option<Vec<u8>>> {
    let mut changes = BTreeMap::new();
    if mutant(Mutant::RestoresOldDecisions) {
        return changes;
    }
    let prefixes = [TOKENS, crate::picomq::hold::PREFIX].into_iter();
    for prefix in prefixes.chain(PLUGINS).chain(OTHERS) {
        for (key, _) in restored
            .kv_scan(prefix, None)
            .chain(newest.kv_scan(prefix, None))
        {
            let value = newest.kv_get(key);
            if value != restored.kv_get(key) {
                changes.insert(key.to_owned(), value.map(<[u8]>::to_vec));
            }
        }
    }
    // A plugin's keys go back but its files do not, so the higher version applies.
    let versions = state_version::key("");
    changes.retain(|key, _| {
        key.strip_prefix(&versions).is_none_or(|plugin| {
            state_version::read(newest, plugin) > state_version::read(restored, plugin)
        })
    });
    changes
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state(entries: &[(&str, &str)]) -> State {
        let mut state = State::new();
        for &(key, value) in entries {
            let (key, value) = (key.to_owned(), value.into());
            state.apply(&Command::PutKv { key, value }).unwrap();
        }
        state
    }

    #[test]
    fn decisions_are_carried_but_data_is_not() {
        let restored = state(&[
            ("auth/token/revoked", "1"),
            ("aedile/plugin/job/run/1", "queued"),
            ("aedile/plugin-cron/job", "1"),
            ("aedile/plugin-state/lowered", "3"),
            ("aedile/kv/job/total", "1"),
            ("/orders", "1"),
        ]);
        let newest = state(&[
            ("aedile/cluster-id", "00ff"),
            ("aedile/hold/stream/1", "held"),
            ("aedile/plugin/job/rev/2", "disabled"),
            ("aedile/plugin-cron/job", "2"),
            ("aedile/plugin-state/lowered", "2"),
            ("aedile/plugin-state/raised", "2"),
            ("aedile/kv/job/total", "2"),
        ]);
        let expected = [
            ("aedile/cluster-id", Some("00ff")),
            ("aedile/hold/stream/1", Some("held")),
            ("aedile/plugin-cron/job", Some("2")),
            ("aedile/plugin-state/raised", Some("2")),
            ("aedile/plugin/job/rev/2", Some("disabled")),
            ("aedile/plugin/job/run/1", None),
            ("auth/token/revoked", None),
        ];
        let expected = expected.map(|(key, value)| (key.to_owned(), value.map(Vec::from)));
        assert_eq!(carried_decisions(&restored, &newest), expected.into());
    }
}
