//! Which release a node runs.

use aedile_log::NodeRecord;

/// Whether a node is known to run an earlier release than this one.
pub fn predates(node: &NodeRecord, release: [u64; 3]) -> bool {
    let parts = node.version.split(['.', '-', '+']).take(release.len());
    let numbers: Vec<u64> = parts.map_while(|part| part.parse().ok()).collect();
    numbers.len() == release.len() && numbers[..] < release[..]
}
