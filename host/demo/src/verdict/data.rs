//! Checks the final state of objects, marks, reservations and keys.

use std::collections::BTreeMap;

use aedile_state::ObjectId;
use aedile_storage::object_key;

use super::{Bound, Check, Evidence};
use crate::records::{Expected, Ledger};

/// An object's latest ledger entry.
#[derive(Clone, Debug)]
struct Upload {
    sha256: String,
    fate: Expected,
}

fn uploads(evidence: &Evidence) -> BTreeMap<u64, Upload> {
    let mut uploads = BTreeMap::new();
    for line in &evidence.ledger {
        if let Ledger::Object {
            id, sha256, fate, ..
        } = line
        {
            uploads.insert(
                *id,
                Upload {
                    sha256: sha256.clone(),
                    fate: *fate,
                },
            );
        }
    }
    uploads
}

/// Formats up to ten ids.
fn some(ids: &[u64]) -> String {
    let shown: Vec<String> = ids.iter().take(10).map(u64::to_string).collect();
    let more = if ids.len() > shown.len() { ", …" } else { "" };
    format!("{}{more}", shown.join(", "))
}

/// A check that a list is empty.
fn none(name: &str, found: &[u64], fine: String, wrong: &str) -> Check {
    let detail = if found.is_empty() {
        fine
    } else {
        format!("{wrong}: {}", some(found))
    };
    Check::new(name, found.len() as i64, Bound::Exactly(0), detail)
}

/// Checks each object's stored data against its expected state.
pub(super) fn objects(evidence: &Evidence) -> Vec<Check> {
    let uploads = uploads(evidence);
    let of = |fates: &[Expected]| -> Vec<(u64, &Upload)> {
        let wanted = |uploads: &Upload| fates.contains(&uploads.fate);
        uploads
            .iter()
            .filter(|(_, uploads)| wanted(uploads))
            .map(|(id, uploads)| (*id, uploads))
            .collect()
    };
    let intact = |id: u64, uploads: &Upload| {
        evidence
            .files
            .get(&object_key(id))
            .is_some_and(|(hash, _)| *hash == uploads.sha256)
    };
    let broken = |list: &[(u64, &Upload)]| -> Vec<u64> {
        list.iter()
            .filter(|(id, uploads)| !intact(*id, uploads))
            .map(|(id, _)| *id)
            .collect()
    };
    let live = of(&[Expected::Live, Expected::Conflict]);
    // Data that must be kept although the catalog does not list it.
    let beside = of(&[Expected::Kept, Expected::Abandoned, Expected::Reserved]);
    let destroyed = of(&[Expected::Destroyed]);
    let left: Vec<u64> = destroyed
        .iter()
        .filter(|(id, _)| evidence.files.contains_key(&object_key(*id)))
        .map(|(id, _)| *id)
        .collect();
    let foreign: Vec<&str> = evidence
        .ledger
        .iter()
        .filter_map(|line| match line {
            Ledger::Foreign { key, sha256 } => Some((key, sha256)),
            _ => None,
        })
        .filter(|(key, sha256)| {
            evidence
                .files
                .get(*key)
                .is_none_or(|(hash, _)| hash != *sha256)
        })
        .map(|(key, _)| key.as_str())
        .collect();
    vec![
        none(
            "live-objects-lost",
            &broken(&live),
            format!("{} live objects, each byte for byte as written", live.len()),
            "missing or changed",
        ),
        none(
            "destroyed-bytes-left",
            &left,
            format!("all {} destroyed objects were deleted", destroyed.len()),
            "still in storage",
        ),
        none(
            "other-bytes-lost",
            &broken(&beside),
            format!(
                "{} kept, reserved and abandoned uploads are intact",
                beside.len()
            ),
            "missing or changed",
        ),
        Check::new(
            "foreign-files-lost",
            foreign.len() as i64,
            Bound::Exactly(0),
            if foreign.is_empty() {
                "index, WAL and other files were not touched".to_owned()
            } else {
                format!("missing or changed: {}", foreign.join(", "))
            },
        ),
    ]
}

