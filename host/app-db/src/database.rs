//! A node's entry for a database, and how it is connected to.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use aedile_clock::SharedClock;
use aedile_connect::{DatabaseUrl, Exposure, login_warning};
use async_trait::async_trait;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::driver::mysql::Mysql;
use crate::driver::postgres::Postgres;
use crate::driver::sqlite::Sqlite;
use crate::driver::{CONNECT_TIMEOUT, Connection, Recheck};
use crate::spares::{Connected, Spares};
use crate::{Dialect, Error, ErrorKind, Metadata, Options, ReplacedLimit, Trust, Turn, keys};

/// How long a spare connection may take to answer before a new one replaces it.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(2);

/// Supplies the address for each new connection, so that a rotated password takes effect.
#[async_trait]
pub trait UrlSource: Debug + Send + Sync {
    /// The current address.
    ///
    /// # Errors
    /// Why it cannot be read. Plugins see the text, so it must contain no secret.
    async fn url(&self) -> Result<DatabaseUrl, String>;
}

#[async_trait]
impl UrlSource for DatabaseUrl {
    async fn url(&self) -> Result<DatabaseUrl, String> {
        Ok(self.clone())
    }
}

/// A database that plugins may use. Clones share the limit on connections, and the spare ones.
#[derive(Clone, Debug)]
pub struct Database {
    source: Arc<dyn UrlSource>,
    pub(crate) options: Options,
    metadata: Metadata,
    permits: Arc<Semaphore>,
    pub(crate) spares: Spares,
    /// The same two for [`Self::for_second_sessions`].
    second_pool: (Arc<Semaphore>, Spares),
}

/// What [`Database::check`] has found.
#[derive(Clone, Debug)]
pub struct Report {
    /// The database's dialect.
    pub dialect: Dialect,
    /// Its version.
    pub version: String,
    /// Whether the login can use or create the table of keys. The error has the statements to run.
    pub keys: Result<(), Error>,
    /// The login's limits that the entry loosens, or that a job can.
    pub replaced_limits: Vec<ReplacedLimit>,
    /// Why the login may stop working.
    pub login_warning: Option<&'static str>,
    /// The other roles that can use the table of keys, or why they are unknown.
    pub key_users: Result<Exposure, Error>,
}

impl Database {
    /// An entry. Nothing is read or connected yet.
    pub fn new(source: Arc<dyn UrlSource>, options: Options, metadata: Metadata) -> Self {
        let pool = || {
            let permits = Arc::new(Semaphore::new(options.max_connections.into()));
            (permits.clone(), Spares::new(permits))
        };
        let (permits, spares) = pool();
        Self {
            source,
            options,
            metadata,
            permits,
            spares,
            second_pool: pool(),
        }
    }

    /// This database with a pool for the second session of a tick. In one pool, ticks that each
    /// hold a connection would wait for each other's.
    #[must_use]
    pub fn for_second_sessions(self) -> Self {
        let (permits, spares) = self.second_pool.clone();
        Self {
            permits,
            spares,
            ..self
        }
    }

    /// The dialect, which needs no connection.
    ///
    /// # Errors
    /// The address cannot be read.
    pub async fn dialect(&self) -> Result<Dialect, Error> {
        Ok(Dialect::of(&self.url().await?))
    }

    /// Connects as a session would, and writes nothing.
    ///
    /// # Errors
    /// The database cannot be reached, or the login is refused.
    pub async fn check(&self, clock: &SharedClock) -> Result<Report, Error> {
        let check = async {
            let mut connection = self.open_for_check(clock).await?;
            let keys = keys::check_access(&mut *connection).await.map(drop);
            let login_warning = match connection.server().dialect {
                Dialect::Mysql => login_warning(&self.url().await?, clock).await,
                Dialect::Postgres | Dialect::Sqlite => None,
            };
            let key_users = keys::other_users(&mut *connection).await;
            let server = connection.server();
            let report = Report {
                dialect: server.dialect,
                version: server.version.clone(),
                keys,
                replaced_limits: server.replaced_limits.clone(),
                login_warning,
                key_users,
            };
            connection.close().await;
            Ok(report)
        };
        let checked = clock.timeout(CONNECT_TIMEOUT, check).await;
        checked.map_err(Error::connection)?
    }

    /// A spare connection would hide a login that no longer works.
    async fn open_for_check(&self, clock: &SharedClock) -> Result<Box<dyn Connection>, Error> {
        #[cfg(feature = "simulation")]
        if let Some(connection) = crate::simulation::connect(clock) {
            return Ok(connection);
        }
        self.open(&self.url().await?, clock, Duration::MAX).await
    }

