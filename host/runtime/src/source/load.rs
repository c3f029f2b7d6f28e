//! Compiles a module and validates its grants and settings.

use std::sync::Arc;
use std::time::Duration;

use aedile_clock::SharedClock;
use aedile_control::model::error::chain;
use aedile_control::model::schedule::Interval;
use aedile_control::model::timetable::{Cron, Timetable};
use aedile_control::revisions::settings::grant_argument;
use aedile_control::revisions::stand_in::Behaviour;
use aedile_control::{Builtin, JobSpec, Origin, Repetition, check_declared_lease, check_scope};
use aedile_engine::{Engine, Grant, Grants, Manifest, Plugin};
use futures_util::{StreamExt as _, stream};

use super::failure::{LoadFailure, LoadFault, Persistence, backoff};
use super::shared::SharedModule;

/// Keeps a plugin from ticking in a busy loop.
const MIN_INTERVAL: Duration = Duration::from_millis(100);

/// How often a starting node retries a built-in plugin, without which it does not start.
const BUILTIN_RETRIES: u32 = 3;

/// A plugin that is ready to run.
#[derive(Clone, Debug)]
pub struct LoadedJob {
    /// The name in the manifest, with a suffix for an instance.
    pub name: String,
    /// Its compiled module.
    pub plugin: Plugin,
    /// Keeps a stored module available to other revisions and instances.
    pub(crate) _shared: Option<Arc<SharedModule>>,
    pub(crate) settings: JobSpec,
    /// The configuration as JSON text.
    pub(crate) config: String,
    pub(crate) timetable: Timetable,
    /// Where the module came from.
    pub(crate) origin: Origin,
    /// Whether its module is part of this binary.
    pub is_builtin: bool,
    /// `None` for a plugin file or an unchanged built-in plugin.
    pub(crate) revision: Option<u64>,
    /// A newer revision that makes dry runs alongside this one.
    pub(crate) canary: Option<Arc<Canary>>,
    /// No live version exists: this entry only carries the canary and never ticks.
    pub(crate) canary_only: bool,
}

/// A revision that makes dry runs before it is promoted.
#[derive(Clone, Debug)]
pub(crate) struct Canary {
    pub(crate) revision: u64,
    /// Runs required for promotion.
    pub(crate) runs: u32,
    pub(crate) loaded: Arc<LoadedJob>,
}

impl LoadedJob {
    /// Whether its module can list PicoMQ's destroyed queue or act on it.
    pub(crate) fn handles_marks(&self) -> bool {
        const FUNCTIONS: [&str; 3] = [
            "state.destroyed",
            "storage.delete",
            "commands.clean-destroyed",
        ];
        let mut imported = self.plugin.inspection().functions.iter();
        imported.any(|function| FUNCTIONS.contains(&function.as_str()))
    }

    /// Its module's manifest.
    pub fn manifest(&self) -> &Manifest {
        self.plugin.manifest()
    }

    /// The job's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Whether `settings` would disable the plugin or remove one of its grants or prefixes.
    pub(crate) fn exceeds(&self, settings: &JobSpec) -> bool {
        let has = &self.settings;
        let may = settings;
        let beyond = |has: &[String], may: &[String]| has.iter().any(|text| !may.contains(text));
        !may.enabled
            || beyond(&has.grants, &may.grants)
            || beyond(&has.kv_prefixes, &may.kv_prefixes)
    }

