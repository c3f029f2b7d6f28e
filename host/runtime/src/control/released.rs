//! What earlier releases tied to a plugin's name. Everything else goes by its manifest.

use aedile_engine::Declarations;

use super::local::Source;
use super::settings::check_declared_lease;
use super::{ModuleRef, Record};

/// Built-in plugins that earlier releases lacked, so a plugin file may already have such a name.
pub(crate) const LATER_BUILTINS: [&str; 2] = ["backup", "parts"];

/// Checks that a plugin may use a named lease if its manifest does not say.
///
/// # Errors
/// The plugin must use the shared lease.
pub fn check_named_lease_allowed(plugin: &str) -> Result<(), String> {
    check_declared_lease(plugin, &Declarations::implied_by(plugin, &[]))
}

/// The built-in `scrub` reads composites since version 0.1.1. Without that grant, a revision
/// from before would stop it.
pub(super) fn migrate(name: &str, value: &[u8], record: &mut Record) {
    let has = |grant: &str| record.grants.iter().any(|given| given == grant);
    if name == "scrub"
        && record.module == ModuleRef::Embedded
        && has("storage.head")
        && !has("storage.read")
        && Source::stored(value).is_none()
    {
        record.grants.push("storage.read".to_owned());
    }
}
