//! Fetches, verifies and compiles the module of a revision.

use std::collections::BTreeMap;
use std::sync::Arc;

use aedile_engine::internal::check_deployable;
use aedile_engine::{Engine, Grants, Plugin};
use aedile_storage::{ModuleDigest, ModuleError, Store};
use aedile_supply::Trust;
use bytes::Bytes;
use tokio::sync::mpsc;

use super::select::LoadState;
use crate::control::instance::module_of;
use crate::control::{ModuleRef, Record, StoredModule, missing_grants};
use crate::model::error::chain;
use crate::model::options::Builtin;
use crate::model::run_limits::RunLimits;
use crate::model::settings::PluginSettings;
use crate::source::failure::{LoadFailure, Persistence};
use crate::source::load::{LoadedPlugin, ready};

/// Loads revisions.
#[derive(Debug)]
pub(crate) struct RevisionLoader {
    pub(crate) engine: Arc<Engine>,
    pub(crate) store: Store,
    /// The signing keys that this node trusts.
    pub(crate) trust: Trust,
    /// The built-in plugins with this node's local settings.
    pub(crate) builtins: BTreeMap<String, Arc<LoadedPlugin>>,
    /// Built-in modules that only a revision can start.
    standby: Vec<Builtin>,
}

/// A revision to load.
#[derive(Clone, Debug)]
pub(super) struct Job {
    pub(super) name: String,
    pub(super) number: u64,
    pub(super) record: Record,
    /// Whether the revision leaves the settings to this node's configuration.
    pub(super) local: bool,
    pub(super) run_limits: RunLimits,
    /// Its module, if it is compiled already.
    pub(super) compiled: Option<Plugin>,
}

/// Why a revision was not loaded.
pub(super) enum FetchError {
    /// The revision is refused or needs approval, so a retry would not help.
    Permanent(LoadState),
    /// The load will be retried. It is `transient` if no operator action is needed.
    Failed { reason: String, transient: bool },
}

impl From<LoadState> for FetchError {
    fn from(verdict: LoadState) -> Self {
        Self::Permanent(verdict)
    }
}

impl From<LoadFailure> for FetchError {
    fn from(failure: LoadFailure) -> Self {
        match failure.persistence {
            Persistence::Permanent => refused(failure.text),
            persistence => Self::Failed {
                reason: failure.text,
                transient: persistence == Persistence::Temporary,
            },
        }
    }
}

fn refused(reason: impl std::fmt::Display) -> FetchError {
    FetchError::Permanent(LoadState::Refused(reason.to_string()))
}

impl RevisionLoader {
    /// Loads a revision, and notifies `compiling` once the module is fetched.
    pub(super) async fn load(
        &self,
        job: &Job,
        compiling: &mpsc::UnboundedSender<(String, u64)>,
    ) -> Result<Arc<LoadedPlugin>, FetchError> {
        let loaded = self.prepare(job, compiling).await?;
        tracing::info!(
            plugin = job.name,
            revision = job.number,
            version = loaded.manifest().version,
            digest = loaded.plugin.digest(),
            "revision ready"
        );
        Ok(Arc::new(loaded))
    }

    /// Whether these settings could run in place of `running`, at the latest after an outage. `local`
    /// leaves them to this node's configuration.
    pub(crate) async fn can_run(
        &self,
        running: &LoadedPlugin,
        record: &Record,
        local: bool,
    ) -> bool {
        let is_same = record.module.digest() == Some(running.plugin.digest());
        let job = Job {
            name: running.name().to_owned(),
            number: record.of.unwrap_or(0),
            record: record.clone(),
            local,
            run_limits: RunLimits::default(),
            compiled: is_same.then(|| running.plugin.clone()),
        };
        match self.prepare(&job, &mpsc::unbounded_channel().0).await {
            Ok(_) => true,
            Err(FetchError::Failed { transient, .. }) => transient,
            Err(FetchError::Permanent(_)) => false,
        }
    }

