//! The contract of plugins' SQL, from `docs/reference/sql.md`, on each real database.

#![allow(
    clippy::unwrap_used,
    reason = "`for_each_database!` makes tests of these functions"
)]

mod access;
mod connections;
mod dry_runs;
mod hosted;
mod keys;
mod limits;
mod maintenance;
mod placeholders;
mod privacy;
mod spares;
mod transactions;
mod traps;
mod values;
mod warnings;

use std::sync::Arc;
use std::time::Duration;

use aedile_app_db::{
    Answer, Budget, Call, Database, Error, ErrorKind, Key, KeyScope, Metadata, Options, Reply,
    Rows, Session, Statement, Value,
};
use aedile_connect::DatabaseUrl;
use aedile_tests_support::databases::{self, Kind, Raw};
use aedile_tests_support::wait::{clock, until};

const PATIENCE: Duration = Duration::from_secs(60);
const ADD: &str = "UPDATE account SET balance = balance + 1 WHERE id = 1";
const ACCOUNT: &str = "CREATE TABLE account (id INT PRIMARY KEY, balance BIGINT NOT NULL); \
    INSERT INTO account VALUES (1, 0), (2, 0)";

/// An application with its own connection and two accounts.
struct App {
    raw: Raw,
    database: databases::Database,
}

impl App {
    async fn new(kind: Kind) -> Self {
        let database = databases::Database::create(kind).await.unwrap();
        let mut raw = database.raw().await.unwrap();
        raw.run(ACCOUNT).await.unwrap();
        Self { raw, database }
    }

    fn tick(&self) -> Tick {
        Tick::at(&self.database.url())
    }

    fn tick_with(&self, change: impl FnOnce(&mut Options)) -> Tick {
        Tick::on(entry(&self.database.url(), change))
    }

    async fn run(&mut self, sql: &str) {
        self.raw.run(sql).await.unwrap();
    }

    async fn number(&mut self, sql: &str) -> i64 {
        self.raw.integers(sql).await.unwrap()[0]
    }

    async fn balance(&mut self) -> i64 {
        self.number("SELECT balance FROM account WHERE id = 1")
            .await
    }

    /// Waits until the server runs this many statements that start with `prefix`.
    async fn until_running(&mut self, prefix: &str, count: i64) {
        let sessions = match self.database.kind() {
            Kind::Postgres => {
                "pg_stat_activity WHERE datname = current_database() AND state = 'active' AND query"
            }
            _ => "information_schema.processlist WHERE db = DATABASE() AND info",
        };
        let query = format!("SELECT count(*) FROM {sessions} LIKE '{prefix}%'");
        until(&query, PATIENCE, async || {
            (self.number(&query).await == count).then_some(())
        })
        .await;
    }
}

/// An entry whose limits a slow machine does not reach, unless `change` lowers them.
fn entry(url: &str, change: impl FnOnce(&mut Options)) -> Database {
    entry_beside(Metadata::in_memory(), url, change)
}

fn entry_beside(metadata: Metadata, url: &str, change: impl FnOnce(&mut Options)) -> Database {
    let mut options = Options::default();
    options.lock_timeout = PATIENCE;
    options.idle_transaction_timeout = PATIENCE * 10;
    change(&mut options);
    Database::new(
        Arc::new(url.parse::<DatabaseUrl>().unwrap()),
        options,
        metadata,
    )
}

/// A plugin's tick.
struct Tick {
    session: Session,
    scope: KeyScope,
    budget: Budget,
}

impl Tick {
    fn new(session: Session) -> Self {
        let scope = KeyScope::new("cluster", "job", "run");
        Self {
            session,
            scope,
            budget: Budget::new(PATIENCE * 10, 1 << 20),
        }
    }

    fn on(database: Database) -> Self {
        Self::new(Session::live(database, clock()))
    }

    fn at(url: &str) -> Self {
        Self::on(entry(url, |_| {}))
    }

    async fn answer(&mut self, call: Call) -> Result<Answer, Error> {
        self.session.call(call, self.budget).await
    }

    async fn call(&mut self, call: Call) -> Result<Reply, Error> {
        Ok(self.answer(call).await?.reply)
    }

    async fn with(
        &mut self,
        call: fn(Statement) -> Call,
        sql: &str,
        parameters: &[Value],
    ) -> Result<Rows, Error> {
        match self
            .call(call(Statement::new(sql, parameters.to_vec())))
            .await?
        {
            Reply::Rows(rows) => Ok(rows),
            other => panic!("{sql}: {other:?}"),
        }
    }

    async fn query(&mut self, sql: &str) -> Result<Rows, Error> {
        self.with(Call::Query, sql, &[]).await
    }

    async fn value(&mut self, sql: &str) -> Value {
        self.query(sql).await.unwrap().rows[0][0].clone()
    }

    async fn execute(&mut self, sql: &str) -> Result<Rows, Error> {
        self.with(Call::Execute, sql, &[]).await
    }

    async fn autocommit(&mut self, sql: &str) -> Result<Rows, Error> {
        self.with(Call::Autocommit, sql, &[]).await
    }

    async fn begin(&mut self) {
        assert_eq!(self.call(Call::Begin(None)).await, Ok(Reply::Started));
    }

    async fn claim(&mut self, key: &str) -> Result<Reply, Error> {
        let key = Key::new(Arc::new(self.scope.clone()), key);
        self.call(Call::Begin(Some(key))).await
    }

    async fn commit(&mut self) -> Result<Reply, Error> {
        self.call(Call::Commit(Vec::new())).await
    }

    /// Adds 1 to the balance under a key, which is also the result. Returns whether it did.
    async fn add_once(&mut self, key: &str) -> Result<bool, Error> {
        if let Reply::Redundant(result) = self.claim(key).await? {
            assert_eq!(result, key.as_bytes());
            return Ok(false);
        }
        let added = self.execute(ADD).await;
        let committed = self.call(Call::Commit(key.into())).await;
        assert_eq!(added.and(committed)?, Reply::Committed { changed: 1 });
        Ok(true)
    }

    async fn end(self) {
        self.session.close().await;
    }
}

#[track_caller]
fn fails<T: std::fmt::Debug>(result: Result<T, Error>, kind: ErrorKind) -> Error {
    let error = result.unwrap_err();
    assert_eq!(error.kind, kind, "{error:?}");
    error
}

/// Replaces `$1` and `$2` where the database has other placeholders.
fn native(kind: Kind, sql: &str) -> String {
    match kind {
        Kind::Mariadb => sql.replace("$1", "?").replace("$2", "?"),
        Kind::Postgres | Kind::Sqlite => sql.to_owned(),
    }
}

/// Like `ADD`, but it takes an hour or more.
fn endless_update(kind: Kind) -> String {
    let wait = match kind {
        Kind::Postgres => "pg_sleep(3600) IS NOT NULL",
        Kind::Mariadb => "SLEEP(3600) >= 0",
        Kind::Sqlite => {
            "(WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i FROM n) SELECT count(*) FROM n)"
        }
    };
    format!("{ADD} AND {wait}")
}

/// Earlier releases have known vulnerabilities.
#[tokio::test]
async fn the_bundled_sqlite_is_at_least_3_54() {
    let mut app = App::new(Kind::Sqlite).await;
    let version = app.raw.texts("SELECT sqlite_version()").await.unwrap();
    let numbers: Vec<u32> = version[0].split('.').flat_map(str::parse).collect();
    assert!(numbers >= vec![3, 54], "{version:?}");
}
