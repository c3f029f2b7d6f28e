//! Removes the keys, files and modules of a removed plugin.

use aedile_backup::archive::named_modules;
use aedile_control as control;
use aedile_control::{Prune, state_version_key};
use aedile_guard::PLUGIN_KEYS;
use aedile_log::{Log, Reader};
use aedile_storage::{FileKey, Store};

use super::modules::{self, Module};
use super::{Connections, Removed, Selection, file_error};
use crate::change::{local, rollout};
use crate::cluster::Mode;
use crate::standalone::admission::check_deletion;
use crate::standalone::admission::notices::{Effect, log_notice};
use crate::{Cluster, Error, check_name};

/// What purging a plugin deletes.
#[derive(Clone, Debug)]
pub struct Purge {
    /// Its revisions.
    pub history: Prune,
    /// The totals of its keys and files, and of the unused modules.
    pub removed: Removed,
    /// Its keys in the metadata.
    pub keys: Vec<String>,
    /// The files that it wrote to the store, which may be the only copy of their data.
    pub files: Vec<String>,
}

impl Cluster {
    /// Lists what [`Cluster::purge`] would delete.
    ///
    /// # Errors
    /// As for [`Cluster::purge`].
    pub async fn preview_purge(&self, name: &str) -> Result<Purge, Error> {
        self.run_purge(name, Mode::DryRun).await
    }

    /// Deletes a removed plugin's history, keys and files, and its modules, and any other that
    /// no revision and no backup names.
    /// With `dry_run` it only reports them.
    ///
    /// # Errors
    /// The plugin is built in, is not removed or still runs; the store is not this cluster's; or
    /// the database or the store fails. Purging again finishes the job.
    pub async fn purge(&self, name: &str, dry_run: bool) -> Result<(Prune, Removed), Error> {
        let purge = self.run_purge(name, Mode::from_dry_run(dry_run)).await?;
        Ok((purge.history, purge.removed))
    }

    async fn run_purge(&self, name: &str, mode: Mode) -> Result<Purge, Error> {
        if aedile_builtins::find(check_name(name)?).is_some() {
            return Err(Error::Invalid(format!(
                "cannot purge `{name}`: a built-in plugin returns to its configuration when it is removed"
            )));
        }
        let connections = Connections::open(self).await?;
        let result = self.purge_with(&connections, name, mode).await;
        connections.close().await;
        result
    }

    async fn purge_with(
        &self,
        Connections { reader, log }: &Connections,
        name: &str,
        mode: Mode,
    ) -> Result<Purge, Error> {
        let store = self.store()?;
        check_deletion(reader, &log.view().state, &store).await?;
        let view = log.view();
        let prune = Prune::plan(&view.state, name, None, None)?;
        require_removed(log, name).await?;
        let mut selection = Selection::default();
        selection.add_keys(&view.state, &format!("{PLUGIN_KEYS}{name}/"));
        // Deleted last, so that it guards whatever an interrupted purge leaves.
        let version_key = state_version_key(name);
        if let Some(value) = view.state.kv_get(&version_key) {
            selection.add_key(&version_key, value);
        }
        let files = FileKey::prefix_of(name).map_err(file_error)?;
        selection.add_files(&store, &files).await?;
        let files = selection
            .files
            .iter()
            .map(|file| file.as_str().to_owned())
            .collect();

        let removal = prune.latest;
        // A revision after the removal uses its module again.
        let purged = control::revision_key(name, 0)..=control::revision_key(name, removal);
        let is_purged =
            |key: &str| (purged.start().as_str()..=purged.end().as_str()).contains(&key);
        let unused = Box::pin(unused_modules(reader, log, &store, &is_purged)).await?;
        selection.totals.files += unused.len() as u64;
        selection.totals.file_bytes += unused.iter().map(Module::size).sum::<u64>();
        selection.verify(reader, &view, &store).await?;
        if mode == Mode::Write {
            let check = async || require_removed(log, name).await;
            selection.remove(log, Some(&store), check).await?;
            modules::delete((log, &store, &self.clock), &unused, |key| !is_purged(key)).await?;
            prune.apply(log).await?;
            log_notice(self, log, Effect::since(view.index, log)).await;
        }
        Ok(Purge {
            history: prune,
            removed: selection.totals,
            keys: selection.keys,
            files,
        })
    }
}

/// The modules that only the purged revisions use, and those that nothing names.
async fn unused_modules(
    reader: &Reader,
    log: &Log,
    store: &Store,
    is_purged: impl Fn(&str) -> bool,
) -> Result<Vec<Module>, Error> {
    let now = log.database_now().await?.0;
    let view = log.view();
    let own = named_modules(&view.state, &is_purged);
    let used = modules::in_use(&view.state, |key| !is_purged(key));
    let mut unused = modules::list(store).await?;
    unused.retain(|module| !used.contains(module.digest()));
    let archived = match modules::in_backups(store, reader, &view.state).await {
        Err(Error::Unsafe(_)) => None,
        archived => Some(archived?),
    };
    let is_forgotten = |module: &Module| {
        !module.is_recent(now)
            && archived
                .as_ref()
                .is_some_and(|digests| !digests.contains(module.digest()))
    };
    unused.retain(|module| own.contains(module.digest()) || is_forgotten(module));
    Ok(unused)
}

async fn require_removed(log: &Log, name: &str) -> Result<(), Error> {
    let nodes = local::live_nodes(log).await?;
    let latest = control::latest(&log.view().state, name).and_then(Result::ok);
    let reason = if !latest.is_some_and(|revision| revision.record.removed) {
        format!("it is not removed; first run `aedile plugin remove {name}`")
    } else if let Some(node) = nodes
        .iter()
        .find(|node| rollout::loaded(node, name).is_some())
    {
        format!("node {} still has it loaded", node.node)
    } else {
        return Ok(());
    };
    Err(Error::Precondition(format!(
        "cannot purge `{name}`: {reason}"
    )))
}
