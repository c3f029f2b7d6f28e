//! A database and an object directory on which nodes run.

use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::databases::{Database, Kind, Raw};
use tempfile::TempDir;

use crate::binary::Node;
use crate::catalog::{self, Catalog};
use crate::inspect::{self, Lease};
use crate::wait::until;

/// The timeout for expected events, far above the time that they normally take.
pub const BOUND: Duration = Duration::from_secs(60);

/// A `--ttl` for tests that wait for a lease to expire. A stall of half a second ends such a
/// term, so a test must allow for that at any point. All other tests use the default TTL.
pub const SHORT_TTL: &str = "2s";

/// A database, a directory for logs, and one for objects.
#[derive(Debug)]
pub struct Environment {
    database: Option<Database>,
    url: String,
    dir: TempDir,
    /// The initial contents of the catalog.
    pub catalog: Catalog,
}

impl Environment {
    /// Creates an environment with `live` live and `marked` destroyed objects, all stored in a local
    /// directory.
    pub async fn new(kind: Kind, live: usize, marked: usize) -> Self {
        let env = Self::without_bytes(kind, live, marked).await;
        env.put_all();
        env
    }

    /// Like [`Environment::new`], but writes no object files, for tests that store them elsewhere.
    pub async fn without_bytes(kind: Kind, live: usize, marked: usize) -> Self {
        let database = Database::create(kind).await.expect("a database");
        let url = database.url();
        let mut env = Self::at(url, live, marked).await;
        env.database = Some(database);
        env
    }

    /// Creates an environment on an empty database that the caller owns.
    pub async fn at(url: String, live: usize, marked: usize) -> Self {
        let dir = tempfile::tempdir().expect("a directory can be made");
        std::fs::create_dir(dir.path().join("objects")).expect("a directory can be made");
        let mut raw = inspect::connect(&url).await;
        let catalog = catalog::make(&mut raw, live, marked).await;
        raw.close().await.expect("a connection closes");
        Self {
            database: None,
            url,
            dir,
            catalog,
        }
    }

    /// The environment's database. Panics if the environment does not own it.
    pub fn database(&self) -> &Database {
        self.database.as_ref().expect("a database of its own")
    }

    /// The database URL, for `--meta-url`.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// The directory for logs.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// The object directory.
    pub fn objects(&self) -> PathBuf {
        self.dir.path().join("objects")
    }

    /// The object directory's URI, for `--storage`.
    pub fn storage(&self) -> String {
        format!("-2@file://{}", self.objects().display())
    }

    /// Writes every live or marked object of the initial catalog.
    pub fn put_all(&self) {
        for key in self.catalog.keys() {
            self.put(&key);
        }
    }

    /// Writes an object.
    pub fn put(&self, key: &str) {
        let path = self.objects().join(key);
        std::fs::create_dir_all(path.parent().expect("a key has folders"))
            .expect("a directory can be made");
        std::fs::write(path, catalog::content(key)).expect("an object can be written");
    }

    /// Opens a direct database connection.
    pub async fn raw(&self) -> Raw {
        inspect::connect(&self.url).await
    }

    /// Starts a node on this environment with additional arguments.
    pub fn node(&self, name: &str, more: &[&str]) -> Node {
        let storage = self.storage();
        let cluster_flags = ["--meta-url", &self.url, "--storage", &storage];
        Node::start(name, self.dir(), &[&cluster_flags[..], more].concat())
    }
}

/// Waits until one of `nodes` holds the lease. Returns its index, the lease row and the elapsed
/// time.
pub async fn leader(raw: &mut Raw, nodes: &[&Node], bound: Duration) -> (usize, Lease, Duration) {
    let ((which, lease), took) = until("a leader", bound, async || {
        let lease = inspect::lease(raw).await?;
        let which = nodes.iter().position(|node| lease.names(&node.name))?;
        (lease.expires > 0).then_some((which, lease))
    })
    .await;
    (which, lease, took)
}

/// Waits until the node's log contains `what`. Returns the elapsed time.
pub async fn logged(node: &Node, what: &str) -> Duration {
    let log = async || node.log().contains(what).then_some(());
    until(&format!("{} says {what:?}", node.name), BOUND, log)
        .await
        .1
}

/// Waits until the destroyed queue is empty. Returns the elapsed time.
pub async fn drained(raw: &mut Raw, bound: Duration) -> Duration {
    until("an empty destroyed queue", bound, async || {
        inspect::marks(&inspect::state(raw).await)
            .is_empty()
            .then_some(())
    })
    .await
    .1
}
