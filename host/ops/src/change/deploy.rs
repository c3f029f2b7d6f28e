//! Validates and stores a new module. An import is a deploy whose settings come from a bundle.

use std::path::Path;
use std::sync::Arc;

use aedile_backup::archive::{Lineage, REHEARSAL};
use aedile_control as control;
use aedile_control::{
    Action, ModuleRef, Record, RunLimits, Schedule, instance_name, instance_of, state_version,
    waiting_runs,
};
use aedile_engine::{EngineOptions, Grant};
use aedile_storage::Store;
use aedile_supply::{Bundle, SupplyError, check_signature_text, sha256_hex};

use crate::change::decisions::keep_restrictions;
use crate::change::file_settings::{self, FileSettings};
use crate::change::module::{Location, Module, origin};
use crate::change::module_use::await_deletions;
use crate::change::nodes::LiveNodes;
use crate::change::preflight::try_once;
use crate::change::report::{VersionRole, added_destructive};
use crate::change::rollout;
use crate::change::schedule::{Origin, UnclearSchedule};
use crate::standalone::admission::check_upload;
use crate::{Cluster, Deploy, Editor, Error, Grants, Import, Outcome, Report};

/// The field of an exported record that has an instance's suffix.
pub(crate) const EXPORTED_INSTANCE: &str = "instance";
/// The field of an exported record that has its run limits.
pub(crate) const EXPORTED_RUN_LIMITS: &str = "run_limits";

/// The note of a deploy with `--force`.
pub(crate) const SKIPPED_PREFLIGHT: &str = "--force has skipped the dry run of the first tick";

/// A checked module, with the name and the settings to deploy it under.
pub(crate) struct Upload {
    name: String,
    pub(super) module: Arc<Module>,
    /// The rest of the request.
    request: Deploy,
    /// The settings of a job in a jobs file, whose permissions are in `request`.
    entry: Option<FileSettings>,
    /// The removal of a pruned job that returns.
    pruned: Option<Record>,
    imported: Option<Record>,
    /// `None` unless a bundle has them.
    imported_run_limits: Option<RunLimits>,
    pub(super) store: Store,
}

impl Upload {
    pub(crate) fn deploy(cluster: &Cluster, request: Deploy) -> Result<Self, Error> {
        if let Some(signature) = &request.signature {
            check_signature_text(signature, "the signature")?;
        }
        if request.location == Location::Binary && request.instance.is_none() {
            return Err(Error::Invalid(format!(
                "{} runs only as an instance; add --instance NAME",
                request.source
            )));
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
            .map_err(|error| bad(format!("record.json is not a job revision: {error}")))?;
        run_limits
            .unwrap_or_default()
            .check(&record.spec.schedule)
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

    fn new(
        cluster: &Cluster,
        mut request: Deploy,
        imported: Option<Record>,
    ) -> Result<Self, Error> {
        let module = Arc::new(Module::take(
            Arc::new(cluster.engine()?),
            &cluster.trust,
            &mut request,
        )?);
        let name = match &request.instance {
            Some(instance) => {
                instance_name(module.name(), instance).map_err(Error::setting("instance"))?
            }
            None => module.name().to_owned(),
        };
        Ok(Self {
            request,
            imported,
            ..Self::of(name, module, cluster.store()?)
        })
    }

    fn of(name: String, module: Arc<Module>, store: Store) -> Self {
        Self {
            name,
            module,
            request: Deploy::default(),
            entry: None,
            pruned: None,
            imported: None,
            imported_run_limits: None,
            store,
        }
    }

    /// A job of a jobs file. `name` must fit the module. `pruned` is its removal, if a file made that.
    pub(crate) fn entry(
        name: &str,
        module: Arc<Module>,
        store: Store,
        settings: FileSettings,
        pruned: Option<Record>,
    ) -> Self {
        Self {
            entry: Some(settings),
            pruned,
            ..Self::of(name.to_owned(), module, store)
        }
    }

    pub(crate) fn pruned(&self) -> Option<&Record> {
        self.pruned.as_ref()
    }

    /// Sets the permissions that the deploy adds.
    pub(crate) fn grant(&mut self, grants: Grants) {
        self.request.grants = grants;
    }

    /// A module that an earlier revision ran.
    pub(crate) async fn restore(
        cluster: &Cluster,
        name: &str,
        module: &ModuleRef,
    ) -> Result<Self, Error> {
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
                request.location = Location::Binary;
            }
        }
        Self::new(cluster, request, None)
    }

