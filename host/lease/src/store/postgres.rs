//! The PostgreSQL backend. One connection runs requests and listens for releases when idle.
//!
//! Behind a transaction pooler such as PgBouncer, prepared statements and session settings
//! do not survive to the next request, and settings leak to other clients. Each request is
//! therefore one simple query that carries its own settings, runs as one transaction and
//! takes one round trip.

use std::sync::Arc;

use aedile_clock::{SharedClock, SystemClock};
use aedile_connect::{PostgresServer, PostgresUrl, Syntax, with_remedy};
use async_trait::async_trait;
use sqlx::postgres::{PgConnectOptions, PgListener, PgPoolOptions, PgRow};
use sqlx::{Acquire as _, AssertSqlSafe, Connection as _, Row as _};

use super::batch::BatchBuilder;
use super::resuming::LOGIN_LIMIT;
use super::statements::{Dialect, Lease, Statements, render};
use super::{Connector, Session, StoreError, decode, decode_named};
use crate::protocol::{Request, Row};

/// The `NOTIFY` channel for releases. The payload is the lease name.
const CHANNEL: &str = "aedile_lease";

const DIALECT: Dialect = Dialect {
    now: "floor(extract(epoch FROM clock_timestamp()) * 1000)::bigint",
    greatest: "greatest",
    id: "BIGINT",
    integer: "BIGINT",
    text: "TEXT",
    text_key: "TEXT",
    options: "",
    insert_ignore: ["INSERT", " ON CONFLICT DO NOTHING"],
    returning: true,
};

/// A PostgreSQL server.
pub(super) struct Postgres {
    url: PostgresUrl,
    lease: Lease,
    clock: SharedClock,
}

struct PostgresSession {
    listener: PgListener,
    /// The transaction settings that prefix each request.
    settings: String,
    statements: Statements,
    lease: Lease,
}

impl Postgres {
    pub(super) fn new(url: PostgresUrl, lease: Lease) -> Self {
        let clock = Arc::new(SystemClock);
        Self { url, lease, clock }
    }

    /// The current primary. A silent host is passed over within half an attempt, unless no other
    /// will do.
    async fn server(&self) -> Result<PostgresServer, sqlx::Error> {
        let (clock, brief) = (&self.clock, self.lease.timeout / 2);
        let started = clock.boot();
        let mut server = match self.url.locate(clock, brief).await {
            Err(sqlx::Error::Io(_)) if clock.boot().since(started) >= brief => {
                self.url.locate(clock, LOGIN_LIMIT / 3).await?
            }
            located => located?,
        };
        server
            .application_name
            .get_or_insert_with(|| "aedile lease".to_owned());
        Ok(server)
    }

    /// Opens a listener. Its pool retries and then reports only a timeout, so a direct
    /// connection is attempted to find the cause.
    async fn listener(&self) -> Result<PgListener, StoreError> {
        let server = self.server().await.map_err(classify)?;
        let diagnosis = async {
            self.clock.sleep(self.lease.timeout / 2).await;
            server.connect().await?.close().await
        };
        tokio::select! {
            biased;
            listener = server.connect_with(|options| self.listen(options)) => listener.map_err(classify),
            Err(error) = diagnosis => Err(classify(error)),
        }
    }

    async fn listen(&self, options: PgConnectOptions) -> Result<PgListener, sqlx::Error> {
        let pool = PgPoolOptions::new()
            .max_connections(1)
            .acquire_timeout(LOGIN_LIMIT.max(self.lease.timeout))
            .acquire_slow_threshold(LOGIN_LIMIT)
            .idle_timeout(None)
            .max_lifetime(None)
            .test_before_acquire(false)
            .connect_lazy_with(options.clone());
        let listener = PgListener::connect_with(&pool).await?;
        // The options expire now, so an attempt of the listener to reconnect must fail.
        pool.set_connect_options(options.socket("/dev/null"));
        Ok(listener)
    }
}

