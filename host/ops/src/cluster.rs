//! The entry point: a cluster's location and the operations on it.

use std::sync::Arc;
use std::time::Duration;

use aedile_clock::{SharedClock, SystemClock};
use aedile_control as control;
use aedile_control::{
    Action, Builtin, JobSpec, ModuleRef, OrphanOptions, Record, StoredModule, Versions, instance_of,
};
use aedile_engine::{Engine, EngineOptions};
use aedile_log::{
    DialectOptions, Log, LogError, LogErrorKind, LogOptions, MetaUrl, Reader, SnapshotRole,
    following,
};
use aedile_outbound::{DatabaseAccess, HttpAccess, SecretAccess};
use aedile_storage::{StorageUri, Store, StoreOptions};
use aedile_supply::{Bundle, Trust};

use crate::change::edit::existing;
use crate::change::module::job_module;
use crate::change::report::VersionRole;
use crate::change::settings::add_missing;
use crate::change::{Draft, deploy};
use crate::connection::{with_log, with_reader};
use crate::controls::STOP_TIMEOUT;
use crate::inspect::in_force::Nodes;
use crate::node::review;
use crate::{Author, Change, Editor, Error, Report, check_name};

/// A cluster to operate on. Each operation opens and closes its own connections.
#[derive(Clone, Debug)]
pub struct Cluster {
    /// The metadata database.
    pub url: MetaUrl,
    /// How the log's dialect is chosen.
    pub dialect: DialectOptions,
    /// The object store. Only [`Cluster::usage`], preflights and operations on a deployed module need it.
    pub storage: Option<StorageUri>,
    /// The store of PicoMQ's write-ahead log if it is another one, for [`Cluster::restore`].
    pub wal: Option<StorageUri>,
    /// The nodes' built-in plugins with their configured settings.
    pub builtins: Vec<Builtin>,
    /// The signature policy for new modules.
    pub trust: Trust,
    /// The orphan sweep's rules, for [`Cluster::usage`] and a new module's dry run.
    pub orphans: OrphanOptions,
    /// The nodes' `--min-age` if it is set, for the delays that [`Cluster::usage`] and
    /// [`Cluster::explain`] report.
    pub min_age: Option<Duration>,
    /// The nodes' `--version-grace`, for the command that [`Cluster::usage`] suggests.
    pub version_grace: Option<Duration>,
    /// The same for `--wal-version-grace`.
    pub wal_version_grace: Option<Duration>,
    /// PicoMQ's API, from which a new module's dry run reads records.
    pub picomq: Option<aedile_outbound::PicomqApi>,
    /// The databases that a new module's dry run reads.
    pub databases: DatabaseAccess,
    /// The secrets whose names the dry run of a file's job checks. None is read.
    pub secrets: SecretAccess,
    /// The origins against which a new module's dry run checks its requests. If there are none, it
    /// accepts any.
    pub http: HttpAccess,
    /// The limits on validating and compiling a module.
    pub engine: EngineOptions,
    /// Where modules are compiled and cached.
    pub compile: aedile_engine::CompileOptions,
    /// The source of time.
    pub clock: SharedClock,
}

/// Whether a change is written.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    Write,
    DryRun,
}

impl Mode {
    pub(crate) fn from_dry_run(dry_run: bool) -> Self {
        if dry_run { Self::DryRun } else { Self::Write }
    }
}

impl Cluster {
    /// A cluster whose nodes have the default configuration.
    pub fn new(url: MetaUrl) -> Self {
        Self {
            url,
            dialect: DialectOptions::default(),
            storage: None,
            wal: None,
            picomq: None,
            databases: DatabaseAccess::default(),
            secrets: SecretAccess::default(),
            http: HttpAccess::default(),
            builtins: aedile_builtins::defaults(),
            trust: Trust::default(),
            orphans: OrphanOptions::default(),
            min_age: None,
            version_grace: None,
            wal_version_grace: None,
            engine: EngineOptions::default(),
            compile: Default::default(),
            clock: Arc::new(SystemClock),
        }
    }

    /// Validates a change and writes it as a new revision. Use [`rollout::wait`](crate::rollout::wait)
    /// to wait for the nodes to apply it. If it disables or removes a plugin, it succeeds only once none
    /// of that plugin's ticks is running.
    ///
    /// If it gives a plugin that can delete or send another configuration, the report has the
    /// [preflight](Report::preflight) of that configuration, or a note that says why not.
    ///
    /// Modules are compiled, and their [schemas](crate::schema::check) evaluated, in this
    /// process. Use a separate process for modules that you do not trust.
    ///
    /// # Errors
    /// The change is invalid or conflicts with another, or the database or store fails. After
    /// [`Error::NotStopped`], it has been written.
    pub async fn apply(&self, change: Change, author: &Author) -> Result<Report, Error> {
        let report = Draft::new(self, change, author).await?.write().await?;
        Box::pin(crate::rollout::await_stop(self, &report, STOP_TIMEOUT)).await?;
        Ok(report)
    }

