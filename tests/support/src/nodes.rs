//! Three nodes on one database, and an operator who deploys to them.

use std::num::NonZero;
use std::sync::LazyLock;
use std::thread::available_parallelism;

use crate::databases::Kind;
use aedile_runtime::{PluginStatus, WantedState};
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::binary::Node;
use crate::environment::{BOUND, Environment, leader};
use crate::operator::{Module, Operator};

/// The node names.
pub const NAMES: [&str; 3] = ["a", "b", "c"];

/// Allows one cluster per core. Tests run several to a core, and that many clusters would
/// starve each other until their leases and waits time out.
static CLUSTERS: LazyLock<Semaphore> =
    LazyLock::new(|| Semaphore::new(available_parallelism().map_or(1, NonZero::get)));

/// Three nodes and an operator.
#[derive(Debug)]
pub struct ThreeNodes {
    /// The nodes, in name order. Declared first so that they are dropped before their environment.
    pub nodes: Vec<Node>,
    /// The operator.
    pub operator: Operator,
    /// The database and directories that the nodes use.
    pub env: Environment,
    _permit: SemaphorePermit<'static>,
}

impl ThreeNodes {
    /// Starts the nodes on a small catalog and waits for a leader.
    pub async fn start(kind: Kind) -> Self {
        Self::with(kind, 4, 0).await
    }

    /// Starts the nodes on a catalog of `live` live and `marked` destroyed objects.
    pub async fn with(kind: Kind, live: usize, marked: usize) -> Self {
        let permit = CLUSTERS.acquire().await.expect("an open semaphore");
        let env = Environment::new(kind, live, marked).await;
        let nodes = NAMES.map(|name| node(&env, name)).into();
        let operator = Operator::new(&env).await;
        let three = Self {
            env,
            nodes,
            operator,
            _permit: permit,
        };
        three.leads().await;
        // `--wait` waits only for nodes that have reported.
        three
            .operator
            .all(&NAMES, "cleaner", "every node reports", |_| true)
            .await;
        three
    }

    /// Waits for a leader and returns its index.
    pub async fn leads(&self) -> usize {
        let mut raw = self.env.raw().await;
        let nodes: Vec<&Node> = self.nodes.iter().collect();
        leader(&mut raw, &nodes, BOUND).await.0
    }

    /// Waits until every node runs this module.
    pub async fn run(&self, module: &Module) -> Vec<PluginStatus> {
        let digest = module.digest();
        self.operator
            .all(&NAMES, &module.name, "it runs everywhere", |plugin| {
                plugin.digest == digest
                    && plugin
                        .wanted
                        .as_ref()
                        .is_some_and(|wanted| wanted.state == WantedState::Running)
            })
            .await
    }

    /// Stops the nodes and asserts that none had already exited.
    pub async fn end(mut self) {
        self.operator.close().await;
        for node in &mut self.nodes {
            assert!(node.ended().is_none(), "{} has ended", node.name);
            assert_eq!(node.stop(), Some(0), "{}", node.name);
        }
    }
}

/// Starts a node with a short heartbeat interval.
pub fn node(env: &Environment, name: &str) -> Node {
    env.node(name, &["--heartbeat", "1s"])
}

/// A node's progress towards the plugin's desired revision.
pub fn wanted(plugin: &PluginStatus) -> &WantedState {
    &plugin.wanted.as_ref().expect("something is wanted").state
}

/// The full name of a key in the plugin's namespace.
pub fn key(name: &str, key: &str) -> String {
    format!("aedile/kv/{name}/{key}")
}
