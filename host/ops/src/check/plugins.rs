//! Loads the built-in plugins and those in the plugin directory, as a node would.

use std::path::Path;

use aedile_clock::SharedClock;
use aedile_control::{
    Builtin, JobSpec, RunLimits, RuntimeOptions, check_declared_lease, check_scope,
};
use aedile_engine::{Engine, EngineOptions, Grants, Manifest, Plugin};
use aedile_runtime::scheduler::BACKUP_GRANT;
use aedile_runtime::source::SettingsFile;

use super::{Findings, schedules};
use crate::change::validate::validate_config;
use crate::error::Cause;
use crate::inspect::listing::{Listing, Subject};
use crate::{ErrorKind, format};

const TOPIC: &str = "plugins";

pub(super) async fn check(
    options: &RuntimeOptions,
    (engine, compile): (&EngineOptions, &aedile_engine::CompileOptions),
    listing: &Listing,
    clock: &SharedClock,
    findings: &mut Findings,
) {
    let engine = match Engine::with_compiler(engine.clone(), compile.clone(), clock.clone()) {
        Ok(engine) => engine,
        Err(error) => return findings.error(TOPIC, &error),
    };
    for aedile_builtins::Plugin { name, bytes, .. } in aedile_builtins::PLUGINS {
        match engine.inspect(bytes) {
            Ok(found) => {
                let version = found.manifest.version;
                let digest = format::short(&found.digest);
                let text = format!("{name} {version}, built in ({digest})");
                findings.ok_about(TOPIC, text, Subject::Plugin(name), listing);
            }
            Err(error) => {
                let text = format!("the built-in {name}: {error}");
                findings.fail(TOPIC, ErrorKind::Internal, text, "this build is broken");
            }
        }
    }
    for builtin @ Builtin { name, .. } in &options.builtins {
        if let Err(error) = check_builtin(&engine, builtin).await {
            let text = format!("the built-in {name}: {error}");
            let fix = format!("correct [plugins.{name}] in the configuration file");
            findings.fail(TOPIC, ErrorKind::Invalid, text, &fix);
        }
    }
    let Some(directory) = &options.plugin_dir else {
        return;
    };
    let mut files: Vec<_> = match std::fs::read_dir(directory) {
        Ok(entries) => entries.flatten().map(|entry| entry.path()).collect(),
        Err(error) => {
            let text = format!("{} cannot be read: {error}", directory.display());
            return findings.fail(TOPIC, ErrorKind::Invalid, text, "");
        }
    };
    files.retain(|path| path.extension() == Some("wasm".as_ref()));
    files.sort();
    if files.is_empty() {
        findings.ok(TOPIC, format!("no *.wasm in {}", directory.display()));
    }
    for file in SettingsFile::unused(directory) {
        let text = with_path(&file, "no module uses this settings file");
        findings.warn(TOPIC, &text, "name it after its module, or remove it");
    }
    for file in files {
        match check_file(&engine, &file, findings).await {
            Ok((manifest, _)) if displaces_backups(options, &manifest) => {
                let text = "it replaces the built-in plugin of that name, and writes no backups";
                findings.warn(TOPIC, with_path(&file, text), "give the job another name");
            }
            Ok((_, text)) => findings.ok(TOPIC, with_path(&file, text)),
            Err(error) => findings.fail(TOPIC, ErrorKind::Plugin, with_path(&file, error), ""),
        }
    }
}

fn displaces_backups(options: &RuntimeOptions, manifest: &Manifest) -> bool {
    let displaced = options
        .builtins
        .iter()
        .find(|builtin| builtin.name == manifest.name);
    let writes = |builtin| super::any_requests(std::slice::from_ref(builtin), BACKUP_GRANT);
    displaced.is_some_and(writes) && !manifest.requests(BACKUP_GRANT)
}

fn with_path(path: &Path, text: impl std::fmt::Display) -> String {
    format!("{}: {text}", path.display())
}

async fn check_builtin(engine: &Engine, builtin: &Builtin) -> Result<(), Cause> {
    if !builtin.settings.enabled && builtin.settings.lease.is_none() {
        return Ok(());
    }
    let grants = Grants::from_iter(engine.inspect(&builtin.bytes)?.manifest.grants);
    let plugin = engine.load(builtin.bytes.clone(), &grants).await?;
    check_settings(&plugin, &builtin.settings).await
}

async fn check_settings(plugin: &Plugin, settings: &JobSpec) -> Result<(), Cause> {
    if settings.lease.is_some() {
        check_declared_lease(plugin.manifest())?;
    }
    if settings.enabled {
        validate_config(plugin, settings).await?;
    }
    Ok(())
}

/// Loads a module with the grants in its settings file, and describes it.
async fn check_file(
    engine: &Engine,
    file: &Path,
    findings: &mut Findings,
) -> Result<(Manifest, String), Cause> {
    let bytes = aedile_supply::file::read(file, engine.options().module_bytes as u64)?;
    let (toml, settings) = match SettingsFile::find(file) {
        Some(file) => (file.path.clone(), file.read(RunLimits::default())),
        None => ("default settings".into(), Ok(JobSpec::default())),
    };
    let settings = settings.map_err(|error| with_path(&toml, error))?;
    if let Some(cron) = &settings.schedule.cron {
        schedules::check_expression(toml.display(), cron, findings);
    }
    let grants: Result<Grants, _> = settings.grants.iter().map(|name| name.parse()).collect();
    let grants = grants.map_err(|error| with_path(&toml, error))?;
    let plugin = engine.load(bytes, &grants).await?;
    for text in settings
        .grants
        .iter()
        .filter(|text| plugin.manifest().requests(text))
    {
        check_scope(text)?;
    }
    check_settings(&plugin, &settings).await?;
    let name = &plugin.manifest().name;
    let version = &plugin.manifest().version;
    let digest = format::short(plugin.digest());
    let state = if settings.enabled { "" } else { ", disabled" };
    let text = format!(
        "{name} {version} ({digest}){state}, with {}",
        toml.display()
    );
    Ok((plugin.manifest().clone(), text))
}
