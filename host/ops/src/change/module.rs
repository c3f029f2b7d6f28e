//! A module that is to be deployed, and the built-in jobs.

use std::sync::{Arc, OnceLock};

use aedile_clock::Workers;
use aedile_control::{ModuleRef, Record, RunLimits, StoredModule, instance_of, module_of};
use aedile_engine::{Engine, Inspection, LoadError, Plugin, check_deployable};
use aedile_supply::{Trust, Verdict};

use crate::change::validate::validate;
use crate::{Deploy, Error};

/// A scheduled run of a built-in job is not retried for ever, because it deletes or sends.
const JOB_ATTEMPTS: u32 = 3;
/// These must outlast their receiver's outage, and with `attempts` each idle tick would append to the log.
const JOBS_WITHOUT_ATTEMPTS: [&str; 2] = ["notify", "pagerduty"];

/// Where the nodes find a module.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Location {
    #[default]
    Store,
    /// It is built in, so it needs no upload and no signature.
    Binary,
}

/// A module whose interface and signature have been checked.
pub(crate) struct Module {
    pub(crate) bytes: Arc<[u8]>,
    pub(crate) location: Location,
    pub(crate) inspection: Inspection,
    pub(crate) verdict: Verdict,
    pub(crate) engine: Arc<Engine>,
    /// Set once the store is known to be the right one, so that many instances cost one check.
    pub(crate) upload_checked: OnceLock<()>,
    /// Set by the first validation, so that many instances cost one load.
    loaded: OnceLock<Plugin>,
    source: String,
    signature: Option<String>,
}

impl Module {
    /// Takes the module out of a request, and checks it.
    pub(crate) fn take(
        engine: Arc<Engine>,
        trust: &Trust,
        request: &mut Deploy,
    ) -> Result<Self, Error> {
        let bytes: Arc<[u8]> = std::mem::take(&mut request.module).into();
        let origin = origin(&request.source);
        let trust = match request.location {
            Location::Store => trust,
            Location::Binary => &Trust::default(),
        };
        let verdict = trust.check(&bytes, request.signature.as_deref());
        let verdict = verdict.map_err(Error::refused(origin))?;
        let inspection = engine.inspect(&bytes).map_err(Error::refused(origin))?;
        check_deployable(&bytes).map_err(Error::refused(origin))?;
        Ok(Self {
            bytes,
            location: request.location,
            inspection,
            verdict,
            engine,
            upload_checked: OnceLock::new(),
            loaded: OnceLock::new(),
            source: request.source.clone(),
            signature: request.signature.clone(),
        })
    }

    /// Checks a plugin's settings against the manifest, and has the module validate them.
    pub(crate) async fn validate(
        &self,
        plugin: &str,
        record: &Record,
        workers: Workers,
    ) -> Result<(), Error> {
        validate(plugin, &self.inspection, record, workers, self.load()).await
    }

    async fn load(&self) -> Result<Plugin, LoadError> {
        if let Some(loaded) = self.loaded.get() {
            return Ok(loaded.clone());
        }
        let grants = self.inspection.manifest.grants.iter().copied().collect();
        let loaded = self.engine.load(self.bytes.clone(), &grants).await?;
        Ok(self.loaded.get_or_init(|| loaded).clone())
    }

    pub(crate) fn name(&self) -> &str {
        &self.inspection.manifest.name
    }

    /// As [`ModuleRef::digest`].
    pub(crate) fn digest(&self) -> Option<&str> {
        match self.location {
            Location::Store => Some(&self.inspection.digest),
            Location::Binary => None,
        }
    }

    /// How a revision names it.
    pub(crate) fn reference(&self) -> ModuleRef {
        match self.location {
            Location::Binary => ModuleRef::Embedded,
            Location::Store => ModuleRef::Stored(StoredModule {
                digest: self.inspection.digest.clone(),
                size: self.bytes.len() as u64,
                signature: self.signature.clone(),
                source: Some(self.source.clone()),
            }),
        }
    }
}

impl Location {
    /// The run limits of a module's first revision, and of a file that sets none.
    pub(crate) fn default_run_limits(self, plugin: &str) -> RunLimits {
        let mut limits = RunLimits::default();
        if self == Self::Binary && !JOBS_WITHOUT_ATTEMPTS.contains(&module_of(plugin)) {
            limits.attempts = Some(JOB_ATTEMPTS);
        }
        limits
    }
}

/// The run limits that a deploy's settings file starts from.
pub fn default_run_limits(request: &Deploy) -> RunLimits {
    let mut jobs = aedile_builtins::jobs().iter();
    let job = jobs.find(|job| job.bytes == request.module);
    job.map(|job| request.location.default_run_limits(job.name))
        .unwrap_or_default()
}

/// A request to deploy the built-in job with this name. It still needs an instance.
pub fn builtin_job(module: &str) -> Option<Deploy> {
    let job = aedile_builtins::find_job(module)?;
    Some(Deploy {
        location: Location::Binary,
        ..Deploy::new(job.bytes, format!("the built-in `{module}`"))
    })
}

/// The module of the built-in job that `plugin` could be an instance of.
pub(crate) fn job_module(plugin: &str) -> Option<&'static [u8]> {
    instance_of(plugin)?;
    aedile_builtins::find_job(module_of(plugin)).map(|job| job.bytes)
}

/// How an error message names a source.
pub(crate) fn origin(source: &str) -> &str {
    match source {
        "stdin" | "" => "the input",
        _ => source.strip_prefix("file:").unwrap_or(source),
    }
}
