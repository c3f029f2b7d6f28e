//! Builds the plugin list for `RuntimeOptions::builtins`.

use aedile_control::{Builtin, JobSpec};

use crate::{JOBS, PLUGINS};

/// Returns the built-in plugins with default settings: only `backup`, `cleaner`, `expiry` and
/// `parts` are enabled.
pub fn defaults() -> Vec<Builtin> {
    configured(|_, _| {})
}

/// Returns the built-in plugins, after calling `configure` with each name and its default
/// settings. Disabled plugins that [need configuration](crate::Plugin::needs_config) are omitted.
///
/// ```
/// let builtins = aedile_builtins::configured(|name, settings| {
///     settings.enabled |= name == "scrub";
/// });
/// ```
pub fn configured(mut configure: impl FnMut(&str, &mut JobSpec)) -> Vec<Builtin> {
    PLUGINS
        .iter()
        .filter_map(|plugin| {
            let mut settings = JobSpec {
                enabled: plugin.enabled_by_default(),
                ..JobSpec::default()
            };
            configure(plugin.name, &mut settings);
            (settings.enabled || !plugin.needs_config()).then(|| Builtin {
                name: plugin.name.to_owned(),
                bytes: plugin.bytes.into(),
                settings,
            })
        })
        .collect()
}

/// Returns the plugins that [need configuration](crate::Plugin::needs_config), and the modules of
/// the built-in jobs. Pass them as `Services::standby` to let operators start them by command.
pub fn standby() -> Vec<Builtin> {
    let unloaded = PLUGINS
        .iter()
        .chain(JOBS)
        .filter(|builtin| builtin.needs_config());
    let builtins = unloaded.map(|plugin| Builtin {
        name: plugin.name.to_owned(),
        bytes: plugin.bytes.into(),
        settings: JobSpec::default(),
    });
    builtins.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(builtins: &[Builtin], enabled: bool) -> Vec<&str> {
        builtins
            .iter()
            .filter(|builtin| builtin.settings.enabled == enabled)
            .map(|builtin| builtin.name.as_str())
            .collect()
    }

    #[test]
    fn only_backup_cleaner_expiry_and_parts_are_enabled_by_default() {
        assert_eq!(
            names(&defaults(), true),
            ["backup", "cleaner", "expiry", "parts"]
        );
        assert_eq!(
            names(&defaults(), false),
            ["multipart", "orphans", "scrub", "trimmed", "versions"]
        );
    }

    #[test]
    fn plugins_that_need_config_are_listed_only_when_enabled() {
        let builtins = configured(|name, settings| settings.enabled = name == "retention");
        assert_eq!(names(&builtins, true), ["retention"]);
        assert!(!names(&builtins, false).contains(&"kv-ttl"));
    }
}
