//! Stream names for plugins, as read-only virtual keys.
//!
//! Plugins need not know PicoMQ's registry layouts, and WIT 0.1 needs no new function.
//! The keys exist only for reads whose key or prefix begins with [`PREFIX`]:
//!
//! - `stream/<id>/<name>`, with an empty value, for each name of each stream;
//! - `status`: `complete`, or the reason why names may be missing.

use aedile_state::{Command, Registry, State};

pub(super) const PREFIX: &str = "aedile/names/";

/// A state that holds the virtual keys and nothing else.
pub(super) fn keys(state: &State) -> State {
    let registry = Registry::of(state);
    let status = (
        "status".to_owned(),
        registry.problem().unwrap_or("complete"),
    );
    let names = registry
        .iter()
        .map(|(id, name)| (format!("stream/{id}/{name}"), ""));
    let mut keys = State::new();
    for (key, value) in names.chain([status]) {
        let _ = keys.apply(&Command::PutKv {
            key: format!("{PREFIX}{key}"),
            value: value.into(),
        });
    }
    keys
}