    pub(super) fn behaviour(&self) -> Behaviour<'_> {
        // A built-in plugin's settings do not list its grants.
        Behaviour::of(&self.settings).with_grants(&self.manifest().grants)
    }

    /// Whether it can delete or send.
    pub(crate) fn has_effects(&self) -> bool {
        self.behaviour().has_effects()
    }

    /// Whether its work may be done again unasked. That holds for any plugin without effects.
    pub(crate) fn is_idempotent(&self) -> bool {
        let repetition = Repetition {
            has_effects: self.has_effects(),
            is_declared: self.manifest().idempotent,
            is_set: self.settings.run_limits.idempotent,
        };
        repetition.is_harmless()
    }

    /// Whether it can write to a database.
    pub(crate) fn can_commit(&self) -> bool {
        self.manifest().grants.contains(&Grant::SQL_EXECUTE)
    }

    /// A disabled copy.
    pub(crate) fn disabled(&self) -> Self {
        let mut loaded = self.clone();
        loaded.settings.enabled = false;
        loaded
    }

    /// Whether the holder of `lease` (`None` for the shared lease) should run the plugin.
    pub(crate) fn is_led_by(&self, lease: Option<&str>) -> bool {
        self.settings.enabled && self.settings.lease.as_deref() == lease
    }
}

/// Where a plugin's grants come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GrantSource {
    /// A built-in plugin receives the grants that its manifest requests.
    Builtin,
    /// The operator's settings.
    Settings,
}

/// Loads built-in plugins, with results in input order. No more load at a time than the engine
/// compiles, because waiting counts towards its timeout.
pub(super) async fn load_builtins(
    engine: &Engine,
    clock: &SharedClock,
    builtins: &[Builtin],
) -> Vec<Result<Arc<LoadedJob>, LoadFailure>> {
    let loads = stream::iter(builtins.to_vec()).map(|builtin: Builtin| async move {
        for before in 0..BUILTIN_RETRIES {
            match load_builtin(engine, builtin.clone()).await {
                Err(failure) if failure.persistence == Persistence::Temporary => {
                    let (plugin, reason) = (&builtin.name, failure.text);
                    tracing::warn!(plugin, %reason, "job is not available yet");
                    clock.sleep(backoff(before)).await;
                }
                outcome => return outcome,
            }
        }
        load_builtin(engine, builtin).await
    });
    loads
        .buffered(engine.options().compilations)
        .collect()
        .await
}

async fn load_builtin(engine: &Engine, builtin: Builtin) -> Result<Arc<LoadedJob>, LoadFailure> {
    let Builtin {
        bytes, settings, ..
    } = builtin;
    // It needs no approval, and `load` does not validate a module that is in use again.
    let _in_use = if settings.enabled {
        Some(engine.load(bytes.clone(), &Grants::all()).await?)
    } else {
        None
    };
    let origin = Origin::Builtin(None);
    let mut loaded = load(engine, bytes, settings, GrantSource::Builtin, origin).await?;
    Arc::make_mut(&mut loaded).is_builtin = true;
    Ok(loaded)
}

/// Checks the grants, compiles the module and validates the configuration.
pub async fn load(
    engine: &Engine,
    bytes: Arc<[u8]>,
    mut settings: JobSpec,
    grant_source: GrantSource,
    origin: Origin,
) -> Result<Arc<LoadedJob>, LoadFailure> {
    if grant_source == GrantSource::Builtin && !settings.enabled {
        // Most are never enabled, and compiling them would dominate startup.
        let plugin = engine.load_deferred(bytes)?;
        return ready(plugin, settings, origin, None).await.map(Arc::new);
    }
    let manifest = engine.inspect(&bytes)?.manifest;
    let named = |failure: LoadFailure| failure.of_job(&manifest.name);
    let failure = |text: String| named(LoadFailure::refusal(text));
    let granted = match grant_source {
        GrantSource::Builtin => {
            for grant in manifest.grants.iter().filter(|grant| grant.needs_scope()) {
                if settings.scopes_of(*grant).next().is_none() {
                    settings.grants.push(format!("{grant}:/"));
                }
            }
            manifest.grants.clone()
        }
        // A disabled plugin never ticks, so it needs no approval.
        GrantSource::Settings if !settings.enabled => manifest.grants.clone(),
        GrantSource::Settings => {
            let granted = parse(&settings.grants).map_err(&failure)?;
            for text in settings
                .grants
                .iter()
                .filter(|text| manifest.requests(text))
            {
                check_scope(text).map_err(|reason| failure(format!("`grants`: {reason}")))?;
            }
            let lacking: Vec<&Grant> = manifest
                .grants
                .iter()
                .filter(|grant| !granted.contains(grant))
                .collect();
            if !lacking.is_empty() {
                return Err(failure(missing_grants_error(
                    &manifest.grants,
                    &granted,
                    &lacking,
                )));
            }
            granted
        }
    };
    let grants: Grants = granted.into_iter().collect();
    let plugin = engine
        .load(bytes, &grants)
        .await
        .map_err(|error| named(error.into()))?;
    ready(plugin, settings, origin, None)
        .await
        .map(Arc::new)
        .map_err(named)
}

