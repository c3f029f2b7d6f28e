//! A job that posts to a ledger in SQL transactions, and a standalone cluster that runs it.
//! `ledger.c` describes its configuration.

use std::fs;
use std::path::PathBuf;
use std::sync::LazyLock;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::binary::{self, Node};
use crate::databases::{Database, Kind, Raw};
use crate::environment::logged;
use crate::operator::Operator;
use crate::plugin_cli::c_plugin;
use crate::{inspect, tools};

/// A parameter of every transaction. The job itself never reports it.
pub const MEMO: &str = "confidential-memo";

const GRANTS: &str = "state,commands.put-kv,run.input,http.send,sql.query,sql.execute";

/// Versions 1 and 2 of the job, which differ only in their number.
static MODULES: [LazyLock<Vec<u8>>; 2] = [LazyLock::new(|| module(1)), LazyLock::new(|| module(2))];

fn module(version: usize) -> Vec<u8> {
    let manifest = json!({
        "name": "ledger",
        "version": format!("{version}.0.0"),
        "grants": GRANTS.split(',').collect::<Vec<_>>(),
        "schedule": {"interval": "1h"},
    });
    let source = tools::text("tests/support/ledger.c");
    c_plugin(
        &manifest,
        &format!("#define VERSION {version}\n#define MEMO {MEMO:?}\n{source}"),
    )
}

/// What a run of this many steps adds to the balance.
pub fn run_total(steps: i64) -> i64 {
    (1..=steps).sum()
}

/// A direct connection to the job's tables.
#[derive(Debug)]
pub struct Ledger(pub Raw);

impl Ledger {
    /// Creates the tables. No constraint keeps a step from being posted twice.
    pub async fn create(url: &str) -> Self {
        let mut raw = inspect::connect(url).await;
        let tables = "CREATE TABLE account (id INTEGER PRIMARY KEY, balance BIGINT NOT NULL); \
                      CREATE TABLE entry (step BIGINT, run VARCHAR(64), memo VARCHAR(64)); \
                      INSERT INTO account VALUES (1, 0)";
        raw.run(tables).await.expect("the tables can be created");
        Self(raw)
    }

    /// The committed balance.
    pub async fn balance(&mut self) -> i64 {
        self.number("SELECT balance FROM account").await
    }

    /// The result of a query that returns one number.
    pub async fn number(&mut self, query: &str) -> i64 {
        self.0.integers(query).await.expect(query)[0]
    }
}

/// The start of an entry in `aedile.toml` that gives all of the job's instances a database.
pub fn database_entry(name: &str, url: &str) -> String {
    format!("[databases.{name}]\nurl = {url:?}\nplugins = [\"ledger.*\"]\n")
}

/// The metadata, store and configuration of a standalone cluster.
#[derive(Debug)]
pub struct Site {
    /// The cluster's own database.
    pub metadata: Database,
    dir: TempDir,
}

impl Site {
    /// Prepares a cluster with these further contents of `aedile.toml`.
    pub async fn new(metadata: Kind, config: &str) -> Self {
        let site = Self {
            metadata: Database::create(metadata).await.expect("a database"),
            dir: tempfile::tempdir().expect("a directory"),
        };
        fs::create_dir(site.path("store")).expect("a directory");
        let (url, storage, cache) = (site.metadata.url(), site.storage(), site.path("cache"));
        let config =
            format!("meta-url = {url:?}\nstorage = {storage:?}\ncache-dir = {cache:?}\n{config}");
        fs::write(site.path("aedile.toml"), config).expect("a file");
        site
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn storage(&self) -> String {
        format!("file://{}", self.path("store").display())
    }

    /// The flag that names its configuration.
    pub fn config_flag(&self) -> String {
        format!("--config={}", self.path("aedile.toml").display())
    }

    /// Starts a node.
    pub fn node(&self, name: &str) -> Node {
        Node::start(
            name,
            self.dir.path(),
            &["--standalone", &self.config_flag()],
        )
    }

    /// Starts a node, and waits until it leads.
    pub async fn leader(&self, name: &str) -> Node {
        let node = self.node(name);
        logged(&node, "leading").await;
        node
    }

    /// Connects to the metadata.
    pub async fn operator(&self) -> Operator {
        Operator::at(&self.metadata.url(), &self.storage()).await
    }

    /// Runs a command, asserts its exit code and returns its JSON output.
    pub fn command(&self, code: i32, args: &[&str]) -> Value {
        binary::json_for(code, &[args, &["--json", &self.config_flag()]].concat())
    }

    /// Deploys version 1 or 2 of the job under a name of the form `ledger.INSTANCE`.
    pub fn deploy(&self, plugin: &str, version: usize, flags: &[&str]) {
        let instance = plugin.strip_prefix("ledger.").expect("an instance");
        let file = self.path("ledger.wasm").display().to_string();
        fs::write(&file, &*MODULES[version - 1]).expect("a file");
        let deploy = [
            "plugin",
            "deploy",
            &file,
            "--instance",
            instance,
            "--grant",
            GRANTS,
        ];
        self.command(0, &[&deploy, flags].concat());
    }

    /// Requests a run, and returns the request's id.
    pub fn request(&self, plugin: &str, input: &Value) -> String {
        let queued = self.command(0, &["plugin", "run", plugin, "--input", &input.to_string()]);
        let id = queued["request"]["id"].as_str();
        id.unwrap_or_else(|| panic!("no id in {queued}")).to_owned()
    }

    /// Requests a run, asserts the exit code of waiting for it, and returns its record.
    pub fn run(&self, code: i32, plugin: &str, input: &Value) -> Value {
        let run = [
            "plugin",
            "run",
            plugin,
            "--wait=5m",
            "--input",
            &input.to_string(),
        ];
        self.command(code, &run)["run"].take()
    }
}
