//! An isolated database for each test, on real SQLite, PostgreSQL and MariaDB.
//!
//! A SQLite database is a file in a temporary directory. The others are created on the server
//! that [`Server::shared`] finds or starts, and removed on drop. Plain `cargo test` lists
//! the tests that need a server as ignored. When one is run without its server, it fails and says
//! what to install.

mod binaries;
mod cluster;

mod pooler;

mod raw;
mod server;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::Mutex;
use std::sync::PoisonError;
use std::sync::atomic::{AtomicU32, Ordering};

use tempfile::TempDir;

pub use cluster::{Cluster, Durability};

pub use pooler::Pooler;

pub use raw::{Answers, Raw, Replay};
pub use server::{Server, with_servers};

/// A failure to set up a test database.
#[derive(Debug, thiserror::Error)]
pub enum DatabaseError {
    /// PostgreSQL is neither running nor installed.
    #[error(
        "the tests need PostgreSQL: set AEDILE_TEST_POSTGRES_URL, or start a server on \
         127.0.0.1:5432, or install its programs (Debian and Ubuntu: apt install postgresql)"
    )]
    NotInstalled,
    /// MariaDB is neither running nor installed.
    #[error(
        "the tests need MariaDB: set AEDILE_TEST_MARIADB_URL, or start a server on \
         127.0.0.1:3306 whose root has no password, or install its programs (Debian and \
         Ubuntu: apt install mariadb-server)"
    )]
    NoMariadb,
    /// PgBouncer is not installed.
    #[error("this test needs PgBouncer (Debian and Ubuntu: apt install pgbouncer)")]
    NoPooler,
    /// The URL in an environment variable does not point to a usable server.
    #[error("{0}: {1}")]
    Url(&'static str, sqlx::Error),
    /// A database program failed.
    #[error("{program} failed: {output}")]
    Program {
        /// The program's name.
        program: &'static str,
        /// The program's output.
        output: String,
    },
    /// A private server or pooler did not start.
    #[error("a private server in {directory} did not come up: {log}")]
    NotUp {
        /// The server's directory.
        directory: String,
        /// The server's log.
        log: String,
    },
    /// A file or process operation failed.
    #[error("{0}")]
    Io(#[from] std::io::Error),
    /// The server refused a statement.
    #[error("{0}")]
    Sql(#[from] sqlx::Error),
}

/// A database backend.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A SQLite file.
    Sqlite,
    /// A PostgreSQL server.
    Postgres,
    /// A MariaDB server.
    Mariadb,
}

impl Kind {
    /// The name of the maintenance database, which exists on every server.
    fn maintenance(self) -> &'static str {
        match self {
            Self::Mariadb => "mysql",
            Self::Postgres | Self::Sqlite => "postgres",
        }
    }
}

/// A database that belongs to one test and is removed on drop.
#[derive(Debug)]
pub struct Database {
    location: Location,
}

#[derive(Debug)]
enum Location {
    Sqlite {
        directory: TempDir,
    },
    Server {
        server: Arc<Server>,
        name: String,
        roles: Mutex<Vec<String>>,
    },
}

impl Database {
    /// Creates a database without tables.
    ///
    /// # Errors
    /// No server is available, or the server rejects the request.
    pub async fn create(kind: Kind) -> Result<Self, DatabaseError> {
        let location = match kind {
            Kind::Sqlite => Location::Sqlite {
                directory: TempDir::new()?,
            },
            Kind::Postgres | Kind::Mariadb => {
                let server = Server::shared(kind).await?;
                let name = unique("aedile_test");
                server.execute(format!("CREATE DATABASE {name}")).await?;
                Location::Server {
                    server,
                    name,
                    roles: Mutex::default(),
                }
            }
        };
        Ok(Self { location })
    }

    /// The database's backend.
    pub fn kind(&self) -> Kind {
        match &self.location {
            Location::Sqlite { .. } => Kind::Sqlite,
            Location::Server { server, .. } => server.kind(),
        }
    }

    /// The database's URL, in `--meta-url` format.
    pub fn url(&self) -> String {
        match &self.location {
            Location::Sqlite { directory } => {
                format!("sqlite:{}", directory.path().join("meta.db").display())
            }
            Location::Server { server, name, .. } => server.url(name),
        }
    }

    /// The file of a SQLite database, which may not exist yet.
    pub fn path(&self) -> Option<PathBuf> {
        match &self.location {
            Location::Sqlite { directory } => Some(directory.path().join("meta.db")),
            Location::Server { .. } => None,
        }
    }

