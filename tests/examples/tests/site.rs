//! A real standalone node for one plugin, and the commands that an operator gives it.

#![allow(clippy::unwrap_used, reason = "test helpers")]

use std::fs;
use std::path::Path;
use std::process::Command;

use aedile_tests_support::binary::{self, Node};
use aedile_tests_support::environment::BOUND;
use aedile_tests_support::wait::until;
use serde_json::{Value, json};
use tempfile::TempDir;

/// A standalone node with one plugin.
pub(crate) struct Site {
    node: Node,
    pub(crate) folder: TempDir,
    pub(crate) plugin: &'static str,
}

pub(crate) fn aedile(folder: &Path, args: &[&str]) -> Command {
    let mut command = binary::unconfigured(binary::path());
    command.current_dir(folder).args(args);
    command
}

impl Site {
    pub(crate) async fn start(plugin: &'static str, module: &[u8], settings: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path();
        let settings = format!(
            "compile-timeout = '10m'\ncache-dir = {:?}\n{settings}",
            path.join("cache")
        );
        fs::write(path.join("aedile.toml"), settings).unwrap();
        fs::write(path.join("module.wasm"), module).unwrap();
        let run = aedile(path, &["run", "--standalone", "--admin", "127.0.0.1:0"]);
        let mut node = Node::of(run, "node", path);
        until("the node leads", BOUND, async || {
            assert_eq!(node.ended(), None, "{}", node.log());
            let output = aedile(path, &["status", "--json"]).output().unwrap();
            let status: Value = serde_json::from_slice(&output.stdout).ok()?;
            status["leases"][0]["holder"].as_str().map(drop)
        })
        .await;
        Self {
            node,
            folder,
            plugin,
        }
    }

    /// Runs `aedile plugin …` to its end, and asserts its exit code.
    pub(crate) fn command(&self, code: i32, args: &[&str]) -> Value {
        let args = [&["plugin"], args, &["--json", "--wait", "10m"]].concat();
        let output = aedile(self.folder.path(), &args).output().unwrap();
        assert_eq!(
            output.status.code(),
            Some(code),
            "{output:?}\n{}",
            self.node.log()
        );
        serde_json::from_slice(&output.stdout).unwrap()
    }

    pub(crate) fn deploy(&self, grants: &str, config: &Value) {
        let config = config.to_string();
        self.command(
            0,
            &[
                "deploy",
                "module.wasm",
                "--grant",
                grants,
                "--plugin-config",
                &config,
            ],
        );
    }

    pub(crate) fn request(&self, code: i32, input: &str) -> Value {
        self.command(
            code,
            &["run", self.plugin, "--input", &json!(input).to_string()],
        )
    }
}
