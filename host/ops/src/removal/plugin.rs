//! Removes the keys, files and modules of a removed plugin.

use aedile_log::{Log, Reader};
use aedile_runtime::control::{self, Prune};
use aedile_runtime::internal::{PLUGIN_KEYS, state_version_key};
use aedile_state::State;
use aedile_storage::{FileKey, MODULE_PREFIX, Stored};

use super::{Removed, Selection, file_error};
use crate::{Cluster, Error, check_name, local, rollout};

/// A deploy stores its module before its revision, so a new module may be about to be used.
const MODULE_GRACE_MS: i64 = 3_600_000;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Preview,
    Delete,
}

/// What purging a plugin deletes.
#[derive(Clone, Debug)]
#[non_exhaustive]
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
        self.run_purge(name, Mode::Preview).await
    }

    /// Deletes a removed plugin's history, keys and files, and all modules that no revision uses.
    /// With `dry_run` it only reports them.
    ///
    /// # Errors
    /// The plugin is built in, is not removed or still runs; the store is not this cluster's; or
    /// the database or the store fails. Purging again finishes the job.
    pub async fn purge(&self, name: &str, dry_run: bool) -> Result<(Prune, Removed), Error> {
        let mode = if dry_run { Mode::Preview } else { Mode::Delete };
        let purge = self.run_purge(name, mode).await?;
        Ok((purge.history, purge.removed))
    }

    async fn run_purge(&self, name: &str, mode: Mode) -> Result<Purge, Error> {
        if aedile_builtins::find(check_name(name)?).is_some() {
            return Err(Error::Invalid(format!(
                "cannot purge `{name}`: a built-in plugin returns to its configuration when it is removed"
            )));
        }
        let reader = self.reader().await?;
        let result = async {
            let log = self.open_log().await?;
            let result = self.purge_with(&reader, &log, name, mode).await;
            log.close().await;
            result
        }
        .await;
        reader.close().await;
        result
    }

    async fn purge_with(
        &self,
        reader: &Reader,
        log: &Log,
        name: &str,
        mode: Mode,
    ) -> Result<Purge, Error> {
        let store = self.store()?;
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
        selection.add_files(&store, &files, |_| true).await?;
        let files = selection
            .files
            .iter()
            .map(|file| file.as_str().to_owned())
            .collect();

        let now = log.database_now().await?.0;
        let own = format!("{}{name}/", control::PREFIX);
        let mentions = |state: &State, digest: &str, is_own: bool| {
            // A text search also covers the revisions that this version cannot read.
            state.kv_scan(control::PREFIX, None).any(|(key, value)| {
                key.starts_with(&own) == is_own && String::from_utf8_lossy(value).contains(digest)
            })
        };
        let is_unused = |module: &Stored| {
            let state = &log.view().state;
            let digest = &module.key[MODULE_PREFIX.len()..];
            let is_old = module.modified.0.saturating_add(MODULE_GRACE_MS) < now;
            !mentions(state, digest, false) && (is_old || mentions(state, digest, true))
        };
        selection
            .add_files(&store, MODULE_PREFIX, is_unused)
            .await?;
        selection.verify(reader, &view, &store).await?;
        if mode == Mode::Delete {
            let check = async || require_removed(log, name).await;
            selection.remove(log, Some(&store), check).await?;
            prune.apply(log).await?;
        }
        Ok(Purge {
            history: prune,
            removed: selection.totals,
            keys: selection.keys,
            files,
        })
    }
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