    /// Validates a change and reports its effect without writing it.
    ///
    /// # Errors
    /// As for [`Cluster::apply`].
    pub async fn dry_run(&self, change: Change, author: &Author) -> Result<Report, Error> {
        Draft::new(self, change, author).await?.dry_run().await
    }

    /// An editor that starts from the leader's settings for a built-in plugin, or else from `defaults`.
    pub(crate) async fn editor<'a>(
        &self,
        log: &'a Log,
        name: &'a str,
        author: &'a Author,
        defaults: Option<Record>,
    ) -> Result<Editor<'a>, Error> {
        let defaults = self.leader_defaults(log, name).await?.or(defaults);
        Editor::new(log, name, author, defaults)
    }

    pub(crate) fn draft_reset(&self, editor: &Editor<'_>) -> Result<Report, Error> {
        let name = editor.name;
        editor.draft_latest(|number, latest| {
            let base = editor.base(None, VersionRole::Live);
            let record = base.unwrap_or_else(|| latest.clone());
            let mut record = editor.attribute(record, Action::Reset);
            // A reset approves the module's grants, which those of a built-in job must not be.
            let Some(module) = self
                .builtin_module(name)
                .filter(|_| instance_of(name).is_none())
            else {
                let reason = match instance_of(name) {
                    Some(_) => "it is an instance",
                    None => "it is not built in",
                };
                let names: Vec<_> = aedile_builtins::PLUGINS.iter().map(|p| p.name).collect();
                return Err(Error::Invalid(format!(
                    "cannot reset `{name}`: {reason} (the built-in plugins are {}). Use \
                     `aedile plugin rollback {name}` or `aedile plugin remove {name}`",
                    names.join(", ")
                )));
            };
            if record.module != ModuleRef::Embedded {
                record.version.clear();
            }
            record.module = ModuleRef::Embedded;
            record.canary = 0;
            // A built-in module needs no approval.
            let manifest = self.engine()?.inspect(module)?.manifest;
            add_missing(&mut record.spec.grants, &manifest.grants);
            if editor.defaults.is_none() {
                editor.refuse_stale_copy(number)?;
            }
            Ok(record)
        })
    }

    /// Returns the record of a deployed plugin's live version, and a bundle of it with the module.
    ///
    /// # Errors
    /// The plugin is unknown or built in, or the database or store fails.
    pub async fn export(&self, name: &str) -> Result<(Record, Bundle), Error> {
        check_name(name)?;
        let state = with_log(self, async |log| Ok(log.view().state.clone())).await?;
        let current = control::current(&state, name, || self.builtin_defaults(name))?;
        let latest = existing(&current, name)?;
        let live = Versions::of(&state, name, None).live;
        let record = live.map_or(latest, |live| live.record);
        let ModuleRef::Stored(stored) = &record.module else {
            let command = match instance_of(name) {
                Some(_) => format!("aedile export {name}` and `aedile apply"),
                None => format!("aedile plugin set {name}"),
            };
            return Err(Error::Invalid(format!(
                "cannot export `{name}`: its module is built into aedile. Configure it in the \
                 other cluster with `{command}`"
            )));
        };
        let mut exported = serde_json::json!(record);
        exported[deploy::EXPORTED_RUN_LIMITS] = serde_json::json!(record.spec.run_limits);
        if let Some(suffix) = instance_of(name) {
            exported[deploy::EXPORTED_INSTANCE] = suffix.into();
        }
        let bundle = Bundle {
            record: exported,
            module: self.fetch(stored).await?,
            signature: stored.signature.clone(),
        };
        Ok((record, bundle))
    }

    /// The settings that a built-in plugin has without a revision; `None` for other plugins.
    ///
    /// # Errors
    /// The built-in module is invalid.
    pub fn builtin_defaults(&self, name: &str) -> Result<Option<Record>, Error> {
        let Some(builtin) = self.builtins.iter().find(|builtin| builtin.name == name) else {
            return Ok(None);
        };
        let manifest = self.engine()?.inspect(&builtin.bytes)?.manifest;
        let grants = manifest.grants.iter().map(ToString::to_string).collect();
        Ok(Some(control::builtin_record(
            builtin.settings.clone(),
            grants,
        )))
    }

    /// The leader's settings for a built-in plugin that this cluster's configuration does not
    /// mention. A revision must start from what runs, not from the defaults.
    async fn leader_defaults(&self, log: &Log, name: &str) -> Result<Option<Record>, Error> {
        let Some(plugin) = aedile_builtins::find(name) else {
            return Ok(None);
        };
        if builtin_settings(&self.builtins, name)
            != builtin_settings(&aedile_builtins::defaults(), name)
        {
            return Ok(None);
        }
        let now = log.database_now().await?.0;
        let heartbeats = match log.records().nodes().await {
            // The defaults could disable the plugin or replace its rules.
            Err(error) if error.kind() == LogErrorKind::Unavailable => return Err(error.into()),
            // Changes need no privilege on the heartbeats.
            heartbeats => heartbeats.unwrap_or_default(),
        };
        let nodes = Nodes::new(&heartbeats, now);
        let Some((_, config)) = nodes.leader() else {
            return Ok(None);
        };
        let reported = config.plugins.get(name).cloned().flatten();
        let Some(mut record) =
            reported.filter(|record| record.spec.enabled || !plugin.needs_config())
        else {
            return Ok(None);
        };
        add_missing(
            &mut record.spec.grants,
            &self.engine()?.inspect(plugin.bytes)?.manifest.grants,
        );
        Ok(Some(record))
    }

    /// Opens the log for writing, without creating it: with a mistyped URL, a change would
    /// otherwise succeed in a database that no node reads.
    ///
    /// # Errors
    /// The database is unreachable or has no readable log.
    pub async fn open_log(&self) -> Result<Log, LogError> {
        let tables = with_reader(self.reader(), Reader::tables).await?;
        if let Some(table) = tables.iter().find(|table| table.of_log && !table.present) {
            let table = table.name.to_owned();
            return Err(LogError::MissingTable { table });
        }
        let options = LogOptions::default();
        let log = Log::open_with(&self.url, options, self.dialect, self.clock.clone()).await?;
        log.snapshots().set_role(SnapshotRole::Standby);
        if let Some(warning) = review::guess_warning(&log.view().state) {
            tracing::warn!("{warning}");
        }
        Ok(log)
    }

    pub(crate) async fn reader(&self) -> Result<Reader, LogError> {
        let reader = Reader::open(&self.url, &self.clock).await?;
        Ok(reader.with_dialect(self.dialect))
    }

    /// A reader whose later views read only the new rows.
    pub(crate) async fn following_reader(&self) -> Result<Reader, LogError> {
        self.reader().await.map(following)
    }

    pub(crate) fn engine(&self) -> Result<Engine, Error> {
        Ok(Engine::with_compiler(
            self.engine.clone(),
            self.compile.clone(),
            self.clock.clone(),
        )?)
    }

    pub(crate) fn store(&self) -> Result<Store, Error> {
        let uri = self.storage.as_ref().ok_or(Error::NoStorage)?;
        Store::open(uri, StoreOptions::default(), self.clock.clone()).map_err(Error::from)
    }

    pub(crate) async fn fetch(&self, stored: &StoredModule) -> Result<Vec<u8>, Error> {
        let digest = stored.digest.parse()?;
        Ok(self.store()?.module(&digest, stored.size).await?.to_vec())
    }

    /// Also finds the built-in plugins that the configuration leaves unloaded, and the built-in jobs.
    pub(crate) fn builtin_module(&self, name: &str) -> Option<&[u8]> {
        match self.builtins.iter().find(|builtin| builtin.name == name) {
            Some(builtin) => Some(&builtin.bytes),
            None => aedile_builtins::find(name)
                .map(|plugin| plugin.bytes)
                .or_else(|| job_module(name)),
        }
    }
}

