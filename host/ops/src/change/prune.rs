//! Prunes a plugin's revision history.

use std::num::NonZeroU64;

use aedile_control::Prune;
use aedile_log::Log;

use crate::change::{local, rollout};
use crate::connection::with_log;
use crate::standalone::admission::notices::{Effect, log_notice};
use crate::{Cluster, Error, check_name};

impl Cluster {
    /// Deletes a plugin's oldest revisions, or with `dry_run` only reports them.
    /// [`Prune::plan`] describes which are kept. Concurrent changes are safe.
    ///
    /// # Errors
    /// The plugin has no history, or the database fails. Pruning again finishes the job.
    pub async fn prune(
        &self,
        name: &str,
        keep: Option<NonZeroU64>,
        dry_run: bool,
    ) -> Result<Prune, Error> {
        check_name(name)?;
        with_log(self, async |log| {
            let index = log.view().index;
            let prune = plan(log, name, keep).await?;
            if !dry_run {
                prune.apply(log).await?;
            }
            log_notice(self, log, Effect::since(index, log)).await;
            Ok(prune)
        })
        .await
    }
}

/// Plans a prune that keeps what the nodes run.
pub(crate) async fn plan(log: &Log, name: &str, keep: Option<NonZeroU64>) -> Result<Prune, Error> {
    let nodes = local::live_nodes(log).await?;
    let running = nodes
        .iter()
        .filter_map(|node| rollout::loaded(node, name))
        // Falling back to the built-in module takes a complete history.
        .map(|plugin| plugin.revision.unwrap_or(1))
        .min();
    Ok(Prune::plan(&log.view().state, name, keep, running)?)
}
