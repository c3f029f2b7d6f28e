//! Starts the runtime and deploys a plugin, using only the libraries.

use aedile_ops::{Author, Change, Cluster, Deploy, Node};
use aedile_runtime::RuntimeHandle;

/// Name of this node in the lease and in `aedile status`.
const NODE: &str = "embedding";

/// Starts a node that contends for the lease and runs the plugins while it holds it.
///
/// # Errors
/// A URL is invalid, or the database or store cannot be opened or is not PicoMQ's.
pub(crate) async fn start(database: &str, storage: &str) -> anyhow::Result<RuntimeHandle> {
    let node = Node::new(NODE, database.parse()?, storage.parse()?);
    Ok(node.start().await?)
}

/// Deploys the `kv-ttl` plugin to every node, to delete the keys under `prefix` that have not
/// changed for `ttl`. Repeating a deploy writes nothing.
///
/// # Errors
/// The plugin rejects the rule, or the database or store fails.
pub(crate) async fn deploy_kv_ttl(
    database: &str,
    storage: &str,
    prefix: &str,
    ttl: &str,
) -> anyhow::Result<()> {
    let mut cluster = Cluster::new(database.parse()?);
    cluster.storage = Some(storage.parse()?);
    // Any Wasm plugin works here, for example one read from a file.
    let mut deploy = Deploy::new(aedile_builtins::KV_TTL, "embedding example");
    deploy.grants.names = vec!["commands.put-kv".into(), "commands.delete-kv".into()];
    deploy.grants.kv_prefixes = vec![prefix.into()];
    let config = serde_json::json!({ "rules": [{ "prefix": prefix, "ttl": ttl }] });
    deploy.settings.config = config.as_object().cloned();
    let author = Author::new(NODE, "expire the service's keys");
    let report = cluster.apply(Change::Deploy(deploy), &author).await?;
    tracing::info!(revision = report.revision, "deployed {}", report.plugin);
    Ok(())
}
