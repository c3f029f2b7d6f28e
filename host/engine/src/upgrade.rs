//! What the manifests of stored modules leave out, because they predate a field.

use crate::grant::Grant;
use crate::manifest::Declarations;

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

impl Declarations {
    /// The defaults for a manifest with this name and these grants.
    pub fn implied_by(name: &str, grants: &[Grant]) -> Self {
        let acts_outside =
            grants.contains(&Grant::SQL_EXECUTE) || grants.contains(&Grant::HTTP_SEND);
        let mut implied = Self {
            idempotent: MAINTENANCE.contains(&name) && !acts_outside,
            ..Self::default()
        };
        match name {
            "cleaner" | "expiry" => implied.shared_lease = true,
            "scrub" => implied.audit_gauges = vec!["missing".to_owned(), "wrong_size".to_owned()],
            _ => {}
        }
        implied
    }
}
