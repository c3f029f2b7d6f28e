//! Validates and stores a new module. An import is a deploy whose settings come from a bundle.

use std::path::Path;
use std::sync::Arc;

use aedile_clock::Workers;
use aedile_engine::internal::check_deployable;
use aedile_engine::{Engine, EngineOptions, Grant, Inspection, Plugin, TickEnd};
use aedile_runtime::control::{self, Action, ModuleRef, Record, StoredModule};
use aedile_runtime::internal::{
    Lineage, ListedService, REHEARSAL, check_declared_lease, instance_name, instance_of,
    preflight_with, state_version, waiting_runs,
};
use aedile_runtime::plan::NotExercised;
use aedile_runtime::{
    Candidate, Plan, PlanParts, PluginSettings, PreflightError, RunLimits, RuntimeOptions,
    Services, cron_warning,
};
use aedile_storage::Store;
use aedile_supply::{Bundle, SupplyError, Trust, Verdict, check_signature_text, sha256_hex};

use crate::file_settings::{self, FileSettings};
use crate::module_use::await_deletions;
use crate::report::{VersionRole, added_destructive};
use crate::version_settings::VersionSettings;
use crate::{
    Cluster, Deploy, Editor, Error, Import, Outcome, Report, format, local, rollout, schema,
};

/// The field of an exported record that has an instance's suffix.
pub(crate) const EXPORTED_INSTANCE: &str = "instance";
/// The field of an exported record that has its run limits. Releases up to 0.1.3 ignore it.
pub(crate) const EXPORTED_RUN_LIMITS: &str = "run_limits";

/// A module whose interface and signature have been checked.
pub(crate) struct Upload {
    name: String,
    request: Deploy,
    imported: Option<Record>,
    /// `None` unless a bundle has them.
    imported_run_limits: Option<RunLimits>,
    inspection: Inspection,
    verdict: Verdict,
    engine: Arc<Engine>,
    store: Store,
}

impl Upload {
    pub(crate) fn deploy(cluster: &Cluster, request: Deploy) -> Result<Self, Error> {
        if let Some(signature) = &request.signature {
            check_signature_text(signature, "the signature")?;
        }
        Self::new(cluster, request, None)
    }

    pub(crate) fn import(cluster: &Cluster, request: Import) -> Result<Self, Error> {
        let path = Path::new(origin(&request.source));
        let limit = EngineOptions::default().module_bytes as u64;
        let bundle = Bundle::read_from(&request.bundle[..], path, limit)?;
        let bad = |reason| SupplyError::BadBundle {
            path: path.to_owned(),
            reason,
        };
        let exported = bundle.record[EXPORTED_INSTANCE].as_str().map(str::to_owned);
        let run_limits: Option<RunLimits> =
            serde_json::from_value(bundle.record[EXPORTED_RUN_LIMITS].clone())
                .map_err(|error| bad(format!("record.json has invalid run limits: {error}")))?;
        let record: Record = serde_json::from_value(bundle.record)
            .map_err(|error| bad(format!("record.json is not a plugin revision: {error}")))?;
        run_limits
            .unwrap_or_default()
            .check(&record.schedule.settings())
            .map_err(|error| bad(format!("record.json: {error}")))?;
        let digest = sha256_hex(&bundle.module);
        let named = record.module.digest().unwrap_or("a built-in module");
        if named != digest {
            let reason = format!("record.json refers to {named}, but the module is {digest}");
            return Err(bad(reason).into());
        }
        let mut deploy = Deploy::new(bundle.module, request.source);
        deploy.signature = bundle.signature;
        deploy.grants = request.grants;
        deploy.instance = request.instance.or(exported);
        deploy.force = request.force;
        Ok(Self {
            imported_run_limits: run_limits,
            ..Self::new(cluster, deploy, Some(record))?
        })
    }

    fn new(cluster: &Cluster, request: Deploy, imported: Option<Record>) -> Result<Self, Error> {
        let module = &request.module;
        let origin = origin(&request.source);
        let engine = Arc::new(cluster.engine()?);
        let verdict = cluster.trust.check(module, request.signature.as_deref());
        let verdict = verdict.map_err(Error::refused(origin))?;
        let inspection = engine.inspect(module).map_err(Error::refused(origin))?;
        check_deployable(module).map_err(Error::refused(origin))?;
        let name = &inspection.manifest.name;
        Ok(Self {
            name: match &request.instance {
                Some(instance) => {
                    instance_name(name, instance).map_err(Error::setting("instance"))?
                }
                None => name.clone(),
            },
            verdict,
            inspection,
            store: cluster.store()?,
            engine,
            request,
            imported,
            imported_run_limits: None,
        })
    }

