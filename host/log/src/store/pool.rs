//! A small connection pool that discards suspect connections.
//!
//! The driver's pool pings each connection before and after use. That adds two round trips
//! per statement, and a hung ping occupies its slot forever. This pool instead drops a
//! connection whose statement hit a network error, timed out or was cancelled.

use std::ops::{Deref, DerefMut};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use aedile_clock::{Elapsed, SharedClock};
use aedile_connect::with_remedy;
use sqlx::{Connection, Database};
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::LogError;

/// The pool size: one for the tailer, one for the proposer and two for other queries.
const CONNECTIONS: usize = 4;

/// The timeout for closing a connection.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The retry delay for a locked SQLite file.
const BUSY_RETRY_DELAY: Duration = Duration::from_millis(10);

/// Opens each new connection, for the given kind of session.
type Connector<D> = Box<dyn Fn(Session) -> Connecting<D> + Send + Sync>;

pub(super) type Connecting<D> =
    Pin<Box<dyn Future<Output = Result<<D as Database>::Connection, sqlx::Error>> + Send>>;

/// A hook that initializes each new connection.
type AfterConnect<D> = Box<
    dyn for<'c> Fn(&'c mut <D as Database>::Connection) -> SetupFuture<'c> + Send + Sync + 'static,
>;

/// A check that must pass before each statement.
type BeforeCheckout = Box<dyn Fn() -> Result<(), LogError> + Send + Sync>;

/// The future returned by [`AfterConnect`].
pub(super) type SetupFuture<'c> =
    Pin<Box<dyn Future<Output = Result<Session, sqlx::Error>> + Send + 'c>>;

/// Whether a server session is dedicated or pooled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Session {
    /// The session belongs to this connection.
    Own,
    /// A pooler may run the next transaction in a different session.
    Shared,
}

/// A writing client connected to a read-only server, such as a replica, whose log may be
/// stale.
#[derive(Debug, thiserror::Error)]
#[error("the server is a replica or is read-only by default")]
pub(super) struct ReadOnlyServer;

impl From<ReadOnlyServer> for sqlx::Error {
    fn from(error: ReadOnlyServer) -> Self {
        Self::Configuration(error.into())
    }
}

/// How to operate behind a connection pooler.
pub(super) struct PoolerMode {
    /// Transaction settings that prefix each query, replacing session settings.
    pub(super) settings: String,
    /// A message to log when a pooler is first detected.
    pub(super) notice: Option<&'static str>,
}

/// The connection pool.
pub(super) struct Pool<D: Database> {
    connector: Connector<D>,
    setup: Option<AfterConnect<D>>,
    check: Option<BeforeCheckout>,
    pooler_mode: Option<PoolerMode>,
    /// Whether a pooler was detected. Never reset, because pooler mode works on any
    /// session.
    shared: AtomicBool,
    idle: Mutex<Vec<D::Connection>>,
    /// Incremented each time all connections are discarded.
    generation: AtomicU64,
    permits: Semaphore,
    clock: SharedClock,
    /// How long to wait for a connection.
    limit: Duration,
    url: String,
}

/// A checked-out connection. It is closed on drop unless it is returned to the pool.
pub(super) struct PooledConnection<'a, D: Database> {
    connection: D::Connection,
    /// Whether it was used before and may have died since.
    pub(super) used: bool,
    /// The pool's generation at checkout.
    since: u64,
    pool: &'a Pool<D>,
    _permit: SemaphorePermit<'a>,
}

impl<D: Database> Pool<D> {
    pub(super) fn new(
        connector: Connector<D>,
        clock: &SharedClock,
        limit: Duration,
        url: &str,
    ) -> Self {
        Self {
            connector,
            setup: None,
            check: None,
            pooler_mode: None,
            shared: AtomicBool::new(false),
            idle: Mutex::default(),
            generation: AtomicU64::new(0),
            permits: Semaphore::new(CONNECTIONS),
            clock: clock.clone(),
            limit,
            url: url.to_owned(),
        }
    }

