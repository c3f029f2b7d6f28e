//! Stream names for plugins, as read-only virtual keys.
//!
//! Plugins need not know PicoMQ's registry layouts, and WIT 0.1 needs no new function.
//! The keys exist only for reads whose key or prefix begins with [`PREFIX`]:
//!
//! - `stream/<id>/<name>`, with an empty value, for each name of each stream;
//! - `status`: `complete`, or the reason why names may be missing;
//! - `separators`: the characters that a name shows as `/`;
//! - `trims`: `api` if trims go by name through PicoMQ's API, otherwise `log`.

use std::sync::{Arc, OnceLock};

use aedile_state::{Registry, State};

use crate::host::view;

pub(crate) const PREFIX: &str = "aedile/names/";

/// The stream names in one view, parsed once and shared by a tick's calls.
#[derive(Debug)]
pub(crate) struct StreamNames {
    pub(crate) registry: Arc<Registry>,
    trims_through_api: bool,
    keys: OnceLock<State>,
}

impl StreamNames {
    pub(crate) fn of(state: &State, trims_through_api: bool) -> Self {
        Self {
            registry: Arc::new(Registry::of(state)),
            trims_through_api,
            keys: OnceLock::new(),
        }
    }

    /// The virtual keys, built on first use.
    pub(crate) fn keys(&self) -> &State {
        self.keys
            .get_or_init(|| virtual_keys(&self.registry, self.trims_through_api))
    }
}

/// A state that holds the virtual keys and nothing else.
fn virtual_keys(registry: &Registry, trims_through_api: bool) -> State {
    let facts = [
        ("status", registry.problem().unwrap_or("complete")),
        ("separators", if registry.has_topics() { "/." } else { "/" }),
        ("trims", if trims_through_api { "api" } else { "log" }),
    ];
    let names = registry
        .iter()
        .map(|(id, name)| (format!("stream/{id}/{name}"), ""));
    let facts = facts.map(|(key, value)| (key.to_owned(), value));
    view::virtual_keys(PREFIX, names.chain(facts))
}
