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
use sqlx::{Connection, Database};
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::LogError;

/// The pool size: one for the tailer, one for the proposer and two for other queries.
const CONNECTIONS: usize = 4;

/// The timeout for closing a connection.
const GOODBYE: Duration = Duration::from_secs(2);

/// The retry delay for a locked SQLite file.
const BUSY_AGAIN: Duration = Duration::from_millis(10);

type OptionsOf<D> = <<D as Database>::Connection as Connection>::Options;

/// Produces the options for each new connection, for the given kind of session.
type Locator<D> = Box<dyn Fn(Session) -> Located<D> + Send + Sync>;

type Located<D> = Pin<Box<dyn Future<Output = Result<OptionsOf<D>, sqlx::Error>> + Send>>;

/// A hook that initializes each new connection.
type Greeting<D> =
    Box<dyn for<'c> Fn(&'c mut <D as Database>::Connection) -> Greeted<'c> + Send + Sync + 'static>;

/// The future returned by [`AfterConnect`].
pub(super) type Greeted<'c> =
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
#[error("the server takes no writes: it is a replica, or is read-only by default")]
pub(super) struct TakesNoWrites;

impl From<TakesNoWrites> for sqlx::Error {
    fn from(error: TakesNoWrites) -> Self {
        Self::Configuration(error.into())
    }
}

/// How to operate behind a connection pooler.
pub(super) struct Sharing {
    /// Transaction settings that prefix each query, replacing session settings.
    pub(super) settings: String,
    /// A message to log when a pooler is first detected.
    pub(super) notice: Option<&'static str>,
}

/// The connection pool.
pub(super) struct Connections<D: Database> {
    locator: Locator<D>,
    greeting: Option<Greeting<D>>,
    sharing: Option<Sharing>,
    /// Whether a pooler was detected. Never reset, because pooler mode works on any
    /// session.
    shared: AtomicBool,
    idle: Mutex<Vec<D::Connection>>,
    /// Incremented each time all connections are discarded.
    given_up: AtomicU64,
    permits: Semaphore,
    clock: SharedClock,
    /// How long to wait for a connection.
    limit: Duration,
    url: String,
}

/// A checked-out connection. It is closed on drop unless it is returned to the pool.
pub(super) struct Lent<'a, D: Database> {
    connection: D::Connection,
    /// Whether it was used before and may have died since.
    pub(super) used: bool,
    /// The pool's generation at checkout.
    since: u64,
    home: &'a Connections<D>,
    _permit: SemaphorePermit<'a>,
}

impl<D: Database> Connections<D> {
    pub(super) fn new(
        options: OptionsOf<D>,
        clock: &SharedClock,
        limit: Duration,
        url: &str,
    ) -> Self {
        let fixed = move |_| -> Located<D> { Box::pin(std::future::ready(Ok(options.clone()))) };
        Self::locating(Box::new(fixed), clock, limit, url)
    }

    /// Connections to a server whose address may change.
    pub(super) fn locating(
        locator: Locator<D>,
        clock: &SharedClock,
        limit: Duration,
        url: &str,
    ) -> Self {
        Self {
            locator,
            greeting: None,
            sharing: None,
            shared: AtomicBool::new(false),
            idle: Mutex::default(),
            given_up: AtomicU64::new(0),
            permits: Semaphore::new(CONNECTIONS),
            clock: clock.clone(),
            limit,
            url: url.to_owned(),
        }
    }