/// Checks the catalog against the ledger.
pub(super) fn catalog(evidence: &Evidence) -> Vec<Check> {
    let uploads = uploads(evidence);
    let state = &evidence.state;
    let with = |fate: Expected| {
        uploads
            .iter()
            .filter(move |(_, uploads)| uploads.fate == fate)
            .map(|(id, _)| *id)
    };
    let lapsed: Vec<u64> = state.lapsed(evidence.now).map(|(_, id)| id.0).collect();
    let standing: Vec<u64> = with(Expected::Reserved)
        .filter(|id| !state.is_reserved(ObjectId(*id)))
        .collect();
    let marks: Vec<u64> = state
        .marks_after(None)
        .map(|(_, id, _)| id.0)
        .filter(|id| {
            uploads
                .get(id)
                .is_none_or(|uploads| uploads.fate != Expected::Conflict)
        })
        .collect();
    let conflicts: Vec<u64> = with(Expected::Conflict)
        .filter(|id| state.mark(ObjectId(*id)).is_none())
        .collect();
    let unlisted: Vec<u64> = with(Expected::Live)
        .chain(with(Expected::Conflict))
        .filter(|id| !state.is_live(ObjectId(*id)))
        .collect();
    let keys = |expiring: bool| {
        evidence.ledger.iter().filter_map(move |line| match line {
            Ledger::Key { key, expires } if *expires == expiring => Some(key.as_str()),
            _ => None,
        })
    };
    let stale: Vec<&str> = keys(true)
        .filter(|key| state.kv_get(key).is_some())
        .collect();
    let lost: Vec<&str> = keys(false)
        .filter(|key| state.kv_get(key).is_none())
        .collect();
    vec![
        none(
            "reservations-left",
            &lapsed,
            "no expired reservation remains".to_owned(),
            "expired but not removed",
        ),
        none(
            "reservations-lost",
            &standing,
            "unexpired reservations were kept".to_owned(),
            "expired too early",
        ),
        none(
            "marks-left",
            &marks,
            "the destroyed queue is drained".to_owned(),
            "still marked",
        ),
        none(
            "conflicts-resolved",
            &conflicts,
            "the mark on the live object remains for an operator to review".to_owned(),
            "the mark is gone",
        ),
        none(
            "objects-unlisted",
            &unlisted,
            "the catalog lists every live object".to_owned(),
            "not in the catalog",
        ),
        Check::new(
            "expired-keys-left",
            stale.len() as i64,
            Bound::Exactly(0),
            format!("the plugin's rule covers {} keys", keys(true).count()),
        ),
        Check::new(
            "keys-lost",
            lost.len() as i64,
            Bound::Exactly(0),
            format!("{} keys match no rule", keys(false).count()),
        ),
    ]
}

/// Checks that each acknowledged command was applied exactly once. Every reservation,
/// stream and mark increments a counter in the state, which must match the ledger.
pub(super) fn applied_once(evidence: &Evidence) -> Check {
    let uploads = uploads(evidence);
    let streams = evidence
        .ledger
        .iter()
        .filter(|line| matches!(line, Ledger::Stream { .. }))
        .count();
    let marked = [Expected::Destroyed, Expected::Kept, Expected::Conflict];
    let marks = uploads
        .values()
        .filter(|uploads| marked.contains(&uploads.fate))
        .count();
    let state = &evidence.state;
    let off = [
        (state.next_object_id().0, uploads.len()),
        (state.next_stream_id().0, streams),
        (state.next_mark_seq(), marks),
    ]
    .map(|(counter, ledger)| counter.abs_diff(ledger as u64));
    Check::new(
        "not-applied-once",
        off.iter().sum::<u64>() as i64,
        Bound::Exactly(0),
        format!(
            "the log's counters and the ledger agree on {} reservations, {streams} streams, {marks} marks",
            uploads.len()
        ),
    )
}
