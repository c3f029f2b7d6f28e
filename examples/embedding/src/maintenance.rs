//! Starts the runtime and deploys a plugin, using only the libraries.

use aedile_ops::{Author, Change, Cluster, Deploy, Node};
use aedile_runtime::RuntimeHandle;

/// Name of this node in the lease and in `aedile status`.
const NODE: &str = "embedding";

/// Deletes the keys under `prefix` that have not changed for `ttl`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rule<'a> {
    pub(crate) prefix: &'a str,
    pub(crate) ttl: &'a str,
}

/// Starts a node that contends for the lease and runs the plugins while it holds it.
///
/// # Errors
/// A URL or the rule is invalid, or the database or store cannot be opened or is not PicoMQ's.
pub(crate) async fn start(
    database: &str,
    storage: &str,
    rule: Option<Rule<'_>>,
) -> anyhow::Result<RuntimeHandle> {
    let node = Node::new(NODE, database.parse()?, storage.parse()?);
    // The deploy comes before the start, or the node could still delete by the previous rule.
    if let Some(rule) = rule {
        node.prepare().await?;
        deploy_kv_ttl(&node, rule).await?;
    }
    Ok(node.start().await?)
}

/// Deploys the `kv-ttl` plugin to every node. Repeating a deploy writes nothing.
async fn deploy_kv_ttl(node: &Node, Rule { prefix, ttl }: Rule<'_>) -> anyhow::Result<()> {
    let mut cluster = Cluster::new(node.url.clone());
    cluster.storage = Some(node.storage.clone());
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
