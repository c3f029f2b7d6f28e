//! A private server in a temporary directory, which a test may stop and start.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use aedile_clock::{SharedClock, SystemClock};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tempfile::TempDir;

use super::binaries::{self, User};
use super::{DatabaseError, Kind};
use crate::certificates::Certificates;
use crate::port::Port;

/// The startup timeout.
const START: Duration = Duration::from_secs(60);
/// The default connection limit.
const CONNECTIONS: u32 = 200;

/// A shell script that runs the server and stops it when standard input closes, so that it
/// stops even if the test process is killed.
pub(super) const WATCH: &str =
    r#""$@" & server=$!; cat >/dev/null; kill "-${STOP:-INT}" "$server"; wait "$server""#;

/// Whether a database's commits wait for a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// They do not, which suffices for the crashes that tests cause.
    Relaxed,
    /// They do, with the database's default settings.
    Default,
}

impl Durability {
    /// Creates a directory for the database's files.
    ///
    /// # Errors
    /// The directory cannot be created.
    pub fn directory(self) -> std::io::Result<TempDir> {
        match self {
            Self::Relaxed => crate::scratch::memory_dir(),
            // `/tmp` and `TMPDIR` are often in memory.
            Self::Default => TempDir::with_prefix_in("aedile-", "/var/tmp"),
        }
    }
}

/// A private server. Dropping it stops the server and removes its files.
#[derive(Debug)]
pub struct Cluster {
    kind: Kind,
    directory: TempDir,
    /// The server executable.
    program: PathBuf,
    user: Option<User>,
    port: Port,
    /// The connection limit.
    connections: u32,
    durability: Durability,
    /// The port of its Galera cluster, if it has one.
    galera: Option<Port>,
    /// Whether it is a MariaDB server that has replicas.
    has_binary_log: bool,
    has_tls: bool,
    watch: Option<Child>,
}

impl Cluster {
    /// Initialises and starts a PostgreSQL server.
    ///
    /// # Errors
    /// PostgreSQL is not installed, or fails.
    pub async fn start() -> Result<Self, DatabaseError> {
        Self::of(CONNECTIONS).await
    }

    /// Like [`Cluster::start`], with a custom connection limit.
    ///
    /// # Errors
    /// PostgreSQL is not installed, or fails.
    pub async fn of(connections: u32) -> Result<Self, DatabaseError> {
        Self::new_postgres(connections, Durability::Relaxed).await
    }

    /// Initialises and starts a server of this kind.
    ///
    /// # Errors
    /// The server is not installed, or fails.
    pub async fn with_durability(
        kind: Kind,
        durability: Durability,
    ) -> Result<Self, DatabaseError> {
        match kind {
            Kind::Mariadb => Self::new_mariadb(durability).await,
            Kind::Postgres | Kind::Sqlite => Self::new_postgres(CONNECTIONS, durability).await,
        }
    }

    async fn new_postgres(connections: u32, durability: Durability) -> Result<Self, DatabaseError> {
        let bin = binaries::directory().ok_or(DatabaseError::NotInstalled)?;
        let program = bin.join("postgres");
        Self::make(
            Kind::Postgres,
            program,
            connections,
            durability,
            "initdb",
            |user, directory| {
                let mut command = binaries::command(bin.join("initdb"), user);
                command
                    .args(["--auth=trust", "--username=postgres", "--encoding=UTF8"])
                    .args(["--no-sync", "--pgdata"])
                    .arg(directory.join("data"));
                command
            },
        )
        .await
    }

    /// Initialises and starts a MariaDB server.
    ///
    /// # Errors
    /// MariaDB is not installed, or fails.
    pub async fn mariadb() -> Result<Self, DatabaseError> {
        Self::new_mariadb(Durability::Relaxed).await
    }