    /// A module that an earlier revision ran.
    pub(crate) async fn restore(
        cluster: &Cluster,
        name: &str,
        module: &ModuleRef,
    ) -> Result<Self, Error> {
        let mut cluster = cluster.clone();
        let mut request = Deploy::new([], format!("`{name}`"));
        request.instance = instance_of(name).map(str::to_owned);
        match module {
            ModuleRef::Stored(stored) => {
                request.module = cluster.fetch(stored).await?;
                request.signature.clone_from(&stored.signature);
            }
            ModuleRef::Embedded => {
                let unknown = || Error::Invalid(format!("`{name}` is not built into this binary"));
                request.module = cluster.builtin_module(name).ok_or_else(unknown)?.to_vec();
                // A built-in module needs no signature.
                cluster.trust = Trust::default();
            }
        }
        Self::new(&cluster, request, None)
    }

    /// The grants that the manifest requests.
    pub(crate) fn requested(&self) -> &[Grant] {
        &self.inspection.manifest.grants
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Drafts the revision and runs every check that is possible without writing.
    pub(crate) async fn draft(
        &self,
        cluster: &Cluster,
        editor: &Editor<'_>,
    ) -> Result<Report, Error> {
        let name = self.name();
        let requested = &self.inspection.manifest.grants;
        rollout::check_name_is_free(cluster, name).await?;
        let current = editor.current()?;
        let role = self
            .request
            .canary
            .map_or(VersionRole::Live, |_| VersionRole::Candidate);
        let base = editor.base(Some(&self.inspection.digest), role);
        let latest = current
            .record
            .map(|record| editor.settings(current.previous, record));
        let base = base.or_else(|| latest.clone());
        let before = base.as_ref().map(|base| &base.record);
        let file = self.request.settings_file.as_ref();
        let file = file.filter(|file| file.applies(editor, before));
        let next = self.settings(editor, base.as_ref(), file)?;
        let previous = latest.filter(|_| current.previous > 0);
        let mut report = Report::draft(name, current.previous, previous, next);
        let cron = match &self.imported {
            Some(imported) => &imported.schedule.cron,
            None => &self.request.settings.cron,
        };
        report.notes.extend(cron.as_deref().and_then(cron_warning));
        let missing = control::missing_grants(requested, &report.record);
        report.needs_approval = Some(missing.iter().map(ToString::to_string).collect());
        report.settings_file = file.map(|file| file.path.display().to_string());
        if self.request.force {
            Box::pin(revalidate(
                cluster,
                self.request.module.clone(),
                &report.record,
            ))
            .await?;
            report
                .notes
                .push("--force has skipped the dry run of the first tick".to_owned());
        } else {
            let preflight = self.first_tick(cluster, &report.record).await?;
            report.set_first_tick(preflight);
        }
        for service in ListedService::needed_by(requested) {
            // Changes need no privilege on the heartbeats.
            let nodes = local::live_nodes(editor.log).await.unwrap_or_default();
            report.notes.extend(service.warning(name, &nodes));
        }
        report.waiting_runs = Some(waiting_runs(&editor.log.view().state, name) as u64);
        report.requested.clone_from(requested);
        report.destructive = added_destructive(before, &report.record);
        report.destructive.retain(|grant| requested.contains(grant));
        let stored = state_version(&editor.log.view().state, name);
        let version = self.engine.state_version(&self.request.module)?;
        if version < stored {
            report.notes.push(format!(
                "the stored state has version {stored}, but the module knows only {version}, so its \
                 ticks fail until you convert the state and run `aedile plugin keys set-version`"
            ));
        }
        if version > stored && before.is_some() {
            report.notes.push(format!(
                "its first live tick raises the state version from {stored} to {version}; after \
                 that, no rollback starts an older module until you convert the state"
            ));
        }
        if let Some(imported) = &self.imported {
            report.notes.push(format!("signature {}", self.verdict));
            let mut withheld = imported.grants.clone();
            withheld.retain(|grant| !report.record.grants.contains(grant));
            if !withheld.is_empty() {
                let note = format!("destructive grants not imported: {}", withheld.join(", "));
                report.notes.push(note);
            }
        }
        Ok(report)
    }

    fn settings(
        &self,
        editor: &Editor<'_>,
        base: Option<&VersionSettings>,
        file: Option<&FileSettings>,
    ) -> Result<VersionSettings, Error> {
        let before = base.map(|base| &base.record);
        let request = &self.request;
        let digest = &self.inspection.digest;
        let fresh = || Record::new(Action::Deploy, ModuleRef::Embedded, String::new());
        let mut record = match self.imported.clone() {
            Some(imported) => editor.attribute(adopt(imported, before), Action::Import),
            None => editor.attribute(before.cloned().unwrap_or_else(fresh), Action::Deploy),
        };
        record.of = None;
        // Redeploying the same module unsigned keeps its known signature and source.
        let same = record.module.digest() == Some(digest) && request.signature.is_none();
        if !same || self.imported.is_some() {
            record.module = ModuleRef::Stored(StoredModule {
                digest: digest.clone(),
                size: request.module.len() as u64,
                signature: request.signature.clone(),
                source: Some(request.source.clone()),
            });
            record.version.clone_from(&self.inspection.manifest.version);
        }
        request.grants.add_to(&mut record)?;
        let inherited = base.map(|base| base.run_limits);
        let run_limits = self.imported_run_limits.or(inherited).unwrap_or_default();
        let mut next = VersionSettings { record, run_limits };
        if let Some(file) = file {
            file.apply(self.name(), &mut next)?;
        }
        request.settings.apply(self.name(), &mut next)?;
        if self.imported.is_none() {
            next.record.canary =
                canary(request.canary, base, &next).map_err(Error::setting("canary"))?;
        }
        let overridden = request.settings != crate::Settings::default();
        file_settings::mark(&mut next.record, file.is_some() && !overridden);
        Ok(next)
    }

    pub(crate) async fn first_tick(
        &self,
        cluster: &Cluster,
        record: &Record,
    ) -> Result<(Plan, Vec<NotExercised>), Error> {
        let candidate = Candidate {
            bytes: self.request.module[..].into(),
            settings: check_manifest(&self.inspection, record, cluster.clock.workers()).await?,
        };
        let options = RuntimeOptions {
            orphans: cluster.orphans,
            ..RuntimeOptions::default()
        };
        let parts = PlanParts {
            clock: cluster.clock.clone(),
            engine: self.engine.clone(),
            reader: cluster.reader().await?,
            store: self.store.clone(),
        };
        let mut services = Services::default();
        services.picomq.clone_from(&cluster.picomq);
        services.databases.clone_from(&cluster.databases);
        let plan = preflight_with(candidate, Some(&self.name), &options, parts, services).await;
        plan.map_err(|error| match error {
            PreflightError::Runtime(error) => error.into(),
            error => Error::refused(&format!("`{}`", self.name()))(error),
        })
    }

    /// Stores the module and then writes its draft, so that no revision names a missing module.
    pub(crate) async fn install(
        self,
        cluster: &Cluster,
        editor: &Editor<'_>,
        mut report: Report,
    ) -> Result<Report, Error> {
        if Lineage::of(&editor.log.view().state).rehearsal {
            return Err(Error::Unsafe(format!("no module was stored: {REHEARSAL}")));
        }
        self.store.check().await?;
        let reservation = editor.reserve(&report).await?;
        await_deletions(editor.log, &cluster.clock, &self.inspection.digest).await?;
        let stored = self.store.put_module(self.request.module.into()).await?;
        tracing::debug!(digest = %stored.digest, written = stored.written, "module stored");
        if report.outcome == Outcome::Unchanged
            && (stored.written || rollout::awaits_module(editor.log, editor.name).await)
        {
            report.reloads = true;
            report
                .notes
                .push("the module is in the store again, and the nodes reload it".to_owned());
        }
        let result = editor.write(report).await;
        if let Some(reservation) = reservation {
            reservation.release(editor.log).await;
        }
        result
    }
}

/// How an error message names a source.
fn origin(source: &str) -> &str {
    match source {
        "stdin" | "" => "the input",
        _ => source.strip_prefix("file:").unwrap_or(source),
    }
}

/// The new revision's canary ticks. `next` still has the count of `before`.
fn canary(
    ticks: Option<u32>,
    before: Option<&VersionSettings>,
    next: &VersionSettings,
) -> Result<u32, String> {
    match (ticks, before) {
        (Some(0 | 10_001..), _) => Err("must be from 1 to 10000 ticks".to_owned()),
        (Some(_), None) => Err("a first deploy cannot be a canary; omit this setting".to_owned()),
        // The module is already running, or is already the canary.
        (_, Some(before)) if next.same_setting(before) => Ok(before.record.canary),
        (None, Some(before)) if next.record.module == before.record.module => {
            Ok(before.record.canary)
        }
        _ => Ok(ticks.unwrap_or(0)),
    }
}

/// Adopts another cluster's record, except for what this cluster's operators must decide:
/// destructive grants, the lease, and whether the plugin is enabled.
fn adopt(mut record: Record, before: Option<&Record>) -> Record {
    record.grants.retain(|name| {
        name.parse().is_ok_and(|grant: Grant| !grant.destructive())
            || before.is_some_and(|before| before.grants.contains(name))
    });
    record.canary = 0;
    record.removed = false;
    record.enabled = before.is_none_or(|before| before.enabled);
    record.lease = before.and_then(|before| before.lease.clone());
    record
}

/// Checks a record against the module's initial memory and configuration schema.
async fn check_manifest(
    module: &Inspection,
    record: &Record,
    workers: Workers,
) -> Result<PluginSettings, Error> {
    let name = format!("`{}`", module.manifest.name);
    let settings = record.settings().map_err(Error::refused(&name))?;
    let needed = module.minimum_memory;
    let limit = settings.limits.memory as u64;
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
        let config = record.config.clone();
        workers
            .run(move || schema::check(&schema, &config))
            .await
            .map_err(|error| Error::Backend(error.into()))?
            .map_err(Error::refused(&name))?;
    }
    Ok(settings)
}