    /// Sets a hook for initialization that connect options cannot express.
    pub(super) fn after_connect(
        mut self,
        setup: impl for<'c> Fn(&'c mut D::Connection) -> SetupFuture<'c> + Send + Sync + 'static,
    ) -> Self {
        self.setup = Some(Box::new(setup));
        self
    }

    /// Makes each checkout fail with the error of `check`.
    pub(super) fn before_checkout(
        &mut self,
        check: impl Fn() -> Result<(), LogError> + Send + Sync + 'static,
    ) {
        self.check = Some(Box::new(check));
    }

    /// Allows connecting through a pooler.
    pub(super) fn pooler_mode(mut self, pooler_mode: PoolerMode) -> Self {
        self.pooler_mode = Some(pooler_mode);
        self
    }

    /// The settings to prefix each query with, if a pooler was detected. The caller must
    /// then use simple queries, because a shared session keeps no prepared statements.
    pub(super) fn settings(&self) -> Option<&str> {
        self.shared()
            .map(|pooler_mode| pooler_mode.settings.as_str())
    }

    fn shared(&self) -> Option<&PoolerMode> {
        if !self.shared.load(Ordering::Acquire) {
            return None;
        }
        self.pooler_mode.as_ref()
    }

    /// Switches to pooler mode.
    fn enter_pooler_mode(&self) {
        let Some(pooler_mode) = &self.pooler_mode else {
            return;
        };
        let known = self.shared.swap(true, Ordering::AcqRel);
        if let Some(notice) = pooler_mode.notice
            && !known
        {
            tracing::info!(url = self.url, "{notice}");
        }
    }

    fn idle(&self) -> std::sync::MutexGuard<'_, Vec<D::Connection>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Checks out a connection, opening one if none is idle. On error, no statement was
    /// sent.
    pub(super) async fn checkout(&self) -> Result<PooledConnection<'_, D>, LogError> {
        let permit = match self.clock.timeout(self.limit, self.permits.acquire()).await {
            Ok(Ok(permit)) => permit,
            Ok(Err(_)) => return Err(LogError::Closed),
            Err(elapsed) => {
                return Err(self.unreachable(&format!("every connection is busy: {elapsed}")));
            }
        };
        self.check.as_ref().map_or(Ok(()), |check| check())?;
        let since = self.generation.load(Ordering::SeqCst);
        let idle = self.idle().pop();
        let used = idle.is_some();
        let connection = match idle {
            Some(connection) => connection,
            None => self.connect().await?,
        };
        Ok(PooledConnection {
            connection,
            used,
            since,
            pool: self,
            _permit: permit,
        })
    }

    /// Opens a connection. While another client switches a new file to WAL mode, SQLite
    /// reports it as busy regardless of the busy timeout, so that error is retried.
    async fn connect(&self) -> Result<D::Connection, LogError> {
        let mut busy = None;
        let connect = async {
            loop {
                if self.shared().is_some() {
                    break (self.connector)(Session::Shared).await;
                }
                match (self.connector)(Session::Own).await {
                    Err(sqlx::Error::Database(error)) if super::fault::is_busy(&*error) => {
                        busy = Some(error);
                        self.clock.sleep(BUSY_RETRY_DELAY).await;
                    }
                    Err(sqlx::Error::Database(error))
                        if self.pooler_mode.is_some()
                            && super::fault::is_pooler(error.message()) =>
                    {
                        self.enter_pooler_mode();
                    }
                    Ok(mut connection) => {
                        if let Some(setup) = &self.setup
                            && setup(&mut connection).await? == Session::Shared
                        {
                            self.enter_pooler_mode();
                        }
                        break Ok(connection);
                    }
                    other => break other,
                }
            }
        };
        match (self.clock.timeout(self.limit, connect).await, busy) {
            (Ok(Ok(connection)), _) => Ok(connection),
            (Ok(Err(error)), _) => Err(self.connect_error(error)),
            (Err(_), Some(busy)) => Err(self.connect_error(sqlx::Error::Database(busy))),
            (Err(elapsed), None) => Err(self.unreachable(&elapsed.to_string())),
        }
    }

    fn unreachable(&self, reason: &str) -> LogError {
        LogError::Unreachable {
            url: self.url.clone(),
            reason: reason.to_owned(),
        }
    }

    pub(super) fn connect_error(&self, error: sqlx::Error) -> LogError {
        match error {
            // Report the database's message without the driver's prefix.
            sqlx::Error::Database(error) => super::fault::classify_connect(&*error, &self.url),
            sqlx::Error::Configuration(error) if error.is::<ReadOnlyServer>() => {
                LogError::ReadOnly {
                    url: self.url.clone(),
                    reason: error.to_string(),
                }
            }
            other => self.unreachable(&with_remedy(other)),
        }
    }

    /// Runs a statement with a timeout.
    pub(super) async fn with_timeout<T>(
        &self,
        limit: Duration,
        statement: impl Future<Output = Result<T, sqlx::Error>>,
    ) -> Result<T, sqlx::Error> {
        match self.clock.timeout(limit, statement).await {
            Ok(answer) => answer,
            Err(elapsed) => Err(timed_out(elapsed)),
        }
    }

    /// Makes every later checkout use a new session.
    pub(super) fn discard_all(&self) {
        let mut idle = self.idle();
        self.generation.fetch_add(1, Ordering::SeqCst);
        idle.clear();
    }

    /// Closes idle connections. The others are closed when they are returned.
    pub(super) async fn close(&self) {
        self.permits.close();
        let idle = std::mem::take(&mut *self.idle());
        for connection in idle {
            self.close_connection(connection).await;
        }
    }

    pub(super) async fn close_connection(&self, connection: D::Connection) {
        match self.clock.timeout(CLOSE_TIMEOUT, connection.close()).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::debug!(%error, "failed to close a connection"),
            Err(elapsed) => tracing::debug!(%elapsed, "timed out closing a connection"),
        }
    }
}

