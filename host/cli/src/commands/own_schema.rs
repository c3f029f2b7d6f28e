//! Stops a command whose database URL leads to another cluster's schema.

use aedile_ops::ErrorKind;
use aedile_ops::standalone::check_own_schema;

use crate::args::{ConfiguredCommand, JobsFileCommand, NodeCommand, PluginCommand};
use crate::config::{Config, Source};
use crate::{commands, settings};

/// Invalid or missing settings are left for the command to report.
pub(crate) async fn check(config: &Config, command: &ConfiguredCommand) -> anyhow::Result<()> {
    if !needs_check(config, command)? {
        return Ok(());
    }
    let mut config = config.clone();
    // The variable tells which cluster is meant, also to a command that has no use for a store.
    let variable = std::env::var(settings::STORAGE.env).unwrap_or_default();
    let is_given = matches!(
        config.source(settings::STORAGE),
        Some(Source::Flag | Source::Env)
    );
    if !is_given && !variable.is_empty() {
        crate::secrets::register_url(&variable);
        config.set(settings::STORAGE, variable);
    }
    let (Ok(url), Ok(storage)) = (config.meta_url(), config.storage()) else {
        return Ok(());
    };
    match check_own_schema(&url, &storage, &commands::clock()).await {
        // A watch only reads, and outlasts an outage.
        Err(error) if error.kind() == ErrorKind::Database && config.switch(settings::WATCH)? => {
            Ok(())
        }
        checked => Ok(checked?),
    }
}

/// Whether a command uses the cluster's tables, and does not check their schema itself.
fn needs_check(config: &Config, command: &ConfiguredCommand) -> anyhow::Result<bool> {
    Ok(match command {
        ConfiguredCommand::Node(NodeCommand::Run | NodeCommand::Check) => false,
        ConfiguredCommand::Node(NodeCommand::Demo | NodeCommand::Probe { .. })
        | ConfiguredCommand::Plugin(PluginCommand::Author(_) | PluginCommand::Supply(_))
        | ConfiguredCommand::Bench(_) => false,
        ConfiguredCommand::JobsFile(JobsFileCommand::Apply { .. }) => {
            !config.switch(settings::CHECK)?
        }
        _ => true,
    })
}
