//! A node and its admin listener in the test's own process.

use aedile_admin::{Admin, AdminOptions, Listener, Program, Token};
use aedile_runtime::RuntimeHandle;
use aedile_tests_support::binary;
use aedile_tests_support::environment::Environment;

use crate::{Client, TOKEN};

/// A node that runs until it is stopped or the test ends.
#[derive(Debug)]
pub struct Embedded {
    runtime: RuntimeHandle,
    admin: Admin,
}

impl Embedded {
    /// Starts a node with default settings and the token [`TOKEN`]. The client sends no token.
    ///
    /// # Panics
    /// The node does not start.
    pub async fn start(env: &Environment, name: &str) -> (Self, Client) {
        let (url, storage) = (env.url().to_owned(), env.storage());
        let node = aedile_ops::Node::new(
            name,
            url.parse().expect("a URL"),
            storage.parse().expect("a URI"),
        );
        let variables = vec![
            ("AEDILE_META_URL", url),
            ("AEDILE_STORAGE", storage),
            ("AEDILE_NODE", name.to_owned()),
            ("CONFIGURATION_DIRECTORY", "/nowhere".to_owned()),
        ];
        let listener = Listener::bind(AdminOptions {
            listen: ([127, 0, 0, 1], 0).into(),
            token: Some(Token::new(TOKEN).expect("a token")),
            program: Some(Program::new(binary::path().to_owned(), variables)),
            ..AdminOptions::default()
        });
        let listener = listener.await.expect("a port");
        let runtime = node.start().await.expect("the node starts");
        let admin = listener.serve(runtime.observer());
        let client = Client {
            address: admin.address(),
            token: None,
        };
        (Self { runtime, admin }, client)
    }

    /// Stops the node and its listener.
    pub async fn stop(self) {
        self.runtime.stop().await;
        self.admin.stop().await;
    }
}