    async fn new_mariadb(durability: Durability) -> Result<Self, DatabaseError> {
        let install = binaries::program(&["mariadb-install-db", "mysql_install_db"]);
        let program = binaries::program(&["mariadbd", "mysqld"]);
        let (Some(install), Some(program)) = (install, program) else {
            return Err(DatabaseError::NoMariadb);
        };
        Self::make(
            Kind::Mariadb,
            program,
            CONNECTIONS,
            durability,
            "mariadb-install-db",
            |user, directory| {
                let mut command = binaries::command(install, user);
                command
                    .args(["--no-defaults", "--auth-root-authentication-method=normal"])
                    .args(["--skip-test-db", "--skip-log-bin"])
                    // A starting server clears its temporary directory, so it must not share
                    // one.
                    .arg(format!("--tmpdir={}", directory.display()))
                    .arg(format!("--datadir={}", directory.join("data").display()));
                command
            },
        )
        .await
    }

    async fn make(
        kind: Kind,
        program: PathBuf,
        connections: u32,
        durability: Durability,
        maker: &'static str,
        make: impl FnOnce(Option<User>, &Path) -> Command,
    ) -> Result<Self, DatabaseError> {
        let user = User::other_than_root();
        let directory = durability.directory()?;
        if let Some(user) = user {
            std::os::unix::fs::chown(directory.path(), Some(user.uid), Some(user.gid))?;
        }
        let made = make(user, directory.path()).stdin(Stdio::null()).output()?;
        if !made.status.success() {
            return Err(DatabaseError::Program {
                program: maker,
                output: String::from_utf8_lossy(&made.stderr).into_owned(),
            });
        }
        let mut cluster = Self {
            kind,
            directory,
            program,
            user,
            port: Port::reserve()?,
            connections,
            durability,
            galera: None,
            has_binary_log: false,
            has_tls: false,
            watch: None,
        };
        cluster.restart().await?;
        Ok(cluster)
    }

    /// The port on 127.0.0.1.
    pub fn port(&self) -> u16 {
        self.port.number()
    }

    /// The directory of the server's socket.
    pub fn socket_directory(&self) -> &Path {
        self.directory.path()
    }

    /// The URL of a database on this server.
    pub fn url(&self, database: &str) -> String {
        let login = match self.kind {
            Kind::Mariadb => "mariadb://root",
            Kind::Postgres | Kind::Sqlite => "postgres://postgres",
        };
        format!("{login}@127.0.0.1:{}/{database}", self.port())
    }

    /// The URL of the maintenance database, which always exists.
    pub fn maintenance_url(&self) -> String {
        self.url(self.kind.maintenance())
    }

    /// The same for a server whose certificate the test kit's driver may refuse.
    pub fn url_without_tls(&self) -> String {
        let off = if self.kind == Kind::Mariadb {
            "DISABLED"
        } else {
            "disable"
        };
        format!("{}?sslmode={off}", self.maintenance_url())
    }

    /// Restarts the server on the same port after [`Cluster::stop`], and waits until it accepts
    /// connections.
    ///
    /// # Errors
    /// The server does not start.
    pub async fn restart(&mut self) -> Result<(), DatabaseError> {
        if self.watch.is_some() {
            return Ok(());
        }
        let log = std::fs::OpenOptions::new()
            .create(true)
            .append(true)
            .open(self.log())?;
        let mut command: Command = binaries::command(PathBuf::from("/bin/sh"), self.user);
        command
            .args(["-c", WATCH, "sh"])
            .arg(&self.program)
            .args(self.arguments())
            .args(self.durability_argument())
            .args(self.tls_arguments())
            .args(self.has_binary_log.then_some("--log-bin=binary"))
            .args(self.galera.iter().flat_map(galera_arguments))
            // MariaDB stops on SIGTERM, whereas PostgreSQL would wait for its clients.
            .envs((self.kind == Kind::Mariadb).then_some(("STOP", "TERM")))
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(log);
        self.watch = Some(command.spawn()?);
        let clock: SharedClock = Arc::new(SystemClock);
        let end = clock.boot() + START;
        let url = self.url_without_tls();
        while clock.boot() < end {
            if super::Raw::connect(&url).await.is_ok() {
                return Ok(());
            }
            clock.sleep(Duration::from_millis(50)).await;
        }
        self.stop();
        Err(DatabaseError::NotUp {
            directory: self.directory.path().display().to_string(),
            log: std::fs::read_to_string(self.log()).unwrap_or_default(),
        })
    }

