//! Two nodes in this process. They share one engine, so a module is compiled only once.

use std::collections::BTreeMap;
use std::path::Path;

use aedile_control::RuntimeOptions;
use aedile_lease::{Keeper, LeaseOptions};
use aedile_log::{Log, LogOptions, RunRecord};
use aedile_ops::runs::{RunTarget, follow_request};
use aedile_ops::{Author, Cluster};
use aedile_outbound::Services;
use aedile_runtime::{Parts, Runtime, RuntimeHandle};
use aedile_storage::{Store, StoreOptions};
use aedile_tests_support::environment::BOUND;
use aedile_tests_support::inspect;
use aedile_tests_support::operator::Operator;
use aedile_tests_support::wait::{clock, until};
use serde_json::Value;
use tokio::runtime::Builder;

use crate::engine;

/// A node on its own executor. Dropping it cancels every task at its current await, as a
/// crash would: nothing is finished or recorded, and the lease is not released.
#[derive(Debug)]
struct Node {
    executor: Option<tokio::runtime::Runtime>,
    _handle: RuntimeHandle,
}

impl Drop for Node {
    fn drop(&mut self) {
        // The executor must stop first, because dropping the handle starts a clean shutdown.
        tokio::task::block_in_place(|| drop(self.executor.take()));
    }
}

/// Two nodes and an operator. Needs a multi-threaded test runtime.
#[derive(Debug)]
pub struct Pair {
    nodes: BTreeMap<&'static str, Node>,
    url: String,
    /// A client of the same cluster.
    pub operator: Operator,
}

impl Pair {
    /// Starts nodes on the database `url` and `dir/objects`, with the plugins in `dir`.
    pub async fn start(
        url: &str,
        dir: &Path,
        configure: impl Fn(&mut RuntimeOptions, &mut Services),
    ) -> Self {
        let storage = format!("-2@file://{}/objects", dir.display());
        let operator = Operator::at(url, &storage).await;
        let mut nodes = BTreeMap::new();
        for name in ["a", "b"] {
            let mut options = RuntimeOptions {
                node: name.to_owned(),
                plugin_dir: Some(dir.to_owned()),
                ..RuntimeOptions::default()
            };
            let mut services = Services::default();
            configure(&mut options, &mut services);
            let executor = Builder::new_multi_thread()
                .worker_threads(2)
                .enable_all()
                .build();
            let executor = executor.expect("an executor");
            let start = start(options, url.to_owned(), storage.clone(), services);
            let node = Node {
                _handle: executor.spawn(start).await.expect("the node starts"),
                executor: Some(executor),
            };
            nodes.insert(name, node);
        }
        let url = url.to_owned();
        Self {
            nodes,
            url,
            operator,
        }
    }

    /// Kills the node that holds the lease.
    pub async fn kill_leader(&mut self) {
        let mut raw = inspect::connect(&self.url).await;
        let lease = inspect::lease(&mut raw).await.expect("a lease");
        self.nodes.retain(|name, _| !lease.names(name));
        assert_eq!(self.nodes.len(), 1);
        let lease = inspect::lease(&mut raw).await.expect("a lease");
        assert!(
            lease.expires > 0,
            "a killed node must not release its lease"
        );
    }

    /// Requests a run with this input. Returns the run that served it.
    pub async fn run(&self, plugin: &str, input: &Value) -> RunRecord {
        let (cluster, author) = (self.cluster(), Author::new("test", ""));
        let input = input.to_string();
        let requested = follow_request(
            &cluster,
            RunTarget::New {
                plugin,
                input: Some(&input),
                author: &author,
                force: false,
            },
            BOUND,
            &|_| {},
        )
        .await;
        requested.expect("a request").run.expect("a run")
    }

    /// The cluster as an operator's commands see it.
    pub fn cluster(&self) -> Cluster {
        Cluster::new(self.url.parse().expect("a URL"))
    }

    /// Waits until both nodes report that they have loaded a plugin.
    pub async fn wait_for_plugin(&self, name: &str) {
        until(name, BOUND, async || {
            let statuses = self.operator.statuses().await;
            let loaded = statuses
                .iter()
                .filter(|(_, status)| status.plugins.iter().any(|plugin| plugin.name == name));
            (loaded.count() == self.nodes.len()).then_some(())
        })
        .await;
    }

    /// Waits until a live node records a run whose summary contains `text`.
    pub async fn wait_for_run(&self, text: &str) {
        let mut printed = 0;
        until(&format!("a run with {text:?}"), BOUND, async || {
            let mut runs = self.operator.runs(1000).await;
            for run in runs.iter().rev().skip(printed) {
                println!("{} {}: {}", run.node, run.outcome, run.summary);
            }
            printed = runs.len();
            runs.retain(|run| self.nodes.contains_key(run.node.as_str()));
            runs.into_iter().find(|run| run.summary.contains(text))
        })
        .await;
    }
}

async fn start(
    options: RuntimeOptions,
    url: String,
    storage: String,
    services: Services,
) -> RuntimeHandle {
    let lease = LeaseOptions::new(&url, &options.node);
    let (url, storage) = (url.parse().expect("a URL"), storage.parse().expect("a URI"));
    let log = LogOptions {
        node: options.node.clone(),
        ..LogOptions::default()
    };
    let parts = Parts {
        engine: engine(),
        log: Log::open(&url, log, clock()).await.expect("a log"),
        keeper: Keeper::start(lease, clock()).expect("a keeper"),
        store: Store::open(&storage, StoreOptions::default(), clock()).expect("a store"),
        clock: clock(),
    };
    Runtime::start(options, parts, services)
        .await
        .expect("a runtime")
}
