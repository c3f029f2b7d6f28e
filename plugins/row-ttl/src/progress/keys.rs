//! The job's own keys.

use aedile_plugin::Host;

/// The full name of a key.
pub(crate) fn own(host: &impl Host, name: &str) -> String {
    format!("aedile/kv/{}/{name}", host.plugin())
}

/// Deletes a key that would do no harm if it remained.
pub(crate) fn discard(host: &mut impl Host, name: &str) {
    let key = own(host, name);
    if host.delete_kv(&[key]).is_err() {
        host.debug(&format!("the key `{name}` could not be deleted"));
    }
}

/// The same, unless the key was absent when the tick began.
pub(crate) fn discard_if_present(host: &mut impl Host, name: &str) {
    if host.kv_get(&own(host, name)).is_some() {
        discard(host, name);
    }
}