/// Parses the schedule and has the plugin validate its configuration. For a disabled plugin
/// without a revision, validation waits until it is enabled.
pub(crate) async fn ready(
    plugin: Plugin,
    settings: JobSpec,
    origin: Origin,
    revision: Option<u64>,
) -> Result<LoadedJob, LoadFailure> {
    if settings.lease.is_some() {
        check_declared_lease(plugin.manifest()).map_err(LoadFailure::refusal)?;
    }
    let timetable = timetable(&plugin, &settings).map_err(LoadFailure::refusal)?;
    let config = settings.config_value().to_string();
    if settings.enabled || revision.is_some() {
        let answer = plugin
            .validate_config(&config, &settings.limits.applied())
            .await;
        if let Err(text) = answer.map_err(|end| LoadFailure::from(LoadFault::Validation(&end)))? {
            let text = format!("the plugin rejected its configuration: {text}");
            return Err(LoadFailure::refusal(text));
        }
    }
    Ok(LoadedJob {
        name: plugin.manifest().name.clone(),
        plugin,
        _shared: None,
        settings,
        config,
        timetable,
        origin,
        is_builtin: false,
        revision,
        canary: None,
        canary_only: false,
    })
}

pub(super) fn timetable(plugin: &Plugin, settings: &JobSpec) -> Result<Timetable, String> {
    let wanted = plugin.manifest().schedule;
    let schedule = &settings.schedule;
    if schedule.on_demand {
        return Ok(Timetable::OnDemand);
    }
    if let Some(text) = &schedule.cron {
        return Cron::parse(text)
            .map(Timetable::Cron)
            .map_err(|error| format!("`schedule.cron`: {error}"));
    }
    Ok(Timetable::Every(Interval {
        interval: schedule
            .interval()
            .unwrap_or(wanted.interval)
            .max(MIN_INTERVAL),
        jitter: schedule.jitter().unwrap_or(wanted.jitter),
    }))
}

fn parse(texts: &[String]) -> Result<Vec<Grant>, String> {
    texts
        .iter()
        .map(|text| {
            text.parse::<Grant>()
                .map_err(|error| format!("`grants`: {}", chain(&error)))
        })
        .collect()
}

/// The error for missing grants, including a settings line to copy.
fn missing_grants_error(wanted: &[Grant], granted: &[Grant], lacking: &[&Grant]) -> String {
    let mut all: Vec<&Grant> = granted.iter().collect();
    all.extend(wanted.iter().filter(|grant| !granted.contains(grant)));
    let destructive = if lacking.iter().any(|grant| grant.destructive()) {
        ", including a destructive grant that can change or remove live data"
    } else {
        ""
    };
    format!(
        "the job is missing grants ({}){destructive}; to grant them, put this in its \
         settings file: grants = [{}]",
        quoted(lacking),
        quoted(&all),
    )
}

fn quoted(grants: &[&Grant]) -> String {
    let quoted = grants
        .iter()
        .map(|grant| format!("\"{}\"", grant_argument(grant)));
    Vec::from_iter(quoted).join(", ")
}
