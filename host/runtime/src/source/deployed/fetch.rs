//! Loads a revision: obtains its module, and checks its name, grants and settings.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aedile_control::{
    Builtin, JobSpec, ModuleRef, Origin, Record, is_standalone_default, missing_grants, module_of,
};
use aedile_engine::{Engine, Manifest, Plugin};
use aedile_storage::Store;
use aedile_supply::Trust;
use tokio::sync::mpsc;

use super::select::LoadState;
use crate::source::failure::{LoadFailure, Persistence};
use crate::source::load::{LoadedJob, ready};
use crate::source::shared::{Claim, SharedModules};

/// Loads revisions.
#[derive(Debug)]
pub(crate) struct RevisionLoader {
    pub(crate) engine: Arc<Engine>,
    pub(crate) store: Store,
    /// The signing keys that this node trusts.
    pub(crate) trust: Trust,
    /// The built-in plugins with this node's local settings.
    pub(crate) builtins: BTreeMap<String, Arc<LoadedJob>>,
    /// Built-in modules that only a revision can start.
    standby: Vec<Builtin>,
    pub(super) modules: SharedModules,
}

/// A revision to load.
#[derive(Clone, Debug)]
pub(super) struct Job {
    pub(super) name: String,
    pub(super) number: u64,
    pub(super) record: Record,
    /// Whether the revision leaves the settings to this node's configuration.
    pub(super) local: bool,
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

/// Whether a revision could run on this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Viability {
    /// With the interval that its settings or its module give it, if any.
    Runs {
        interval: Option<Duration>,
    },
    Unknown,
    Fails,
}

fn refused(reason: impl std::fmt::Display) -> FetchError {
    FetchError::Permanent(LoadState::Refused(reason.to_string()))
}

impl RevisionLoader {
    /// Loads a revision, and notifies `compiling` once the module is fetched. A built-in module has
    /// no `claim`.
    pub(super) async fn load(
        &self,
        job: &Job,
        claim: Option<Claim>,
        compiling: &mpsc::UnboundedSender<(String, u64)>,
    ) -> Result<Arc<LoadedJob>, FetchError> {
        let loaded = self.prepare(job, claim, compiling).await?;
        if !is_standalone_default(job.number, &job.record) {
            tracing::info!(
                plugin = job.name,
                revision = job.number,
                version = loaded.manifest().version,
                digest = loaded.plugin.digest(),
                "revision ready"
            );
        }
        Ok(Arc::new(loaded))
    }

    /// Whether these settings could run in place of `running`, at the latest after an outage. `local`
    /// leaves them to this node's configuration.
    pub(crate) async fn try_load(
        &self,
        running: &LoadedJob,
        record: &Record,
        local: bool,
    ) -> Viability {
        let claim = self.modules.claim(&record.module);
        let job = Job {
            name: running.name().to_owned(),
            number: record.of.unwrap_or(0),
            record: record.clone(),
            local,
        };
        match self
            .prepare(&job, claim, &mpsc::unbounded_channel().0)
            .await
        {
            Ok(loaded) => Viability::Runs {
                interval: loaded.timetable.interval(),
            },
            Err(FetchError::Failed {
                transient: true, ..
            }) => Viability::Unknown,
            Err(FetchError::Failed { .. } | FetchError::Permanent(_)) => Viability::Fails,
        }
    }

    async fn prepare(
        &self,
        job: &Job,
        claim: Option<Claim>,
        compiling: &mpsc::UnboundedSender<(String, u64)>,
    ) -> Result<LoadedJob, FetchError> {
        let Job {
            name,
            number,
            record,
            ..
        } = job;
        let settings = match self.builtins.get(name) {
            Some(builtin) if job.local => JobSpec {
                enabled: record.spec.enabled,
                grants: record.spec.grants.clone(),
                ..builtin.settings.clone()
            },
            _ => record.checked_spec().map_err(refused)?,
        };
        let origin = match record.module {
            ModuleRef::Embedded => Origin::Builtin(Some(*number)),
            ModuleRef::Stored(_) => Origin::Revision(*number),
        };
        let (plugin, shared) = match (claim, self.builtins.get(name)) {
            (None, Some(builtin)) => (preloaded(builtin, job).await?, None),
            (claim, _) => {
                let claim = claim.map_or_else(|| self.claim_standby(job), Ok)?;
                let manifest = claim.verify(&self.store, &self.trust, &self.engine).await?;
                admit(job, manifest, compiling)?;
                let (plugin, module) = claim.compile(&self.store, &self.engine).await?;
                (plugin, Some(module))
            }
        };
        let validation = ready(plugin, settings, origin, Some(*number));
        let loaded = match &shared {
            Some(module) => module.in_turn(validation).await?,
            None => validation.await?,
        };
        Ok(LoadedJob {
            name: name.clone(),
            is_builtin: record.module == ModuleRef::Embedded,
            _shared: shared,
            ..loaded
        })
    }

    fn claim_standby(&self, Job { name, record, .. }: &Job) -> Result<Claim, FetchError> {
        let module = module_of(name);
        match self.standby.iter().find(|builtin| builtin.name == module) {
            None => Err(refused(
                "the revision uses a built-in module that this node's binary does not include; \
                 upgrade this node, or deploy a file",
            )),
            Some(_) if record.version.is_empty() => Err(refused(format!(
                "the built-in module is not enabled in this node's configuration; enable it \
                 there, or run `aedile plugin set {name} --plugin-config FILE`"
            ))),
            Some(builtin) => Ok(self.modules.claim_standby(builtin)),
        }
    }
}

/// The module of a built-in plugin that the node's configuration has loaded.
async fn preloaded(builtin: &LoadedJob, job: &Job) -> Result<Plugin, FetchError> {
    if !job.local {
        approve(&builtin.manifest().grants, &job.record)?;
    }
    builtin.plugin.prepare().await.map_err(LoadFailure::from)?;
    Ok(builtin.plugin.clone())
}

/// Checks that the revision may use a module with this manifest, and notifies `compiling`.
fn admit(
    job: &Job,
    manifest: &Manifest,
    compiling: &mpsc::UnboundedSender<(String, u64)>,
) -> Result<(), FetchError> {
    if manifest.name != module_of(&job.name) {
        return Err(refused(format!(
            "its manifest names it `{}`; deploy it under that name",
            manifest.name
        )));
    }
    approve(&manifest.grants, &job.record)?;
    // The receiver is dropped when the node stops.
    let _ = compiling.send((job.name.clone(), job.number));
    Ok(())
}

/// Checks that `record` gives every grant that the module requests.
fn approve(wants: &[aedile_engine::Grant], record: &Record) -> Result<(), FetchError> {
    let missing = missing_grants(wants, record);
    if missing.is_empty() {
        Ok(())
    } else {
        Err(LoadState::NeedsApproval(missing).into())
    }
}

impl RevisionLoader {
    pub(crate) fn new(
        engine: Arc<Engine>,
        store: Store,
        trust: Trust,
        builtins: &[Arc<LoadedJob>],
        standby: &[Builtin],
    ) -> Self {
        Self {
            engine,
            store,
            trust,
            standby: standby.to_vec(),
            modules: SharedModules::default(),
            builtins: builtins
                .iter()
                .map(|loaded| (loaded.name().to_owned(), loaded.clone()))
                .collect(),
        }
    }
}
