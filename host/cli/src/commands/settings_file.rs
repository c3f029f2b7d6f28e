//! Selects a module's settings file from the command line.

use std::path::Path;

use aedile_control::{JobSpec, RunLimits};
use aedile_ops::{Deploy, FileSettings, default_run_limits};
use aedile_runtime::source::SettingsFile;

use crate::config::{Config, ConfigError, Source};
use crate::settings;

/// The file named by `--settings`, otherwise the module's own.
pub(super) fn find(config: &Config, module: &Path) -> Option<SettingsFile> {
    match config.text(settings::SETTINGS) {
        Some(path) => Some(SettingsFile::at(path)),
        None => SettingsFile::find(module),
    }
}

/// `defaults` are the run limits that apply unless the file sets them.
pub(super) fn read(file: &SettingsFile, defaults: RunLimits) -> Result<JobSpec, ConfigError> {
    file.read(defaults).map_err(|error| ConfigError::Argument {
        what: file.path.display().to_string(),
        reason: error.to_string(),
    })
}

/// Warns if a module has no settings file, although one that is named after its plugin is
/// next to it or in the working directory.
pub(super) fn warn_if_overlooked(config: &Config, module: &Path, plugin: &str) {
    let name = format!("{plugin}.toml");
    let places = [module.with_file_name(&name), name.into()];
    if find(config, module).is_none()
        && let Some(path) = places.iter().find(|path| path.is_file())
    {
        let path = path.display();
        let module = module.display();
        tracing::warn!(
            "{path} is not used, because its path does not match {module}; to use it, pass \
             --settings {path}"
        );
    }
}

/// The settings file for a deploy. A command that has settings of its own means the same
/// whichever files are nearby, so it uses one only with `--settings`.
pub(super) fn for_deploy(
    config: &Config,
    module: &Path,
    deploy: &Deploy,
) -> Result<Option<FileSettings>, ConfigError> {
    let Some(file) = find(config, module) else {
        return Ok(None);
    };
    let explicit = matches!(config.source(settings::SETTINGS), Some(Source::Flag));
    let has_flags = deploy.settings != aedile_ops::Settings::default()
        || !deploy.grants.names.is_empty()
        || !deploy.grants.kv_prefixes.is_empty();
    if has_flags && !explicit {
        let path = file.path.display();
        tracing::warn!(
            "{path} is not used, because the command has its own grants or settings; to combine \
             them, add --settings {path}"
        );
        return Ok(None);
    }
    let spec = read(&file, default_run_limits(deploy))?;
    Ok(Some(FileSettings::new(&file.path, spec, explicit)))
}