fn builtin_settings<'a>(builtins: &'a [Builtin], name: &str) -> Option<&'a JobSpec> {
    let builtin = builtins.iter().find(|builtin| builtin.name == name)?;
    Some(&builtin.settings)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Edit, ErrorKind, Outcome};

    #[tokio::test]
    async fn dry_runs_and_stale_changes_write_nothing() {
        let directory = tempfile::tempdir().expect("a directory");
        let url = format!("sqlite:{}/meta.db", directory.path().display());
        let cluster = Cluster::new(url.parse().expect("a URL"));
        let log = Log::open(&cluster.url, LogOptions::default(), cluster.clock.clone()).await;
        log.expect("a log").close().await;
        let edit = |edit| Change::Edit("cleaner".to_owned(), edit);
        let mut author = Author::new("test", "");
        author.if_revision = Some(0);
        // Embedders spawn operations, so their futures must be `Send`.
        let task = tokio::spawn(async move {
            let dry = cluster.dry_run(edit(Edit::Disable), &author).await;
            assert_eq!(dry.expect("valid").outcome, Outcome::Valid);
            let first = cluster.apply(edit(Edit::Disable), &author).await;
            assert_eq!(first.expect("written").revision, Some(1));
            let stale = cluster.apply(edit(Edit::Enable), &author).await;
            assert_eq!(stale.expect_err("stale").kind(), ErrorKind::Conflict);
            author.if_revision = Some(1);
            let again = cluster.apply(edit(Edit::Disable), &author).await;
            assert_eq!(again.expect("valid").outcome, Outcome::Unchanged);
        });
        task.await.expect("no panic");
    }
}
