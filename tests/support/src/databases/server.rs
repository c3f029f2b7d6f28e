//! The database servers that tests share. In order of preference: the server named in the
//! environment, one on the default local port, or a private one. [`with_servers`] prefers a private
//! one to the default port, because it does not wait for a disk and has no other clients.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::sync::{Arc, Weak};
use std::time::Duration;

use aedile_clock::{SharedClock, SystemClock};
use tokio::sync::Mutex;

use super::{Cluster, DatabaseError, Kind, Raw};

/// The variables that name the servers to use.
const POSTGRES: &str = "AEDILE_TEST_POSTGRES_URL";
const MARIADB: &str = "AEDILE_TEST_MARIADB_URL";

/// The URLs of default local installations.
const USUAL_POSTGRES: &str = "postgres://postgres@127.0.0.1:5432/postgres";
const USUAL_MARIADB: &str = "mariadb://root@127.0.0.1:3306/mysql";

/// The timeout for connecting to the server.
const LIMIT: Duration = Duration::from_secs(30);

/// A server on which tests create their databases.
#[derive(Debug)]
pub struct Server {
    kind: Kind,
    /// The URL of its maintenance database.
    base: url::Url,
    /// Keeps a private server running.
    _cluster: Option<Cluster>,
}

impl Server {
    /// The server of this kind that all tests in the process share. A private server stops when
    /// its last reference is dropped.
    ///
    /// # Errors
    /// No server is running and none can be started.
    pub async fn shared(kind: Kind) -> Result<Arc<Self>, DatabaseError> {
        static POSTGRES: Mutex<Weak<Server>> = Mutex::const_new(Weak::new());
        static MARIADB: Mutex<Weak<Server>> = Mutex::const_new(Weak::new());
        let mut shared = match kind {
            Kind::Mariadb => MARIADB.lock().await,
            Kind::Postgres | Kind::Sqlite => POSTGRES.lock().await,
        };
        if let Some(server) = shared.upgrade() {
            return Ok(server);
        }
        let server = Arc::new(Self::find(kind, false).await?);
        *shared = Arc::downgrade(&server);
        Ok(server)
    }

    async fn find(kind: Kind, prefers_private: bool) -> Result<Self, DatabaseError> {
        let (variable, usual) = match kind {
            Kind::Mariadb => (MARIADB, USUAL_MARIADB),
            Kind::Postgres | Kind::Sqlite => (POSTGRES, USUAL_POSTGRES),
        };
        let wrong = |error| DatabaseError::Url(variable, error);
        let (url, cluster) = match std::env::var(variable) {
            Ok(url) => {
                answers(&url).await.map_err(wrong)?;
                (url, None)
            }
            Err(_) if !prefers_private && answers(usual).await.is_ok() => (usual.to_owned(), None),
            Err(_) => {
                let cluster = match kind {
                    Kind::Mariadb => Cluster::mariadb().await,
                    Kind::Postgres | Kind::Sqlite => Cluster::start().await,
                };
                match cluster {
                    Ok(cluster) => (cluster.url(kind.maintenance()), Some(cluster)),
                    Err(_) if answers(usual).await.is_ok() => (usual.to_owned(), None),
                    Err(error) => return Err(error),
                }
            }
        };
        let base = url::Url::parse(&url)
            .map_err(|error| wrong(sqlx::Error::Configuration(error.into())))?;
        Ok(Self {
            kind,
            base,
            _cluster: cluster,
        })
    }

    /// The server's backend.
    pub fn kind(&self) -> Kind {
        self.kind
    }

    /// The URL of a database on this server.
    pub fn url(&self, database: &str) -> String {
        let mut url = self.base.clone();
        url.set_path(database);
        url.into()
    }

    /// The URL of a database through another address, with TLS disabled.
    pub fn url_by(&self, database: &str, host: &str, port: u16) -> String {
        let mut url = self.base.clone();
        url.set_path(database);
        url.set_host(Some(host)).expect("a host name");
        url.set_port(Some(port)).expect("a URL with a host");
        let (mode, off) = match self.kind {
            Kind::Mariadb => ("ssl-mode", "DISABLED"),
            Kind::Postgres | Kind::Sqlite => ("sslmode", "disable"),
        };
        url.query_pairs_mut().append_pair(mode, off);
        url.into()
    }

    /// The URL of a database as a role whose password is its name.
    pub fn url_as(&self, database: &str, role: &str) -> String {
        let mut url = self.base.clone();
        url.set_path(database);
        url.set_username(role).expect("a URL with a host");
        url.set_password(Some(role)).expect("a URL with a host");
        url.into()
    }

    /// The server's host and port.
    pub fn address(&self) -> (String, u16) {
        let host = self.base.host_str().unwrap_or("127.0.0.1").to_owned();
        let usual = match self.kind {
            Kind::Mariadb => 3306,
            Kind::Postgres | Kind::Sqlite => 5432,
        };
        (host, self.base.port().unwrap_or(usual))
    }

    /// Runs a statement in the maintenance database.
    ///
    /// # Errors
    /// The server rejects the statement.
    pub async fn execute(&self, statement: String) -> Result<(), sqlx::Error> {
        let mut connection = connect(self.base.as_str()).await?;
        connection.run(&statement).await?;
        connection.close().await
    }

    /// Like [`Server::execute`], but blocks on a separate thread so that `Drop` can call it.
    pub(super) fn execute_blocking(&self, statements: Vec<String>) {
        let url = self.base.to_string();
        let run = move || -> Result<(), sqlx::Error> {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .map_err(sqlx::Error::Io)?;
            runtime.block_on(async {
                let mut connection = connect(&url).await?;
                for statement in statements {
                    connection.run(&statement).await?;
                }
                connection.close().await
            })
        };
        match std::thread::spawn(run).join() {
            Ok(Ok(())) => {}
            // This may run while a failed test unwinds, so report errors without panicking.
            Ok(Err(error)) => eprintln!("a test's database was not dropped: {error}"),
            Err(_) => eprintln!("a test's database was not dropped"),
        }
    }
}

/// Runs a command whose tests all share one server of each kind, and keep their files in memory.
///
/// # Errors
/// A server cannot be started, or the command fails.
pub fn with_servers(command: &mut std::process::Command) -> std::io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let mut servers = Vec::new();
    for (kind, variable) in [(Kind::Postgres, POSTGRES), (Kind::Mariadb, MARIADB)] {
        let server = runtime
            .block_on(Server::find(kind, true))
            .map_err(std::io::Error::other)?;
        command.env(variable, server.base.as_str());
        servers.push(server);
    }
    let scratch = crate::scratch::memory_dir()?;
    // Servers and some nodes run as another user.
    std::fs::set_permissions(&scratch, Permissions::from_mode(0o1777))?;
    match command.env("TMPDIR", scratch.path()).status()? {
        status if status.success() => Ok(()),
        status => Err(std::io::Error::other(format!(
            "the command failed: {status}"
        ))),
    }
}

/// Checks that the server at `url` accepts connections.
async fn answers(url: &str) -> Result<(), sqlx::Error> {
    connect(url).await?.close().await
}

async fn connect(url: &str) -> Result<Raw, sqlx::Error> {
    let clock: SharedClock = Arc::new(SystemClock);
    clock
        .timeout(LIMIT, Raw::connect(url))
        .await
        .map_err(|_| sqlx::Error::PoolTimedOut)?
}
