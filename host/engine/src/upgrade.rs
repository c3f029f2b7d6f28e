//! What the manifests of stored modules leave out, because they predate a field.

use crate::grant::Grant;

/// PicoMQ's maintenance jobs. Their stored modules from before Aedile 0.2.0 lack `idempotent`.
const MAINTENANCE: [&str; 11] = [
    "backup",
    "cleaner",
    "expiry",
    "kv-ttl",
    "multipart",
    "orphans",
    "parts",
    "retention",
    "scrub",
    "trimmed",
    "versions",
];

/// The default of `idempotent` for a manifest with this name and these grants.
pub fn is_idempotent(name: &str, grants: &[Grant]) -> bool {
    let acts_outside = grants.contains(&Grant::SQL_EXECUTE) || grants.contains(&Grant::HTTP_SEND);
    MAINTENANCE.contains(&name) && !acts_outside
}

/// The default of `shared-lease` for a manifest with this name.
pub fn needs_shared_lease(name: &str) -> bool {
    matches!(name, "cleaner" | "expiry")
}

/// The default of `audit-gauges` for a manifest with this name.
pub(crate) fn audit_gauges(name: &str) -> Vec<String> {
    match name {
        "scrub" => vec!["missing".to_owned(), "wrong_size".to_owned()],
        _ => Vec::new(),
    }
}
