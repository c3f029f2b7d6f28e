//! Applies the node's configuration to the built-in plugins.

use aedile_builtins::{PLUGINS, Plugin, find, find_job, jobs};
use aedile_control::Builtin;

use crate::config::{Config, ConfigError};

/// Names of the built-in plugins.
pub(crate) fn names() -> impl Iterator<Item = &'static str> + Clone {
    PLUGINS.iter().map(|plugin| plugin.name)
}

/// Names of the built-in plugins that are disabled by default.
pub(crate) fn off() -> impl Iterator<Item = &'static str> + Clone {
    names().filter(|name| !on_by_default(name))
}

/// Whether a plugin runs when the configuration does not mention it.
pub(crate) fn on_by_default(name: &str) -> bool {
    find(name).is_none_or(Plugin::enabled_by_default)
}

/// The name and Wasm module of each built-in plugin and job.
pub(crate) fn modules() -> impl Iterator<Item = (&'static str, &'static [u8])> {
    PLUGINS
        .iter()
        .chain(jobs())
        .map(|plugin| (plugin.name, plugin.bytes))
}

/// Whether a built-in module runs only as instances.
pub(crate) fn is_job(name: &str) -> bool {
    find_job(name).is_some()
}

/// The built-in plugins with their configured settings.
pub(crate) fn configured(config: &Config) -> Result<Vec<Builtin>, ConfigError> {
    config.enabled()?;
    Ok(configured_leniently(config))
}

/// Like [`configured`], but skips unknown names in `--enable`. Only a starting node must
/// refuse those; they must not block a rollback.
pub(crate) fn configured_leniently(config: &Config) -> Vec<Builtin> {
    let enable = config.text(crate::settings::ENABLE).unwrap_or_default();
    aedile_builtins::configured(|name, settings| {
        *settings = config.plugin(name);
        settings.enabled |=
            !on_by_default(name) && enable.split(',').any(|listed| listed.trim() == name);
    })
}
