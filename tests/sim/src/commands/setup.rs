//! How the nodes and the operator are configured.

use aedile_control::{Builtin, JobSpec};
use serde_json::{Value, json};

use super::{Plugin, modules};
use crate::random::Random;

/// The configuration files of a cluster that receives commands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setup {
    /// The optional built-in plugins that the nodes' file enables. The others need a command.
    pub(super) enabled: Vec<Plugin>,
    /// Whether the operator has the nodes' file too.
    pub(super) shares_file: bool,
}

impl Setup {
    pub(crate) fn random(random: &mut Random) -> Self {
        let mut enabled = vec![Plugin::Builtin, Plugin::Orphans, Plugin::KvTtl];
        enabled.retain(|_| random.in_thousand(600));
        Self {
            enabled,
            shares_file: random.in_thousand(500),
        }
    }

    /// The nodes' built-in plugins that the operator manages.
    pub(crate) fn builtins(&self) -> Vec<Builtin> {
        let mut builtins = aedile_builtins::configured(|name, settings| {
            settings.enabled = self.enabled.iter().any(|plugin| plugin.name() == name);
            settings.schedule.interval_ms = Some(10_000);
            if name == Plugin::KvTtl.name() {
                settings.config =
                    serde_json::from_value(config(Plugin::KvTtl, 0)).expect("an object");
            }
        });
        builtins.retain(|builtin| Plugin::named(&builtin.name).is_some());
        builtins.push(self.probe());
        builtins
    }

    /// The built-in plugins as the operator's configuration has them.
    pub(super) fn operator_builtins(&self) -> Vec<Builtin> {
        if self.shares_file {
            return self.builtins();
        }
        let mut builtins = aedile_builtins::defaults();
        builtins.push(self.probe());
        builtins
    }

    fn probe(&self) -> Builtin {
        Builtin {
            name: Plugin::Builtin.name().to_owned(),
            bytes: modules()[&(Plugin::Builtin, 0)][..].into(),
            settings: JobSpec {
                enabled: self.enabled.contains(&Plugin::Builtin),
                ..JobSpec::default()
            },
        }
    }
}

/// A valid configuration that identifies a command.
pub(super) fn config(plugin: Plugin, command: usize) -> Value {
    match plugin {
        Plugin::Orphans => json!({"objects-per-tick": 1 + command}),
        Plugin::KvTtl => json!({"rules": [{"prefix": format!("unused-{command}/"), "ttl": "1h"}]}),
        _ => json!({"command": command}),
    }
}