    /// The directory of a SQLite database.
    pub fn directory(&self) -> Option<&Path> {
        match &self.location {
            Location::Sqlite { directory } => Some(directory.path()),
            Location::Server { .. } => None,
        }
    }

    /// The server's host and port, or `None` for SQLite.
    pub fn address(&self) -> Option<(String, u16)> {
        match &self.location {
            Location::Sqlite { .. } => None,
            Location::Server { server, .. } => Some(server.address()),
        }
    }

    /// The database's URL through a proxy at `host` and `port`, or `None` for SQLite.
    pub fn url_by(&self, host: &str, port: u16) -> Option<String> {
        match &self.location {
            Location::Sqlite { .. } => None,
            Location::Server { server, name, .. } => Some(server.url_by(name, host, port)),
        }
    }

    /// Creates a login role with only `grants`, each the text between `GRANT` and `TO`. Returns
    /// a URL that connects as that role.
    ///
    /// # Errors
    /// The server rejects a statement.
    ///
    /// # Panics
    /// On SQLite, which has no roles.
    pub async fn role(&self, grants: &[&str]) -> Result<String, DatabaseError> {
        let Location::Server {
            server,
            name,
            roles,
        } = &self.location
        else {
            panic!("SQLite has no roles");
        };
        let role = unique("aedile");
        let create = match server.kind() {
            Kind::Mariadb => format!("CREATE USER {role} IDENTIFIED BY '{role}'"),
            Kind::Postgres | Kind::Sqlite => format!("CREATE ROLE {role} LOGIN PASSWORD '{role}'"),
        };
        server.execute(create).await?;
        roles
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .push(role.clone());
        let mut raw = self.raw().await?;
        for grant in grants {
            raw.run(&format!("GRANT {grant} TO {role}")).await?;
        }
        Ok(server.url_as(name, &role))
    }

    /// Opens a direct connection, independent of the client under test.
    ///
    /// # Errors
    /// The connection fails.
    pub async fn raw(&self) -> Result<Raw, DatabaseError> {
        Ok(Raw::connect(&self.url()).await?)
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        let Location::Server {
            server,
            name,
            roles,
        } = &mut self.location
        else {
            return;
        };
        // A failed test may still hold a lock in the database.
        let (patience, force, kind_of_role) = match server.kind() {
            Kind::Mariadb => ("SET STATEMENT lock_wait_timeout = 2 FOR ", "", "USER"),
            Kind::Postgres | Kind::Sqlite => ("", " WITH (FORCE)", "ROLE"),
        };
        let mut statements = vec![format!("{patience}DROP DATABASE IF EXISTS {name}{force}")];
        let roles = roles.get_mut().unwrap_or_else(PoisonError::into_inner);
        statements.extend(
            roles
                .iter()
                .map(|role| format!("DROP {kind_of_role} IF EXISTS {role}")),
        );
        server.execute_blocking(statements);
    }
}

/// A name that no other test, process or run uses.
fn unique(prefix: &str) -> String {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let number = NEXT.fetch_add(1, Ordering::Relaxed);
    let mut random = [0_u8; 6];
    getrandom::fill(&mut random).expect("the system has randomness");
    let random = random
        .iter()
        .fold(0_u64, |all, byte| all << 8 | u64::from(*byte));
    format!("{prefix}_{}_{number}_{random:x}", std::process::id())
}

/// Runs an `async fn name(kind: Kind)` as a test on each backend, in the modules `sqlite`,
/// `postgres` and `mariadb`.
#[macro_export]
macro_rules! for_each_database {
    ($($name:ident),+ $(,)?) => {
        $crate::for_each_database!(@one sqlite, Sqlite, cfg(test), $($name),+);
        $crate::for_each_database!(@one postgres, Postgres, ignore = "needs PostgreSQL", $($name),+);
        $crate::for_each_database!(@one mariadb, Mariadb, ignore = "needs MariaDB", $($name),+);
    };
    (@one $module:ident, $kind:ident, $needs:meta, $($name:ident),+) => {
        mod $module {
            $(
                #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
                #[$needs]
                async fn $name() {
                    super::$name($crate::databases::Kind::$kind).await;
                }
            )+
        }
    };
}

/// Like `for_each_database!`, but without SQLite. The modules are `on_postgres` and
/// `on_mariadb`.
#[macro_export]
macro_rules! for_each_server {
    ($($name:ident),+ $(,)?) => {
        $crate::for_each_database!(@one on_postgres, Postgres, ignore = "needs PostgreSQL", $($name),+);
        $crate::for_each_database!(@one on_mariadb, Mariadb, ignore = "needs MariaDB", $($name),+);
    };
}