#[async_trait]
impl Connector for Postgres {
    async fn connect(&self) -> Result<Box<dyn Session>, StoreError> {
        let mut listener = self.listener().await?;
        listener.eager_reconnect(false);
        // Shorter than an attempt, to distinguish a locked row from an unresponsive server.
        let limit = (self.lease.timeout * 4 / 5).as_millis();
        let settings = format!(
            "SET TRANSACTION ISOLATION LEVEL READ COMMITTED; \
             SET LOCAL statement_timeout = {limit}; SET LOCAL lock_timeout = {limit}; "
        );
        let connection = listener.acquire().await.map_err(classify)?;
        let standby = "SELECT pg_is_in_recovery()";
        let standby = sqlx::raw_sql(standby).fetch_one(connection).await;
        if standby.and_then(|row| row.try_get(0)).map_err(classify)? {
            return Err(StoreError::WrongRole("the server is a standby".to_owned()));
        }
        listener.listen(CHANNEL).await.map_err(classify)?;
        let mut statements = Statements::new(&self.lease.name, &DIALECT);
        statements.read = statements.read.replace(
            " AS now_ms",
            " AS now_ms, current_setting('transaction_read_only') = 'on' AS read_only",
        );
        statements.release = format!(
            "WITH released AS ({}) SELECT *, pg_notify('{CHANNEL}', $4)::text FROM released",
            statements.release
        );
        Ok(Box::new(PostgresSession {
            listener,
            settings,
            statements,
            lease: self.lease.clone(),
        }))
    }
}

impl PostgresSession {
    /// Send a request with its settings.
    async fn send_request(&mut self, request: &Request) -> Result<Option<PgRow>, StoreError> {
        let text = render(Syntax::Postgres, &self.statements, &self.lease, request);
        Ok(self.fetch(text).await?.into_iter().next())
    }

    async fn fetch(&mut self, text: String) -> Result<Vec<PgRow>, StoreError> {
        let request = format!("{}{text}", self.settings);
        let connection = self.listener.acquire().await.map_err(classify)?;
        // Fetch to completion: the row arrives before the result of the commit.
        let found = sqlx::raw_sql(AssertSqlSafe(request)).fetch_all(connection);
        found.await.map_err(classify)
    }

    async fn read(&mut self) -> Result<Option<Row>, StoreError> {
        let found = self.send_request(&Request::Read).await?;
        let found = found.ok_or(StoreError::Missing)?;
        if found.try_get("read_only").map_err(classify)? {
            return Err(read_only());
        }
        Ok(Some(decode(&found, 0).map_err(classify)?))
    }

    async fn seed(&mut self, seed: &Request) -> Result<Option<Row>, StoreError> {
        // `CREATE TABLE` needs an extra privilege even if the table exists, so try the
        // insert first.
        match self.send_request(seed).await {
            Ok(_) => {}
            Err(StoreError::Missing) => {
                self.fetch(self.statements.create.clone()).await?;
                self.send_request(seed).await?;
            }
            Err(other) => return Err(other),
        }
        self.read().await
    }
}

#[async_trait]
impl Session for PostgresSession {
    async fn perform(&mut self, request: &Request) -> Result<Option<Row>, StoreError> {
        match request {
            Request::Read => self.read().await,
            Request::Seed { .. } => self.seed(request).await,
            Request::Acquire { .. } | Request::Renew { .. } | Request::Release { .. } => {
                let found = self.send_request(request).await?;
                found
                    .as_ref()
                    .map(|found| decode(found, 0))
                    .transpose()
                    .map_err(classify)
            }
        }
    }

    async fn announced(&mut self) -> Result<(), StoreError> {
        let name = self.lease.name.to_string();
        loop {
            match self.listener.try_recv().await.map_err(classify)? {
                // A group's connection has an empty name and wakes on every release.
                Some(announced) if name.is_empty() || announced.payload() == name => return Ok(()),
                Some(_) => {}
                None => return Err(StoreError::Lost("the connection was closed".to_owned())),
            }
        }
    }

    fn batch_builder(&self) -> Option<BatchBuilder> {
        Some(BatchBuilder {
            dialect: DIALECT,
            syntax: Syntax::Postgres,
            list: "",
            channel: Some(CHANNEL),
        })
    }

    async fn rows(&mut self, text: String) -> Result<Vec<(String, Row)>, StoreError> {
        let found = self.fetch(text).await?;
        let rows = found.iter().map(decode_named).collect::<Result<_, _>>();
        rows.map_err(classify)
    }
}

fn read_only() -> StoreError {
    StoreError::WrongRole("transactions are read-only".to_owned())
}

fn classify(error: sqlx::Error) -> StoreError {
    let text = with_remedy(&error);
    let code = error.as_database_error().and_then(|error| error.code());
    match code.as_deref() {
        Some("42P01") => StoreError::Missing,
        Some("25006") => read_only(),
        // Serialization, deadlock, lock and statement time limits, and another
        // session that creates the same table at the same moment.
        Some("40001" | "40P01" | "55P03" | "57014" | "23505" | "42P07" | "42710") => {
            StoreError::Busy(text)
        }
        _ => StoreError::Lost(text),
    }
}
