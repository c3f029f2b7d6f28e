//! The limit on the total size of a plugin's files.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use aedile_engine::Grant;

/// The quota of a plugin that can compose files, unless the operator sets one.
const DEFAULT_BYTES: u64 = 100 << 30;

/// A plugin's quota. Plugins that predate quotas cannot compose, and have no default.
pub(crate) fn file_bytes(configured: Option<u64>, grants: &[Grant]) -> Option<u64> {
    let composes = grants.contains(&Grant::BUCKET_COMPOSE);
    configured.or(composes.then_some(DEFAULT_BYTES))
}

/// An upper bound on the size of each plugin's files in this term. It ignores deletes and replaced
/// files, so the files are listed before any write is refused.
#[derive(Debug, Default)]
pub(crate) struct FileTotals(pub(crate) Mutex<HashMap<Arc<str>, u64>>);
