//! Lets a command describe the running cluster instead of a node with its own configuration.

use aedile_control::{NodeConfig, RuntimeOptions};
use aedile_log::Reader;
use aedile_ops::in_force::Nodes;

use crate::config::Config;
use crate::settings::{self, Setting};
use crate::{builtins, output};

/// The command's own plugin settings. Invalid other settings do not matter for them.
pub(super) fn own_plugins(config: &Config) -> NodeConfig {
    let options = RuntimeOptions {
        builtins: builtins::configured_leniently(config),
        gc: config.gc().unwrap_or_default(),
        ..RuntimeOptions::default()
    };
    config.services().unwrap_or_default().node_config(&options)
}

/// A configuration with the leader's value for each setting that the operator has not given.
pub(super) struct InForce {
    pub(super) config: Config,
    /// Whose settings these are.
    pub(super) notes: Vec<String>,
}

impl InForce {
    /// Adopts those values and plugins that `own` has.
    pub(super) async fn read(config: &Config, own: &NodeConfig, reader: &Reader) -> Self {
        let mut in_force = Self {
            config: config.clone(),
            notes: Vec::new(),
        };
        let nodes = match Nodes::read(reader).await {
            Ok(nodes) => nodes,
            Err(error) => {
                let note = format!("this command uses its own configuration, because {error}");
                in_force.notes.push(note);
                return in_force;
            }
        };
        let is_own = |name: &str| match setting(name) {
            Some(setting) => config.source(setting).is_some(),
            None => config.has_plugin(name),
        };
        let adopted = nodes.adopt(own, is_own);
        for (name, value) in adopted.values {
            if let Some(setting) = setting(&name) {
                in_force.config.set(setting, value);
            }
        }
        for (name, settings) in adopted.plugins {
            in_force.config.set_plugin(&name, settings);
        }
        in_force.notes = adopted.notes;
        in_force
    }

    /// Prints a report as JSON, with the notes as one more field.
    pub(super) fn json(&self, report: &impl serde::Serialize) -> anyhow::Result<()> {
        #[derive(serde::Serialize)]
        struct Document<'a, T> {
            #[serde(flatten)]
            report: &'a T,
            settings: &'a [String],
        }
        let settings = &self.notes;
        output::json(&Document { report, settings })
    }
}

fn setting(name: &str) -> Option<Setting> {
    settings::ALL
        .iter()
        .copied()
        .find(|setting| setting.name == name)
}
