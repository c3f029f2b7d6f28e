//! The preflight check of a module before it is deployed.

use std::sync::Arc;

use aedile_clock::SharedClock;
use aedile_control::{JobSpec, Origin, ProposedConfigs, RuntimeError, RuntimeOptions};
use aedile_engine::Engine;
use aedile_log::{Reader, View};
use aedile_outbound::services::Assumptions;
use aedile_outbound::{HttpAccess, Services};
use aedile_storage::Store;
use futures_util::future::BoxFuture;

use super::run::DryRun;
use super::{NotExercised, Plan, TickReport};
use crate::scheduler::{JobPass, Ticker as _};
use crate::source::{GrantSource, load};

/// A module and the settings to deploy it with.
#[derive(Clone, Debug)]
pub struct Candidate {
    /// The module's bytes.
    pub bytes: Arc<[u8]>,
    /// The settings. `grants` only limits appends to its name prefixes, if it has any:
    /// a dry run changes nothing, so the module receives
    /// the grants that its manifest requests.
    pub settings: JobSpec,
}

/// Why a candidate failed its preflight check.
#[derive(Debug, thiserror::Error)]
pub enum PreflightError {
    /// The module does not load, or rejects its configuration.
    #[error("{0}")]
    Refused(String),
    /// The first tick failed.
    #[error("the job's first tick failed in a dry run on the current state: {0}")]
    Tick(String),
    /// The check could not be run.
    #[error(transparent)]
    Runtime(#[from] RuntimeError),
}

/// The result of a preflight check that has passed.
#[derive(Debug)]
pub struct Preflight {
    /// What the tick would do.
    pub plan: Plan,
    /// What it could not exercise.
    pub not_exercised: Vec<NotExercised>,
    /// What else the operator should know, such as the statements that were not checked.
    pub remarks: Vec<String>,
    /// What the plugin says.
    pub report: TickReport,
    /// What it has put into its key `held`, if a live run would be held for approval.
    pub held: Option<Vec<u8>>,
}

/// What a preflight is for.
#[derive(Clone, Debug)]
pub enum PreflightCause {
    /// A change to one plugin. The nodes may list a database or an origin that the services do not,
    /// so its answers are invented.
    Command,
    /// An entry of a jobs file, with what its other jobs will have. Using something unlisted is a mistake,
    /// if the services list another for the job. Its warnings are in the report, and are not logged.
    JobsFile(Arc<ProposedConfigs>),
}

/// [`PlanParts`](super::PlanParts) for a caller that has read the log, and may have further preflights.
#[derive(Debug)]
pub struct PreflightParts {
    clock: SharedClock,
    engine: Arc<Engine>,
    reader: Arc<Reader>,
    view: View,
    store: Store,
}

impl PreflightParts {
    /// The tick runs on `view`, and `reader` is left open.
    pub fn new(
        clock: SharedClock,
        engine: Arc<Engine>,
        reader: Arc<Reader>,
        view: View,
        store: Store,
    ) -> Self {
        Self {
            clock,
            engine,
            reader,
            view,
            store,
        }
    }
}

/// Loads a module as a node would, validates its configuration, and makes a dry run of one tick
/// on the current state, with real reads from `services`. `name` is that of an instance.
///
/// # Errors
/// The module is refused, its tick fails, or the database or the store cannot be read.
// Boxed, so that a calling crate does not compile the plugin host again.
#[inline(never)]
pub fn preflight_with<'a>(
    candidate: Candidate,
    name: Option<&'a str>,
    options: &'a RuntimeOptions,
    parts: PreflightParts,
    services: Services,
    cause: PreflightCause,
) -> BoxFuture<'a, Result<Preflight, PreflightError>> {
    Box::pin(load_and_tick(
        candidate, name, options, parts, services, cause,
    ))
}

async fn load_and_tick(
    candidate: Candidate,
    name: Option<&str>,
    options: &RuntimeOptions,
    parts: PreflightParts,
    mut services: Services,
    cause: PreflightCause,
) -> Result<Preflight, PreflightError> {
    let PreflightParts {
        clock,
        engine,
        reader,
        view,
        store,
    } = parts;
    options.validate()?;
    let settings = JobSpec {
        enabled: true,
        ..candidate.settings
    };
    let origin = Origin::Other("preflight".to_owned());
    let is_builtin = services.is_standby(&candidate.bytes);
    let mut loaded = load(
        &engine,
        candidate.bytes,
        settings,
        GrantSource::Builtin,
        origin,
    )
    .await
    .map_err(|failure| PreflightError::Refused(failure.text))?;
    Arc::make_mut(&mut loaded).is_builtin = is_builtin;
    if let Some(name) = name {
        name.clone_into(&mut Arc::make_mut(&mut loaded).name);
    }
    let mut assumptions = Assumptions::of_missing_settings();
    if let PreflightCause::JobsFile(proposed) = cause {
        let job = loaded.name();
        assumptions.has_databases = services.databases.names_for(job).is_empty();
        assumptions.has_secrets = services.secrets.listed_for(job).is_empty();
        assumptions.shows_warnings = true;
        assumptions.proposed_configs = proposed;
        if !services
            .http
            .plugins()
            .iter()
            .any(|pattern| pattern.matches(job))
        {
            services.http = HttpAccess::default();
        }
    }
    let mut run =
        DryRun::begin(view, options, &services, assumptions, clock, &reader, store).await?;
    let ticked = run.tick(&loaded).await;
    let report = run.report_of(&loaded, &ticked);
    let remarks = run.take_remarks(loaded.name());
    let held = run.announced_hold(loaded.name());
    let result = JobPass {
        loaded,
        ticks: 1,
        activity: Default::default(),
        failure: ticked.end.failure.map(|_| ticked.end.text),
    };
    let (plan, not_exercised) = run.end(&[result]).await;
    match plan.plugins.iter().find_map(|ticks| ticks.failure.clone()) {
        Some(failure) => Err(PreflightError::Tick(failure)),
        None => Ok(Preflight {
            plan,
            not_exercised,
            remarks,
            report,
            held,
        }),
    }
}
