//! Checks a plugin's settings against its module.

use std::sync::Arc;

use aedile_clock::Workers;
use aedile_control::{JobSpec, Record, check_declared_lease};
use aedile_engine::credentials::{conceal, key_with_copied_mask};
use aedile_engine::{Engine, Inspection, LoadError, Plugin, TickEnd};

use crate::change::schema;
use crate::{Cluster, Error, format};

/// Checks a record against the module's initial memory and configuration schema.
pub(crate) async fn check_manifest(
    plugin: &str,
    module: &Inspection,
    record: &Record,
    workers: Workers,
) -> Result<JobSpec, Error> {
    let name = format!("`{plugin}`");
    let settings = record.checked_spec().map_err(Error::refused(&name))?;
    let needed = module.minimum_memory;
    let limit = settings.limits.applied().memory as u64;
    if needed > limit {
        return Err(Error::refused(&name)(format!(
            "the module needs {} of initial memory, but its limit is {}; raise the limit with \
             --limit memory={}MiB, or build the module with a smaller stack",
            format::bytes(needed),
            format::bytes(limit),
            needed.div_ceil(1 << 20)
        )));
    }
    if let Some(schema) = module.manifest.config_schema.clone() {
        let config = record.spec.config.clone();
        workers
            .run(move || schema::check(&schema, &config))
            .await
            .map_err(|error| Error::Backend(error.into()))?
            .map_err(|fault| conceal(&fault.to_string(), &settings.config_value()))
            .map_err(Error::refused(&name))?;
    }
    Ok(settings)
}

/// Refuses a configuration that was copied from masked output, and so would lose a credential.
pub(crate) fn refuse_copied_mask(plugin: &str, old: &Record, new: &Record) -> Result<(), Error> {
    match key_with_copied_mask(&old.spec.config, &new.spec.config) {
        Some(key) => Err(Error::Invalid(format!(
            "`{}` has `***` in place of its stored value; `aedile export {plugin}` prints the \
             configuration in full",
            key.escape_debug()
        ))),
        None => Ok(()),
    }
}

/// Checks new settings against a module, without a tick.
pub(crate) async fn revalidate(
    cluster: &Cluster,
    engine: &Engine,
    plugin: &str,
    module: Arc<[u8]>,
    record: &Record,
) -> Result<(), Error> {
    let inspection = engine.inspect(&module)?;
    let grants = inspection.manifest.grants.iter().copied().collect();
    let loading = engine.load(module, &grants);
    validate(
        plugin,
        &inspection,
        record,
        cluster.clock.workers(),
        loading,
    )
    .await
}

/// Checks settings against a manifest, and only then loads the module to have it validate them.
pub(crate) async fn validate(
    plugin: &str,
    inspection: &Inspection,
    record: &Record,
    workers: Workers,
    loading: impl Future<Output = Result<Plugin, LoadError>>,
) -> Result<(), Error> {
    let settings = check_manifest(plugin, inspection, record, workers).await?;
    let valid = ask_plugin(&loading.await?, &settings).await;
    valid.map_err(Error::refused(&format!("`{plugin}`")))
}

/// Why a plugin has not accepted its settings.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NotAccepted {
    #[error("{0}")]
    Lease(String),
    #[error("the plugin rejected its configuration: {0}")]
    Rejected(String),
    #[error("configuration validation failed: {0:?}")]
    Unanswered(TickEnd),
}

/// Checks the lease, and asks the plugin to validate its configuration.
pub(crate) async fn validate_config(plugin: &Plugin, settings: &JobSpec) -> Result<(), String> {
    ask_plugin(plugin, settings)
        .await
        .map_err(|error| error.to_string())
}

async fn ask_plugin(plugin: &Plugin, settings: &JobSpec) -> Result<(), NotAccepted> {
    if settings.lease.is_some() {
        check_declared_lease(plugin.manifest()).map_err(NotAccepted::Lease)?;
    }
    let config = settings.config_value().to_string();
    match plugin
        .validate_config(&config, &settings.limits.applied())
        .await
    {
        Ok(valid) => valid.map_err(NotAccepted::Rejected),
        Err(end) => Err(NotAccepted::Unanswered(end)),
    }
}