    /// Sets a hook for initialization that connect options cannot express.
    pub(super) fn greeting(
        mut self,
        greeting: impl for<'c> Fn(&'c mut D::Connection) -> Greeted<'c> + Send + Sync + 'static,
    ) -> Self {
        self.greeting = Some(Box::new(greeting));
        self
    }

    /// Allows connecting through a pooler.
    pub(super) fn sharing(mut self, sharing: Sharing) -> Self {
        self.sharing = Some(sharing);
        self
    }

    /// The settings to prefix each query with, if a pooler was detected. The caller must
    /// then use simple queries, because a shared session keeps no prepared statements.
    pub(super) fn settings(&self) -> Option<&str> {
        self.shared().map(|sharing| sharing.settings.as_str())
    }

    fn shared(&self) -> Option<&Sharing> {
        let sharing = self.sharing.as_ref();
        sharing.filter(|_| self.shared.load(Ordering::Acquire))
    }

    /// Switches to pooler mode.
    fn share(&self) {
        let Some(sharing) = &self.sharing else { return };
        let known = self.shared.swap(true, Ordering::AcqRel);
        if let Some(notice) = sharing.notice.filter(|_| !known) {
            tracing::info!(url = self.url, "{notice}");
        }
    }

    fn idle(&self) -> std::sync::MutexGuard<'_, Vec<D::Connection>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Checks out a connection, opening one if none is idle. On error, no statement was
    /// sent.
    pub(super) async fn lend(&self) -> Result<Lent<'_, D>, LogError> {
        let permit = match self.clock.timeout(self.limit, self.permits.acquire()).await {
            Ok(Ok(permit)) => permit,
            Ok(Err(_)) => return Err(LogError::Closed),
            Err(elapsed) => {
                return Err(self.unreachable(&format!("every connection is busy: {elapsed}")));
            }
        };
        let since = self.given_up.load(Ordering::SeqCst);
        let idle = self.idle().pop();
        let used = idle.is_some();
        let connection = match idle {
            Some(connection) => connection,
            None => self.connect().await?,
        };
        Ok(Lent {
            connection,
            used,
            since,
            home: self,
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
                    let options = (self.locator)(Session::Shared).await?;
                    break D::Connection::connect_with(&options).await;
                }
                let options = (self.locator)(Session::Own).await?;
                match D::Connection::connect_with(&options).await {
                    Err(sqlx::Error::Database(error)) if super::fault::is_busy(&*error) => {
                        busy = Some(error);
                        self.clock.sleep(BUSY_AGAIN).await;
                    }
                    Err(sqlx::Error::Database(error))
                        if self.sharing.is_some() && super::fault::is_pooler(error.message()) =>
                    {
                        self.share();
                    }
                    Ok(mut connection) => {
                        if let Some(greeting) = &self.greeting
                            && greeting(&mut connection).await? == Session::Shared
                        {
                            self.share();
                        }
                        break Ok(connection);
                    }
                    other => break other,
                }
            }
        };
        match (self.clock.timeout(self.limit, connect).await, busy) {
            (Ok(Ok(connection)), _) => Ok(connection),
            (Ok(Err(error)), _) => Err(self.no_connection(error)),
            (Err(_), Some(busy)) => Err(self.no_connection(sqlx::Error::Database(busy))),
            (Err(elapsed), None) => Err(self.unreachable(&elapsed.to_string())),
        }
    }

    fn unreachable(&self, reason: &str) -> LogError {
        LogError::Unreachable {
            url: self.url.clone(),
            reason: reason.to_owned(),
        }
    }

    pub(super) fn no_connection(&self, error: sqlx::Error) -> LogError {
        match error {
            // Report the database's message without the driver's prefix.
            sqlx::Error::Database(error) => super::fault::judge_connect(&*error, &self.url),
            sqlx::Error::Configuration(error) if error.is::<TakesNoWrites>() => {
                LogError::ReadOnly {
                    url: self.url.clone(),
                    reason: error.to_string(),
                }
            }
            other => self.unreachable(&other.to_string()),
        }
    }

    /// Runs a statement with a timeout.
    pub(super) async fn bound<T>(
        &self,
        limit: Duration,
        statement: impl Future<Output = Result<T, sqlx::Error>>,
    ) -> Result<T, sqlx::Error> {
        match self.clock.timeout(limit, statement).await {
            Ok(answer) => answer,
            Err(elapsed) => Err(silent(elapsed)),
        }
    }

    /// Closes idle connections. The others are closed when they are returned.
    pub(super) async fn close(&self) {
        self.permits.close();
        let idle = std::mem::take(&mut *self.idle());
        for connection in idle {
            match self.clock.timeout(GOODBYE, connection.close()).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => tracing::debug!(%error, "a connection did not close well"),
                Err(elapsed) => tracing::debug!(%elapsed, "a connection did not close"),
            }
        }
    }
}

/// The error for a timed-out statement, which may have taken effect.
fn silent(elapsed: Elapsed) -> sqlx::Error {
    sqlx::Error::Io(std::io::Error::new(
        std::io::ErrorKind::TimedOut,
        elapsed.to_string(),
    ))
}

impl<D: Database> Lent<'_, D> {
    /// Returns the connection to the pool, unless another one has failed since checkout.
    pub(super) fn give_back(self) {
        let mut idle = self.home.idle();
        if self.since == self.home.given_up.load(Ordering::SeqCst) {
            idle.push(self.connection);
        }
    }

    /// Returns the connection to the pool if the result shows that it is reusable. One to a
    /// read-only server is discarded, because the primary may have changed.
    pub(super) fn settle<T>(self, answer: Result<T, sqlx::Error>) -> Result<T, sqlx::Error> {
        let good = match &answer {
            Ok(_) => true,
            Err(sqlx::Error::Database(error)) => {
                !super::fault::ends_connection(&**error) && !super::fault::takes_no_writes(&**error)
            }
            Err(sqlx::Error::RowNotFound | sqlx::Error::ColumnDecode { .. }) => true,
            Err(_) => false,
        };
        if good && !self.home.permits.is_closed() {
            self.give_back();
        } else if !good {
            // The same fault has probably broken the other connections.
            let mut idle = self.home.idle();
            self.home.given_up.fetch_add(1, Ordering::SeqCst);
            idle.clear();
        }
        answer
    }
}

impl<D: Database> Deref for Lent<'_, D> {
    type Target = D::Connection;

    fn deref(&self) -> &D::Connection {
        &self.connection
    }
}

impl<D: Database> DerefMut for Lent<'_, D> {
    fn deref_mut(&mut self) -> &mut D::Connection {
        &mut self.connection
    }
}

/// Executes a statement at most once.
macro_rules! send {
    ($store:expr, $limit:expr, |$connection:ident| $statement:expr) => {{
        let mut lent = $store.connections.lend().await?;
        let $connection = &mut *lent;
        let answer = $store.connections.bound($limit, $statement).await;
        lent.settle(answer)
    }};
}

/// Executes an idempotent statement, retrying if the connection died while idle.
macro_rules! ask {
    ($store:expr, $limit:expr, |$connection:ident| $statement:expr) => {
        loop {
            let mut lent = $store.connections.lend().await?;
            let used = lent.used;
            let $connection = &mut *lent;
            let answer = $store.connections.bound($limit, $statement).await;
            match lent.settle(answer) {
                Err(sqlx::Error::Io(error))
                    if used && error.kind() != std::io::ErrorKind::TimedOut => {}
                other => break other,
            }
        }
    };
}

pub(super) use {ask, send};