/// Checks new settings against the module that is already deployed.
pub(crate) async fn revalidate(
    cluster: &Cluster,
    module: Vec<u8>,
    record: &Record,
) -> Result<(), Error> {
    let engine = cluster.engine()?;
    let inspection = engine.inspect(&module)?;
    let settings = check_manifest(&inspection, record, cluster.clock.workers()).await?;
    let grants = inspection.manifest.grants.into_iter().collect();
    let valid = ask_plugin(&engine.load(module, &grants).await?, &settings).await;
    valid.map_err(Error::refused(&format!("`{}`", inspection.manifest.name)))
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
pub(crate) async fn validate_config(
    plugin: &Plugin,
    settings: &PluginSettings,
) -> Result<(), String> {
    ask_plugin(plugin, settings)
        .await
        .map_err(|error| error.to_string())
}

async fn ask_plugin(plugin: &Plugin, settings: &PluginSettings) -> Result<(), NotAccepted> {
    if settings.lease.is_some() {
        check_declared_lease(&plugin.manifest().name, plugin.declarations())
            .map_err(NotAccepted::Lease)?;
    }
    let config = settings.config.to_string();
    match plugin.validate_config(&config, &settings.limits).await {
        Ok(valid) => valid.map_err(NotAccepted::Rejected),
        Err(end) => Err(NotAccepted::Unanswered(end)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(grants: &[&str]) -> Record {
        let mut record = Record::new(Action::Deploy, ModuleRef::Embedded, String::new());
        record.grants = grants.iter().map(|&grant| grant.to_owned()).collect();
        record
    }

    #[test]
    fn import_drops_destructive_grants_unless_already_granted() {
        let grants = ["state", "commands.put-kv", "commands.trim-stream", "bogus"];
        assert_eq!(adopt(record(&grants), None).grants, grants[..2]);
        let before = record(&["commands.trim-stream"]);
        assert_eq!(adopt(record(&grants), Some(&before)).grants, grants[..3]);
    }

    #[test]
    fn import_keeps_the_local_enabled_state() {
        let mut stopped = record(&[]);
        stopped.enabled = false;
        stopped.canary = 7;
        stopped.removed = true;
        let first = adopt(stopped.clone(), None);
        assert!(first.enabled && first.canary == 0 && !first.removed);
        assert!(!adopt(record(&[]), Some(&stopped)).enabled);
    }
}