    /// The grants that the manifest requests.
    pub(crate) fn requested(&self) -> &[Grant] {
        &self.module.inspection.manifest.grants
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
        let nodes = LiveNodes::read(editor.log).await?;
        nodes.check_name_is_free(self.name())?;
        let mut report = self.outline(editor)?;
        if self.request.force {
            self.validate(cluster, &report.record).await?;
            report.notes.push(SKIPPED_PREFLIGHT.to_owned());
        } else {
            try_once(cluster, editor.log, self, &report.record)
                .await?
                .add_to(&mut report);
        }
        let warnings = nodes.service_warnings(self.name(), self.requested());
        report.notes.extend(warnings);
        Ok(report)
    }

    /// What the deploy keeps of `before`, which is `None` for a new plugin.
    pub(crate) fn inherited(&self, before: Option<&Record>) -> Record {
        let fresh = || Record::new(Action::Deploy, ModuleRef::Embedded, String::new());
        let mut record = before.cloned().unwrap_or_else(fresh);
        if let Some(removal) = &self.pruned {
            keep_restrictions(&mut record, removal);
        }
        record
    }

    /// The settings that the deploy starts from; `None` for a new plugin.
    pub(crate) fn base(&self, editor: &Editor<'_>) -> Result<Option<Record>, Error> {
        let current = editor.current()?;
        let role = self
            .request
            .canary
            .map_or(VersionRole::Live, |_| VersionRole::Candidate);
        Ok(editor.base(self.module.digest(), role).or(current.record))
    }

    /// Drafts the revision without running the module.
    pub(crate) fn outline(&self, editor: &Editor<'_>) -> Result<Report, Error> {
        let (name, requested) = (self.name(), self.requested());
        let current = editor.current()?;
        let base = self.base(editor)?;
        let before = base.as_ref();
        let file = self.request.settings_file.as_ref();
        let file = file.filter(|file| file.applies(editor, before));
        let next = self.settings(editor, before, file)?;
        self.check_schedule(editor, before, &next)?;
        let previous = current.record.filter(|_| current.previous > 0);
        let mut report = Report::draft(name, current.previous, previous, next);
        let missing = control::missing_grants(requested, &report.record);
        report.needs_approval = Some(missing.iter().map(ToString::to_string).collect());
        report.settings_file = file.map(|file| file.path.display().to_string());
        report.waiting_runs = Some(waiting_runs(&editor.log.view().state, name) as u64);
        report.requested = requested.to_vec();
        report.idempotent_module = self.module.inspection.manifest.idempotent;
        report.destructive = added_destructive(before, &report.record);
        report.destructive.retain(|grant| requested.contains(grant));
        let stored = state_version(&editor.log.view().state, name);
        let version = self.module.inspection.manifest.state_version;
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
            report
                .notes
                .push(format!("signature {}", self.module.verdict));
            let mut withheld = imported.spec.grants.clone();
            withheld.retain(|grant| !report.record.spec.grants.contains(grant));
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
        before: Option<&Record>,
        file: Option<&FileSettings>,
    ) -> Result<Record, Error> {
        let request = &self.request;
        let mut record = match self.imported.clone() {
            Some(imported) => editor.attribute(adopt(imported, before), Action::Import),
            None => editor.attribute(self.inherited(before), Action::Deploy),
        };
        record.of = None;
        // Redeploying the same module unsigned keeps its known signature and source.
        let reference = self.module.reference();
        let is_signed = matches!(&reference, ModuleRef::Stored(it) if it.signature.is_some());
        let same = before.is_some_and(|earlier| earlier.module.digest() == reference.digest())
            && !is_signed;
        if !same || self.imported.is_some() {
            record.module = reference;
            record
                .version
                .clone_from(&self.module.inspection.manifest.version);
        }
        request.grants.add_to(&mut record.spec)?;
        record.spec.run_limits = self.run_limits(before);
        if let Some(file) = file {
            file.apply(self.name(), &mut record.spec)?;
        }
        if let Some(entry) = &self.entry {
            entry
                .replace_settings(self.name(), &mut record.spec)
                .map_err(Error::setting("lease"))?;
        }
        request.settings.apply(self.name(), &mut record.spec)?;
        if self.imported.is_none() {
            record.canary =
                canary(request.canary, before, &record).map_err(Error::setting("canary"))?;
        }
        let overridden = request.settings != crate::Settings::default();
        file_settings::mark(&mut record, file.is_some() && !overridden);
        Ok(record)
    }

    /// The run limits that the deploy starts from: its bundle's, its job's, or its module's.
    fn run_limits(&self, before: Option<&Record>) -> RunLimits {
        let inherited = before.map(|before| before.spec.run_limits);
        if let Some(limits) = self.imported_run_limits.or(inherited) {
            return limits;
        }
        let schedule = Schedule {
            on_demand: self.request.settings.on_demand == Some(true),
            ..Schedule::default()
        };
        let defaults = self.module.location.default_run_limits(self.name());
        defaults.as_defaults_for(&schedule)
    }

