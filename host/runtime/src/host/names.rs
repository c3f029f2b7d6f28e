//! Stream names for plugins, as read-only virtual keys.
//!
//! Plugins need not know PicoMQ's registry layouts, and WIT 0.1 needs no new function.
//! The keys exist only for reads whose key or prefix begins with [`PREFIX`]:
//!
//! - `stream/<id>/<name>`, with an empty value, for each name of each stream;
//! - `status`: `complete`, or the reason why names may be missing.

use std::sync::{Arc, OnceLock};

use aedile_state::{Command, Registry, State};

pub(super) const PREFIX: &str = "aedile/names/";

/// The stream names in one view, parsed once and shared by a tick's calls.
#[derive(Debug)]
pub(crate) struct StreamNames {
    pub(super) registry: Arc<Registry>,
    keys: OnceLock<State>,
}

impl StreamNames {
    pub(super) fn of(state: &State) -> Self {
        Self {
            registry: Arc::new(Registry::of(state)),
            keys: OnceLock::new(),
        }
    }

    /// The virtual keys, built on first use.
    pub(super) fn keys(&self) -> &State {
        self.keys.get_or_init(|| virtual_keys(&self.registry))
    }
}

/// A state that holds the virtual keys and nothing else.
fn virtual_keys(registry: &Registry) -> State {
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
