//! Finds the modules that a restore could need. The archive names them, but does not contain them.

use std::collections::BTreeSet;

use aedile_control::PREFIX;
use aedile_log::Reader;
use aedile_state::State;
use aedile_storage::Store;

use super::ArchiveError;
use super::chain::Chain;
use super::replay::{ReplayStep, replay};
use crate::catalog::Catalog;

const DIGEST_LENGTH: usize = 64;
const ROWS_PER_READ: u64 = 4096;

/// The digests that some bytes have as JSON strings. This also covers the revisions that this version
/// cannot read.
fn digests(bytes: &[u8]) -> impl Iterator<Item = String> {
    let texts = bytes.split(|&byte| byte == b'"');
    texts
        .filter(|text| text.len() == DIGEST_LENGTH && text.iter().all(u8::is_ascii_hexdigit))
        .map(|text| String::from_utf8_lossy(text).into_owned())
}

/// The modules that revisions name, as far as their keys are `wanted`.
pub fn named_modules(state: &State, wanted: impl Fn(&str) -> bool) -> BTreeSet<String> {
    let entries = state.kv_scan(PREFIX, None).filter(|(key, _)| wanted(key));
    entries.flat_map(|(_, value)| digests(value)).collect()
}

/// The modules that are named at any point of these chains, or in the rows that will extend them.
///
/// # Errors
/// A chain cannot be read to its end, or the store or the database fails.
pub async fn archived_modules(
    store: &Store,
    reader: &Reader,
    chains: &[Chain],
) -> Result<BTreeSet<String>, ArchiveError> {
    let mut named = BTreeSet::new();
    let mut end = None;
    for chain in chains {
        let mut observe = |step: ReplayStep<'_>| match step {
            ReplayStep::Snapshot(state, ..) => named.extend(named_modules(state, |_| true)),
            ReplayStep::Rows(rows, _) => named.extend(rows.iter().flat_map(|row| digests(row))),
        };
        let replayed = replay(store, chain, None, &mut observe).await?;
        let index = replayed.and_then(|replay| replay.damage.map_or(Ok(replay.history.index), Err));
        end = Some(index.map_err(|reason| {
            ArchiveError::Refused(format!(
                "the backup {} cannot be read to its end, so the modules that it needs are \
                 unknown: {reason}",
                chain.name
            ))
        })?);
    }
    let Some(end) = end else {
        return Ok(named);
    };
    let tip = reader.tip().await?;
    for first in (end + 1..=tip).step_by(ROWS_PER_READ as usize) {
        let last = tip.min(first + ROWS_PER_READ - 1);
        for (_, row) in Catalog::rows(reader, first, last).await? {
            named.extend(digests(&row));
        }
    }
    Ok(named)
}
