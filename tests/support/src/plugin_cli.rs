//! A test environment for `aedile plugin` commands: builds test modules, and checks the
//! commands' output and writes.

use std::path::{Path, PathBuf};

use crate::databases::Kind;
use crate::guests::module;
use serde_json::{Value, json};

use crate::environment::Environment;
use crate::{binary, inspect};

/// A database, object storage, and a folder for modules.
#[derive(Debug)]
pub struct PluginCli {
    /// The underlying database and directories.
    pub env: Environment,
}

impl PluginCli {
    /// Creates an environment with four live objects.
    pub async fn new(kind: Kind) -> Self {
        Self {
            env: Environment::new(kind, 4, 0).await,
        }
    }

    /// Writes a module to a file and returns the path.
    pub fn file(&self, name: &str, bytes: &[u8]) -> String {
        let path = self.env.dir().join(name);
        std::fs::write(&path, bytes).expect("what a test needs");
        path.display().to_string()
    }

    /// Builds the arguments for `aedile plugin …` in this environment.
    pub fn args<'a>(&'a self, args: &[&'a str], storage: Option<&'a str>) -> Vec<&'a str> {
        let mut all = vec!["plugin"];
        all.extend(args);
        all.extend(["--meta-url", self.env.url()]);
        if let Some(storage) = storage {
            all.extend(["--storage", storage]);
        }
        all
    }

    /// Runs a plugin command, asserts its exit code and returns its JSON output.
    pub fn json(&self, code: i32, args: &[&str]) -> Value {
        let storage = self.env.storage();
        let needs = matches!(args[0], "deploy" | "set").then_some(storage.as_str());
        let mut args = self.args(args, needs);
        args.push("--json");
        binary::json_for(code, &args)
    }

    /// Like [`PluginCli::assert_prints`], and also asserts that the command wrote nothing.
    pub async fn refuses(&self, code: i32, args: &[&str], parts: &[&str]) {
        let before = self.everything().await;
        self.assert_prints(code, args, parts);
        assert!(
            self.everything().await == before,
            "{args:?} wrote something"
        );
    }

    /// Runs a plugin command. Asserts its exit code and that standard error contains all
    /// `parts`.
    pub fn assert_prints(&self, code: i32, args: &[&str], parts: &[&str]) {
        let storage = self.env.storage();
        let needs = matches!(args[0], "deploy" | "set").then_some(storage.as_str());
        let output = binary::run(&self.args(args, needs));
        let text = String::from_utf8_lossy(&output.stderr).into_owned();
        let out = String::from_utf8_lossy(&output.stdout);
        assert_eq!(output.status.code(), Some(code), "{args:?}: {text}{out}");
        for part in parts {
            assert!(
                text.contains(part),
                "{args:?} does not say {part:?}: {text}"
            );
        }
        assert!(!text.contains("panicked"), "{args:?}: {text}");
    }

    /// The last index of the log, and the stored modules.
    pub async fn everything(&self) -> (i64, Vec<String>) {
        let index = self
            .env
            .raw()
            .await
            .last()
            .await
            .expect("what a test needs");
        (index, self.modules())
    }

    /// Names of the stored modules.
    pub fn modules(&self) -> Vec<String> {
        let Ok(entries) = std::fs::read_dir(self.env.objects().join("aedile/modules")) else {
            return Vec::new();
        };
        let mut names: Vec<String> = entries
            .map(|entry| {
                entry
                    .expect("what a test needs")
                    .file_name()
                    .into_string()
                    .expect("what a test needs")
            })
            .collect();
        names.sort();
        names
    }

    /// Reads a revision record as stored in the metadata.
    pub async fn record(&self, name: &str, number: u64) -> Option<Value> {
        let state = inspect::state(&mut self.env.raw().await).await;
        let key = format!("aedile/plugin/{name}/rev/{number:010}");
        state
            .kv_get(&key)
            .map(|value| serde_json::from_slice(value).expect("what a test needs"))
    }
}

/// Builds a plugin from manifest fields and guest source.
pub fn plugin(
    name: &str,
    version: &str,
    grants: &[&str],
    schema: Option<Value>,
    code: &str,
) -> Vec<u8> {
    let mut manifest = json!({
        "name": name,
        "version": version,
        "grants": grants,
        "schedule": {"interval": "1s"},
    });
    if let Some(schema) = schema {
        manifest["config-schema"] = schema;
    }
    module(name, &format!(";; manifest: {manifest}\n{code}"))
}

/// Builds a plugin in C, as its author would.
pub fn c_plugin(manifest: &Value, source: &str) -> Vec<u8> {
    let name = manifest["name"].as_str().expect("a name");
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().display().to_string();
    binary::run_for(0, &["plugin", "new", name, "--lang", "c", "--dir", &path]);
    std::fs::write(dir.path().join("manifest.json"), manifest.to_string()).expect("a file");
    std::fs::write(dir.path().join("plugin.c"), source).expect("a file");
    binary::run_for(0, &["plugin", "build", &path]);
    std::fs::read(dir.path().join(format!("{name}.wasm"))).expect("the build wrote a module")
}

/// A tick that does nothing.
pub const IDLE: &str = "(data (i32.const 0) \"idle\")";

/// A built-in module's file.
pub fn built_in(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../../host/builtins/modules")
        .join(name)
}
