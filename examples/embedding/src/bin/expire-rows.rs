//! A standalone node that expires the rows of a table, and prints each change of the job's health.

use std::time::Duration;

use aedile_ops::{Author, Change, Cluster, Deploy, Node};
use aedile_runtime::{DatabaseAccess, DatabaseEntry};
use anyhow::bail;
use serde_json::{Value, json};
use tokio::signal::unix::{SignalKind, signal};

const USAGE: &str = "usage: expire-rows METADATA-URL STORAGE DATABASE-URL TABLE COLUMN TTL";

/// What `row-ttl` requests beyond the default grants.
const GRANTS: [&str; 4] = [
    "commands.put-kv",
    "commands.delete-kv",
    "sql.query",
    "sql.execute",
];

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt()
        .with_writer(std::io::stderr)
        .init();
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [metadata, storage, database, table, column, ttl] = &arguments[..] else {
        bail!(USAGE);
    };

    // Every node needs a name of its own, and the list of the databases that jobs may use.
    let mut node = Node::new("expire-rows", metadata.parse()?, storage.parse()?);
    node.standalone = true;
    let app = DatabaseEntry::new("app", database)?.with("plugins", "row-ttl.*")?;
    node.services.databases = DatabaseAccess::new(&node.url, [app]);

    // With the same list, a deploy first tries the job without deleting anything.
    let mut cluster = Cluster::new(node.url.clone());
    cluster.storage = Some(node.storage.clone());
    cluster.databases = node.services.databases.clone();

    // The deploy comes before the start, or the node could still delete by the previous arguments.
    node.prepare().await?;
    let config =
        json!({ "database": "app", "table": table, "column": column, "zone": "UTC", "ttl": ttl });
    let job = deploy(&cluster, &config).await?;

    let mut terminate = signal(SignalKind::terminate())?;
    let node = node.start().await?;
    tokio::select! {
        () = report_health(&cluster, &job) => {}
        _ = terminate.recv() => {}
        _ = tokio::signal::ctrl_c() => {}
    }
    // Releases the lease, so that another node can take over immediately.
    node.stop().await;
    Ok(())
}

/// Deploys the job to every node, and returns its name. Repeating a deploy writes nothing.
async fn deploy(cluster: &Cluster, config: &Value) -> anyhow::Result<String> {
    let mut deploy = Deploy::builtin("row-ttl", "example")?;
    deploy.grants.names = GRANTS.map(String::from).into();
    deploy.settings.config = config.as_object().cloned();
    let author = Author::new("expire-rows", "expire old rows");
    let report = cluster.apply(Change::Deploy(deploy), &author).await?;
    Ok(report.plugin)
}

/// Prints the job's health whenever it changes. An outage of the metadata does not end it.
async fn report_health(cluster: &Cluster, name: &str) {
    let mut printed = None;
    loop {
        match cluster.job_health().await {
            Ok(jobs) => {
                let job = jobs.iter().find(|job| job.plugin == name);
                if let Some(job) = job.filter(|job| printed != Some(job.state)) {
                    let reason = job.reason.as_ref().map(|reason| format!(": {reason}"));
                    println!(
                        "{name} is {}{}",
                        job.state.as_str(),
                        reason.unwrap_or_default()
                    );
                    printed = Some(job.state);
                }
            }
            Err(error) => tracing::warn!(%error, "cannot read the jobs' health"),
        }
        cluster.clock.sleep(Duration::from_secs(2)).await;
    }
}