    /// The entry's settings.
    pub fn options(&self) -> &Options {
        &self.options
    }

    /// Keeps the present connections from serving another tick.
    pub fn retire_connections(&self) {
        self.spares.retire();
        self.second_pool.1.retire();
    }

    /// A turn for a connection: the `earlier` one if that is for this database, or else a new one.
    pub fn turn(&self, earlier: Option<Turn>) -> Turn {
        let own = earlier.filter(|turn| turn.belongs_to(&self.permits));
        own.unwrap_or_else(|| Turn::new(&self.permits))
    }

    /// The error of a call that has waited for a connection in vain.
    pub fn pool_exhausted(&self) -> Error {
        let message = format!(
            "other jobs hold all connections to this database (max-connections = {})",
            self.options.max_connections
        );
        Error::new(ErrorKind::Unavailable, message)
    }

    async fn url(&self) -> Result<DatabaseUrl, Error> {
        let url = self.source.url().await;
        url.map_err(|reason| Error::new(ErrorKind::Unavailable, reason))
    }

    /// Waits for the right to hold a connection.
    pub(crate) async fn reserve(
        &self,
        clock: &SharedClock,
        limit: Duration,
    ) -> Result<OwnedSemaphorePermit, Error> {
        let mut turn = self.turn(None);
        // A turn that is not granted in time has no permit.
        let _ = clock.timeout(limit, turn.granted()).await;
        turn.into_permit().ok_or_else(|| self.pool_exhausted())
    }

    /// Takes a spare connection or opens one. The caller has a permit, and limits the time.
    pub(crate) async fn connect(
        &self,
        clock: &SharedClock,
        statement_limit: Duration,
    ) -> Result<Connected, Error> {
        #[cfg(feature = "simulation")]
        if let Some(connection) = crate::simulation::connect(clock) {
            let source = self.spares.source(String::new(), clock.boot());
            return Ok(Connected { connection, source });
        }
        let url = self.url().await?;
        let text = url.expose();
        if let Some(spare) = self.spares.take(&text, clock).await {
            let limit = RENEWAL_TIMEOUT.min(statement_limit / 4);
            let renewed = clock.timeout(limit, self.renew(spare, clock, statement_limit));
            if let Ok(Some(connected)) = renewed.await {
                return Ok(connected);
            }
        }
        let source = self.spares.source(text, clock.boot());
        let connection = self.open(&url, clock, statement_limit).await?;
        Ok(Connected { connection, source })
    }

    /// Makes a spare connection ready, or closes it. A new one then reports any lasting problem.
    async fn renew(
        &self,
        mut spare: Connected,
        clock: &SharedClock,
        statement_limit: Duration,
    ) -> Option<Connected> {
        let connection = &mut *spare.connection;
        let recheck = spare.source.recheck(clock.boot());
        if connection
            .renew(recheck, &self.options, statement_limit)
            .await
            && (recheck == Recheck::Session || self.check_login(connection, clock).await.is_ok())
        {
            return Some(spare);
        }
        spare.connection.close().await;
        None
    }

    /// Opens a connection, and checks the login.
    pub(crate) async fn open(
        &self,
        url: &DatabaseUrl,
        clock: &SharedClock,
        statement_limit: Duration,
    ) -> Result<Box<dyn Connection>, Error> {
        let options = &self.options;
        // A refused login is temporary too: the password may be in the middle of a rotation.
        let unavailable = |error: Error| error.with_kind(ErrorKind::Unavailable);
        let mut connection: Box<dyn Connection> = match url {
            DatabaseUrl::Postgres(url) => {
                let host = url.primary(clock, CONNECT_TIMEOUT / 3).await;
                let host = host.map_err(Error::connection)?;
                let opened = Postgres::open(&host, url.search_path(), options, statement_limit);
                Box::new(opened.await.map_err(unavailable)?)
            }
            DatabaseUrl::Mariadb(server) => {
                let opened = Mysql::open(server, options, statement_limit, clock);
                Box::new(opened.await.map_err(unavailable)?)
            }
            DatabaseUrl::Sqlite(path) => {
                self.metadata.check_file(path).await?;
                let opened = Sqlite::open(path.clone(), *options);
                Box::new(opened.await.map_err(unavailable)?)
            }
        };
        if let Err(refusal) = self.check_login(&mut *connection, clock).await {
            connection.close().await;
            return Err(refusal);
        }
        Ok(connection)
    }

    async fn check_login(
        &self,
        connection: &mut dyn Connection,
        clock: &SharedClock,
    ) -> Result<(), Error> {
        match self.options.trust {
            Trust::Restricted => self.metadata.check_login(connection, clock).await,
            Trust::Trusted => Ok(()),
        }
    }
}
