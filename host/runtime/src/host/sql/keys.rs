//! Who owns the keys of a tick's transactions.

use aedile_app_db::KeyScope;
use aedile_control::model::cluster_id;
use aedile_control::runs::resumable::resumable_runs;
use aedile_engine::Fatal;
use aedile_engine::wit::CallError;
use aedile_guard::Guards;
use aedile_guard::backend::{Backend, BackendError};

use crate::host::PluginHost;

/// The tick's scope, once every later leader is bound to find the same ids.
pub(super) async fn durable_scope<B: Backend>(
    host: &PluginHost<B>,
) -> Result<Result<KeyScope, String>, Fatal> {
    let run = match host.read_run().await? {
        Ok(run) => run.id,
        Err(error) => return Ok(Err(error.message)),
    };
    let (guards, plugin) = (host.guards.clone(), &*host.plugin);
    if let Some(dry) = guards.backend.dry() {
        // Only a scratch database stores the keys of a dry run.
        let cluster = dry.databases().map_or(&run, |scratch| &scratch.cluster);
        return Ok(Ok(KeyScope::new(cluster, plugin, &run)));
    }
    let assign = async move { durable_cluster_id(&guards).await };
    let mut scope = match host.tracked(assign).await? {
        Ok(cluster) => KeyScope::new(&cluster, plugin, &run),
        Err(error) => return Ok(Err(CallError::from(error).message)),
    };
    scope.resumable_runs = resumable_runs(&host.guards.backend.latest().state, plugin, &run);
    Ok(Ok(scope))
}

async fn durable_cluster_id<B: Backend>(guards: &Guards<B>) -> Result<String, BackendError> {
    let mut view = guards.backend.latest();
    if let Some(assign) = cluster_id::assign(&view, guards.backend.clock()) {
        guards.write_own_keys(vec![assign]).await?;
        // Another writer's id may have come first.
        view = guards.backend.fresh().await?;
    }
    let id = cluster_id::read(&view.state).ok_or_else(|| {
        let reason = "a key needs the cluster's id, which cannot be stored in an empty database; \
                      start PicoMQ, or start a node with --standalone";
        BackendError::Unavailable(reason.to_owned())
    })?;
    Ok(String::from_utf8_lossy(id).into_owned())
}