    /// Refuses an unclear schedule, unless the live version has it, or the one that the deploy starts from.
    fn check_schedule(
        &self,
        editor: &Editor<'_>,
        base: Option<&Record>,
        record: &Record,
    ) -> Result<(), Error> {
        let live = editor.versions().live.map(|live| live.record);
        let stored = live.iter().chain(base).map(|stored| &stored.spec.schedule);
        let origin = match (&self.imported, &self.request.settings.cron) {
            (Some(_), _) => Origin::Bundle,
            (None, Some(_)) => Origin::Setting,
            (None, None) => Origin::File,
        };
        UnclearSchedule::of(self.name(), record, &Vec::from_iter(stored))
            .map_or(Ok(()), |unclear| Err(unclear.into_error(origin)))
    }

    /// Has the module validate a record, without a tick.
    pub(crate) async fn validate(&self, cluster: &Cluster, record: &Record) -> Result<(), Error> {
        let workers = cluster.clock.workers();
        Box::pin(self.module.validate(&self.name, record, workers)).await
    }

    /// Checks that the module could be stored.
    pub(crate) async fn check_store(
        &self,
        cluster: &Cluster,
        editor: &Editor<'_>,
    ) -> Result<(), Error> {
        if self.module.location == Location::Binary {
            return Ok(());
        }
        if Lineage::of(&editor.log.view().state).rehearsal {
            return Err(Error::Unsafe(format!("no module was stored: {REHEARSAL}")));
        }
        self.store.check().await?;
        if self.module.upload_checked.get().is_none() {
            check_upload(cluster, &editor.log.view().state, &self.store).await?;
            self.module.upload_checked.get_or_init(|| ());
        }
        Ok(())
    }

    /// Stores the module and then writes its draft, so that no revision names a missing module.
    pub(crate) async fn install(
        self,
        cluster: &Cluster,
        editor: &Editor<'_>,
        mut report: Report,
    ) -> Result<Report, Error> {
        let Some(digest) = self.module.digest() else {
            return editor.write(report).await;
        };
        self.check_store(cluster, editor).await?;
        let reservation = editor.reserve(&report).await?;
        await_deletions(editor.log, &cluster.clock, digest).await?;
        let bytes = bytes::Bytes::from_owner(self.module.bytes.clone());
        let stored = self.store.put_module(bytes).await?;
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

/// The new revision's canary runs. `next` still has the count of `before`.
fn canary(ticks: Option<u32>, before: Option<&Record>, next: &Record) -> Result<u32, String> {
    match (ticks, before) {
        (Some(0 | 10_001..), _) => Err("must be from 1 to 10000 runs".to_owned()),
        (Some(_), None) => Err("a first deploy cannot be a canary; omit this setting".to_owned()),
        // The module is already running, or is already the canary.
        (_, Some(before)) if next.same_setting(before) => Ok(before.canary),
        (None, Some(before)) if next.module == before.module => Ok(before.canary),
        _ => Ok(ticks.unwrap_or(0)),
    }
}

/// Adopts another cluster's record, except for what this cluster's operators must decide:
/// the grants that need consent, the lease, and whether the plugin is enabled.
fn adopt(mut record: Record, before: Option<&Record>) -> Record {
    record.spec.grants.retain(|name| {
        name.parse()
            .is_ok_and(|grant: Grant| !grant.needs_consent())
            || before.is_some_and(|before| before.spec.grants.contains(name))
    });
    record.canary = 0;
    record.removed = false;
    record.spec.enabled = before.is_none_or(|before| before.spec.enabled);
    record.spec.lease = before.and_then(|before| before.spec.lease.clone());
    record
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(grants: &[&str]) -> Record {
        let mut record = Record::new(Action::Deploy, ModuleRef::Embedded, String::new());
        record.spec.grants = grants.iter().map(|&grant| grant.to_owned()).collect();
        record
    }

    #[test]
    fn import_drops_destructive_grants_unless_already_granted() {
        let grants = ["state", "commands.put-kv", "commands.trim-stream", "bogus"];
        assert_eq!(adopt(record(&grants), None).spec.grants, grants[..2]);
        let before = record(&["commands.trim-stream"]);
        assert_eq!(
            adopt(record(&grants), Some(&before)).spec.grants,
            grants[..3]
        );
    }

    #[test]
    fn import_keeps_the_local_enabled_state() {
        let mut stopped = record(&[]);
        stopped.spec.enabled = false;
        stopped.canary = 7;
        stopped.removed = true;
        let first = adopt(stopped.clone(), None);
        assert!(first.spec.enabled && first.canary == 0 && !first.removed);
        assert!(!adopt(record(&[]), Some(&stopped)).spec.enabled);
    }
}