/// The error for a timed-out statement, which may have taken effect.
fn timed_out(elapsed: Elapsed) -> sqlx::Error {
    sqlx::Error::Io(std::io::Error::new(
        std::io::ErrorKind::TimedOut,
        elapsed.to_string(),
    ))
}

impl<D: Database> PooledConnection<'_, D> {
    /// Removes the connection from the pool for good.
    pub(super) fn detach(self) -> D::Connection {
        self.connection
    }

    /// Returns the connection to the pool, unless another one has failed since checkout.
    pub(super) fn release(self) {
        let mut idle = self.pool.idle();
        if self.since == self.pool.generation.load(Ordering::SeqCst) {
            idle.push(self.connection);
        }
    }

    /// Returns the connection to the pool if the result shows that it is reusable. One to a
    /// read-only server is discarded, because the primary may have changed.
    pub(super) fn finish<T>(self, answer: Result<T, sqlx::Error>) -> Result<T, sqlx::Error> {
        let good = match &answer {
            Ok(_) => true,
            Err(sqlx::Error::Database(error)) => {
                !super::fault::ends_connection(&**error)
                    && !super::fault::is_read_only_server(&**error)
            }
            Err(sqlx::Error::RowNotFound | sqlx::Error::ColumnDecode { .. }) => true,
            Err(_) => false,
        };
        if good && !self.pool.permits.is_closed() {
            self.release();
        } else if !good {
            // The same fault has probably broken the other connections.
            self.pool.discard_all();
        }
        answer
    }
}

impl<D: Database> Deref for PooledConnection<'_, D> {
    type Target = D::Connection;

    fn deref(&self) -> &D::Connection {
        &self.connection
    }
}

impl<D: Database> DerefMut for PooledConnection<'_, D> {
    fn deref_mut(&mut self) -> &mut D::Connection {
        &mut self.connection
    }
}

/// Executes a statement at most once.
macro_rules! run_once {
    ($store:expr, $limit:expr, |$connection:ident| $statement:expr) => {{
        let mut pooled = $store.pool.checkout().await?;
        let $connection = &mut *pooled;
        let answer = $store.pool.with_timeout($limit, $statement).await;
        pooled.finish(answer)
    }};
}

/// Executes an idempotent statement, retrying if the connection died while idle.
macro_rules! run_idempotent {
    ($store:expr, $limit:expr, |$connection:ident| $statement:expr) => {
        loop {
            let mut pooled = $store.pool.checkout().await?;
            let used = pooled.used;
            let $connection = &mut *pooled;
            let answer = $store.pool.with_timeout($limit, $statement).await;
            match pooled.finish(answer) {
                Err(sqlx::Error::Io(error))
                    if used && error.kind() != std::io::ErrorKind::TimedOut => {}
                other => break other,
            }
        }
    };
}

pub(super) use run_idempotent;
pub(super) use run_once;
