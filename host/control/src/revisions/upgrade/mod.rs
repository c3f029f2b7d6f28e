//! Reads what earlier releases have stored. Revisions are immutable and backups replay old rows, so
//! nothing is rewritten.
//!
//! The engine does the same for the manifests of stored modules, in [`aedile_engine::upgrade`].

pub(crate) mod run_limits;
mod zones;

use aedile_engine::Grant;
pub use zones::former_offset;

use super::instance::module_of;
use crate::{ModuleRef, Record};

/// The built-in jobs that are idempotent, which their revisions before Aedile 0.2.0 do not store.
const IDEMPOTENT_JOBS: [&str; 3] = ["notify", "pagerduty", "row-ttl"];

/// Built-in plugins that earlier releases lacked, so a plugin file may already have such a name.
pub const LATER_BUILTINS: [&str; 2] = ["backup", "parts"];

/// The built-in `scrub` reads composites since version 0.1.1. Without that grant, a revision
/// from before would stop it.
pub(crate) fn grant_scrub_reads(name: &str, record: &mut Record) {
    let has = |grant: &str| record.spec.grants.iter().any(|given| given == grant);
    if name == "scrub"
        && record.module == ModuleRef::Embedded
        && has("storage.head")
        && !has("storage.read")
    {
        record.spec.grants.push("storage.read".to_owned());
    }
}

/// Whether a module was known to be idempotent before revisions stored that.
pub(crate) fn is_idempotent(name: &str, record: &Record) -> bool {
    let module = module_of(name);
    let grants: Vec<Grant> = record
        .spec
        .grants
        .iter()
        .flat_map(|text| text.parse())
        .collect();
    (record.module == ModuleRef::Embedded && IDEMPOTENT_JOBS.contains(&module))
        || aedile_engine::upgrade::is_idempotent(module, &grants)
}