    async fn prepare(
        &self,
        job: &Job,
        compiling: &mpsc::UnboundedSender<(String, u64)>,
    ) -> Result<LoadedPlugin, FetchError> {
        let Job {
            name,
            number,
            record,
            ..
        } = job;
        let (settings, run_limits) = match self.builtins.get(name) {
            Some(builtin) if job.local => {
                let settings = PluginSettings {
                    enabled: record.enabled,
                    grants: record.grants.clone(),
                    ..builtin.settings.clone()
                };
                (settings, builtin.run_limits)
            }
            _ => (record.settings().map_err(refused)?, job.run_limits),
        };
        let (plugin, origin) = match (&record.module, &job.compiled) {
            (ModuleRef::Embedded, _) => {
                let plugin = self.embedded(job, compiling).await?;
                (plugin, format!("built-in, revision {number}"))
            }
            (ModuleRef::Stored(_), Some(plugin)) => {
                approve(&plugin.manifest().grants, record)?;
                (plugin.clone(), format!("revision {number}"))
            }
            (ModuleRef::Stored(stored), None) => {
                let bytes = self.fetch(stored).await?;
                let verdict = self
                    .trust
                    .check(&bytes, stored.signature.as_deref())
                    .map_err(|error| refused(chain(&error)))?;
                tracing::debug!(plugin = name, revision = number, signature = %verdict, "verified");
                let plugin = self.compile(job, bytes, compiling).await?;
                (plugin, format!("revision {number}"))
            }
        };
        let loaded = ready(plugin, settings, origin, Some(*number)).await;
        Ok(LoadedPlugin {
            name: name.clone(),
            run_limits,
            ..loaded?
        })
    }

    async fn embedded(
        &self,
        job: &Job,
        compiling: &mpsc::UnboundedSender<(String, u64)>,
    ) -> Result<Plugin, FetchError> {
        let Job { name, record, .. } = job;
        if let Some(builtin) = self.builtins.get(name) {
            if !job.local {
                approve(&builtin.manifest().grants, record)?;
            }
            builtin.plugin.prepare().await.map_err(LoadFailure::from)?;
            return Ok(builtin.plugin.clone());
        }
        match self.standby.iter().find(|builtin| builtin.name == *name) {
            None => Err(refused(
                "the revision uses a built-in module that this node's binary does not include; \
                 upgrade this node, or deploy a file",
            )),
            Some(_) if record.version.is_empty() => Err(refused(format!(
                "the built-in module is not enabled in this node's configuration; enable it \
                 there, or run `aedile plugin set {name} --plugin-config FILE`"
            ))),
            Some(builtin) => {
                self.compile(job, Bytes::copy_from_slice(&builtin.bytes), compiling)
                    .await
            }
        }
    }

    async fn fetch(&self, stored: &StoredModule) -> Result<Bytes, FetchError> {
        let digest: ModuleDigest = stored.digest.parse().map_err(refused)?;
        self.store
            .module(&digest, stored.size)
            .await
            .map_err(|error| match error {
                ModuleError::TooLarge { .. } | ModuleError::BadDigest { .. } => refused(error),
                // Keep retrying: a new upload fixes this without any change to the log.
                error => FetchError::Failed {
                    transient: error.transient(),
                    reason: chain(&error),
                },
            })
    }

    async fn compile(
        &self,
        job: &Job,
        bytes: Bytes,
        compiling: &mpsc::UnboundedSender<(String, u64)>,
    ) -> Result<Plugin, FetchError> {
        let inspection = self
            .engine
            .inspect(&bytes)
            .map_err(|error| refused(chain(&error)))?;
        check_deployable(&bytes).map_err(refused)?;
        if inspection.manifest.name != module_of(&job.name) {
            return Err(refused(format!(
                "its manifest names it `{}`; deploy it under that name",
                inspection.manifest.name
            )));
        }
        approve(&inspection.manifest.grants, &job.record)?;
        // The receiver is dropped when the node stops.
        let _ = compiling.send((job.name.clone(), job.number));
        let grants: Grants = inspection.manifest.grants.into_iter().collect();
        let bytes: Arc<[u8]> = bytes.as_ref().into();
        let compiled = self.engine.load(bytes, &grants).await;
        Ok(compiled.map_err(LoadFailure::from)?)
    }
}

/// Checks that `record` gives every grant that the module requests.
fn approve(wants: &[aedile_engine::Grant], record: &Record) -> Result<(), FetchError> {
    let missing = missing_grants(wants, record);
    match missing.is_empty() {
        true => Ok(()),
        false => Err(LoadState::NeedsApproval(missing).into()),
    }
}

impl RevisionLoader {
    pub(crate) fn new(
        engine: Arc<Engine>,
        store: Store,
        trust: Trust,
        builtins: &[Arc<LoadedPlugin>],
        standby: &[Builtin],
    ) -> Self {
        Self {
            engine,
            store,
            trust,
            standby: standby.to_vec(),
            builtins: builtins
                .iter()
                .map(|loaded| (loaded.name().to_owned(), loaded.clone()))
                .collect(),
        }
    }
}
