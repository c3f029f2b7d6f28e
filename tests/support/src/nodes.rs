//! Three nodes on one database, and an operator who deploys to them.

use crate::databases::Kind;

use crate::binary::Node;
use crate::environment::Environment;
use crate::operator::Operator;

/// The node names.
pub const NAMES: [&str; 3] = ["a", "b", "c"];

/// Three nodes and an operator.
#[derive(Debug)]
pub struct ThreeNodes {
    /// The nodes, in name order. Declared first so that they are dropped before their environment.
    pub nodes: Vec<Node>,
    /// The operator.
    pub operator: Operator,
    /// The database and directories that the nodes use.
    pub env: Environment,
}

impl ThreeNodes {
    /// Starts the nodes on a small catalog and waits until each has reported.
    pub async fn start(kind: Kind) -> Self {
        let env = Environment::new(kind, 4, 0).await;
        let nodes = NAMES
            .map(|name| env.node(name, &["--heartbeat", "1s"]))
            .into();
        let operator = Operator::new(&env).await;
        let three = Self {
            env,
            nodes,
            operator,
        };
        // `--wait` waits only for nodes that have reported.
        three
            .operator
            .all(&NAMES, "cleaner", "every node reports", |_| true)
            .await;
        three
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

/// The full name of a key in the plugin's namespace.
pub fn key(name: &str, key: &str) -> String {
    format!("aedile/kv/{name}/{key}")
}