    /// Stops the server, closing its connections and keeping committed data.
    pub fn stop(&mut self) {
        if let Some(mut watch) = self.watch.take() {
            drop(watch.stdin.take());
            if let Err(error) = watch.wait() {
                eprintln!("a private server cannot be waited for: {error}");
            }
        }
    }

    fn durability_argument(&self) -> Option<&'static str> {
        (self.durability == Durability::Relaxed).then_some(match self.kind {
            Kind::Mariadb => "--innodb-flush-log-at-trx-commit=0",
            Kind::Postgres | Kind::Sqlite => "--fsync=off",
        })
    }

    fn arguments(&self) -> Vec<String> {
        let (directory, port) = (self.directory.path().display(), self.port());
        match self.kind {
            Kind::Mariadb => vec![
                "--no-defaults".to_owned(),
                format!("--datadir={directory}/data"),
                format!("--tmpdir={directory}"),
                format!("--socket={directory}/socket"),
                format!("--pid-file={directory}/pid"),
                format!("--port={port}"),
                "--bind-address=127.0.0.1".to_owned(),
                "--character-set-server=utf8mb4".to_owned(),
                format!("--max-connections={}", self.connections),
            ],
            Kind::Postgres | Kind::Sqlite => vec![
                "-D".to_owned(),
                format!("{directory}/data"),
                format!("--port={port}"),
                "--listen-addresses=127.0.0.1".to_owned(),
                format!("--max-connections={}", self.connections),
                format!("--unix-socket-directories={directory}"),
            ],
        }
    }

    /// Simulates a PostgreSQL crash: the server exits without waiting for clients or writing
    /// anything more, and must recover on its next start.
    ///
    /// # Errors
    /// The server is not running.
    pub fn crash(&mut self) -> Result<(), DatabaseError> {
        let file = self.directory.path().join("data/postmaster.pid");
        let text = std::fs::read_to_string(file)?;
        let pid = text.lines().next().and_then(|line| line.parse().ok());
        let pid = pid.ok_or_else(|| std::io::Error::other("no process id in postmaster.pid"))?;
        kill(Pid::from_raw(pid), Signal::SIGQUIT).map_err(std::io::Error::from)?;
        self.stop();
        Ok(())
    }

    /// Restarts MariaDB as the only node of a Galera cluster.
    ///
    /// # Errors
    /// Galera is not installed, or fails.
    pub async fn enable_galera(&mut self) -> Result<(), DatabaseError> {
        self.stop();
        self.galera = Some(Port::reserve()?);
        self.restart().await
    }

    /// Starts a replica of this server. MariaDB restarts for that, and replicates only later changes.
    ///
    /// # Errors
    /// Either server fails.
    pub async fn replica(&mut self) -> Result<Self, DatabaseError> {
        let port = self.port();
        if self.kind == Kind::Mariadb {
            self.stop();
            self.has_binary_log = true;
            self.restart().await?;
            let replica = Self::mariadb().await?;
            let mut raw = super::Raw::connect(&replica.maintenance_url()).await?;
            raw.run(&format!(
                "SET GLOBAL server_id = 2;
                 CHANGE MASTER TO master_host = '127.0.0.1', master_port = {port}, master_user = 'root';
                 START SLAVE"
            ))
            .await?;
            return Ok(replica);
        }
        let copier = binaries::program(&["pg_basebackup"]).ok_or(DatabaseError::NotInstalled)?;
        let copy = |user, directory: &Path| {
            let mut command = binaries::command(copier, user);
            command
                .args(["--host=127.0.0.1", "--username=postgres", "--no-sync"])
                .args(["--checkpoint=fast", "--write-recovery-conf"])
                .arg(format!("--port={port}"))
                .arg(format!("--pgdata={}/data", directory.display()));
            command
        };
        let (program, connections) = (self.program.clone(), self.connections);
        Self::make(
            self.kind,
            program,
            connections,
            self.durability,
            "pg_basebackup",
            copy,
        )
        .await
    }

    /// Restarts the server with TLS. It trusts the authority's client certificates.
    ///
    /// # Errors
    /// The server does not accept the certificates.
    pub async fn enable_tls(&mut self, certificates: &Certificates) -> Result<(), DatabaseError> {
        self.present(certificates, &["server"]).await
    }

    /// Like [`Cluster::enable_tls`], with another chain of certificates. The server's own is the first.
    ///
    /// # Errors
    /// The server does not accept the certificates.
    pub async fn present(
        &mut self,
        certificates: &Certificates,
        chain: &[&str],
    ) -> Result<(), DatabaseError> {
        self.stop();
        let data = self.directory.path().join("data");
        for (source, file) in [
            (certificates.bundle("chain", chain), "server.crt"),
            (
                certificates.path(&format!("{}.key", chain[0])),
                "server.key",
            ),
            (certificates.path("ca.crt"), "clients.crt"),
        ] {
            std::fs::copy(source, data.join(file))?;
            std::os::unix::fs::chown(data.join(file), self.user.map(|user| user.uid), None)?;
        }
        self.has_tls = true;
        self.restart().await
    }

    fn tls_arguments(&self) -> &'static [&'static str] {
        match self.kind {
            _ if !self.has_tls => &[],
            Kind::Mariadb => &[
                "--ssl-cert=server.crt",
                "--ssl-key=server.key",
                "--ssl-ca=clients.crt",
            ],
            Kind::Postgres | Kind::Sqlite => &["--ssl=on", "--ssl-ca-file=clients.crt"],
        }
    }

    /// Restarts PostgreSQL so that every role but `postgres` needs its password.
    ///
    /// # Errors
    /// The server does not start.
    pub async fn require_passwords(&mut self) -> Result<(), DatabaseError> {
        self.admit("host all all 127.0.0.1/32 scram-sha-256\nlocal all all scram-sha-256")
            .await
    }

    /// Restarts PostgreSQL with these lines of `pg_hba.conf` for every role but `postgres`.
    ///
    /// # Errors
    /// The server does not start.
    pub async fn admit(&mut self, rules: &str) -> Result<(), DatabaseError> {
        let rules = format!("host all postgres 127.0.0.1/32 trust\n{rules}\n");
        self.stop();
        std::fs::write(self.directory.path().join("data/pg_hba.conf"), rules)?;
        self.restart().await
    }

    /// Makes PostgreSQL log every statement before executing it.
    ///
    /// # Errors
    /// The server rejects the setting.
    pub async fn log_statements(&self) -> Result<(), DatabaseError> {
        let mut raw = super::Raw::connect(&self.maintenance_url()).await?;
        raw.run("ALTER SYSTEM SET log_statement = 'all'").await?;
        raw.run("SELECT pg_reload_conf()").await?;
        Ok(raw.close().await?)
    }

    /// How many statements PostgreSQL has logged.
    ///
    /// # Errors
    /// The server's log cannot be read.
    pub fn statements(&self) -> Result<usize, DatabaseError> {
        let log = std::fs::read(self.log())?;
        let log = String::from_utf8_lossy(&log);
        let marks = ["LOG:  statement: ", "LOG:  execute "];
        let logged = log
            .lines()
            .filter(|line| marks.iter().any(|mark| line.contains(mark)));
        Ok(logged.count())
    }

    fn log(&self) -> PathBuf {
        let directory: &Path = self.directory.path();
        directory.join("server.log")
    }
}

fn galera_arguments(port: &Port) -> [String; 6] {
    let address = format!("127.0.0.1:{}", port.number());
    [
        "--binlog-format=ROW".to_owned(),
        "--wsrep-on=ON".to_owned(),
        "--wsrep-provider=/usr/lib/galera/libgalera_smm.so".to_owned(),
        "--wsrep-cluster-address=gcomm://".to_owned(),
        format!("--wsrep-node-address={address}"),
        format!("--wsrep-provider-options=gmcast.listen_addr=tcp://{address};gcache.size=8M"),
    ]
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.stop();
    }
}
