//! The SQLite backend. Reads write nothing and do not block writers.

use std::path::PathBuf;

use aedile_connect::{Syntax, sqlite};
use async_trait::async_trait;
use sqlx::query::Query;
use sqlx::sqlite::{SqliteArguments, SqliteConnectOptions, SqliteConnection};
use sqlx::{AssertSqlSafe, ConnectOptions as _};

use super::batch::BatchBuilder;
use super::statements::{Dialect, Lease, Statements};
use super::{Connector, Session, StoreError, decode, decode_named, to_column};
use crate::LeaseName;
use crate::protocol::{Request, Row};

const DIALECT: Dialect = Dialect {
    now: "CAST(unixepoch('subsec') * 1000 AS INTEGER)",
    greatest: "max",
    id: "INTEGER",
    integer: "INTEGER",
    text: "TEXT",
    text_key: "TEXT",
    options: "",
    insert_ignore: ["INSERT", " ON CONFLICT DO NOTHING"],
    returning: true,
};

/// A SQLite file.
pub(super) struct Sqlite {
    options: SqliteConnectOptions,
    lease: Lease,
}

struct SqliteSession {
    connection: SqliteConnection,
    /// The maximum number of attempts while the file is locked.
    max_attempts: u128,
    statements: Statements,
    lease: Lease,
}

impl Sqlite {
    pub(super) fn new(path: PathBuf, lease: Lease) -> Self {
        let options = sqlite::writable(&path)
            // Shorter than an attempt, to distinguish a locked file from a hang.
            .busy_timeout(lease.timeout * 4 / 5);
        Self { options, lease }
    }
}

#[async_trait]
impl Connector for Sqlite {
    async fn connect(&self) -> Result<Box<dyn Session>, StoreError> {
        let mut connection = self.options.connect().await.map_err(classify)?;
        // Retry every millisecond. SQLite's own handler backs off to 100 ms and would miss
        // the gaps between other clients' short writes.
        let short_busy_timeout = sqlx::query("PRAGMA busy_timeout = 1");
        short_busy_timeout
            .execute(&mut connection)
            .await
            .map_err(classify)?;
        let mut session = SqliteSession {
            connection,
            // Each try takes just over 1 ms, so a locked file is reported before the
            // attempt times out.
            max_attempts: (self.lease.timeout * 2 / 5).as_millis().max(1),
            statements: Statements::new(&self.lease.name, &DIALECT),
            lease: self.lease.clone(),
        };
        // A read would not detect a read-only file.
        match session.touch().await {
            Err(StoreError::WrongRole(detail)) => Err(StoreError::WrongRole(detail)),
            Err(StoreError::Lost(error)) => Err(StoreError::Lost(error)),
            _ => Ok(Box::new(session)),
        }
    }
}

impl SqliteSession {
    fn query(&self, text: &str) -> Query<'static, sqlx::Sqlite, SqliteArguments> {
        let query = sqlx::query(AssertSqlSafe(text.to_owned()));
        match &self.lease.name {
            LeaseName::Shared => query.bind(0_i64),
            LeaseName::Named(name) => query.bind(name.clone()),
        }
    }

    async fn touch(&mut self) -> Result<(), StoreError> {
        let query = self.query(&self.statements.touch);
        query
            .execute(&mut self.connection)
            .await
            .map_err(classify)?;
        Ok(())
    }

    async fn fetch(
        &mut self,
        query: Query<'static, sqlx::Sqlite, SqliteArguments>,
    ) -> Result<Option<Row>, StoreError> {
        // Fetch to completion: SQLite returns the updated row before it commits, and the
        // commit can still fail, for example on a full disk.
        let found = query.fetch_all(&mut self.connection).await;
        let found = found.map_err(classify)?;
        found
            .first()
            .map(|found| decode(found, 0))
            .transpose()
            .map_err(classify)
    }

    async fn read(&mut self) -> Result<Option<Row>, StoreError> {
        let found = self.fetch(self.query(&self.statements.read)).await?;
        found.ok_or(StoreError::Missing).map(Some)
    }

    async fn attempt(&mut self, request: &Request) -> Result<Option<Row>, StoreError> {
        let holder = self.lease.holder.clone();
        match request {
            Request::Read => self.read().await,
            Request::Acquire { .. } => {
                let query = self.query(&self.statements.acquire);
                let Some(acquire) = self.lease.acquire(request) else {
                    return Ok(None);
                };
                let query = query
                    .bind(acquire.holder.to_owned())
                    .bind(acquire.floor)
                    .bind(acquire.ttl_ms)
                    .bind(acquire.seen_holder.to_owned())
                    .bind(acquire.seen_epoch)
                    .bind(acquire.not_after_ms)
                    .bind(acquire.regardless)
                    .bind(acquire.unchanged);
                self.fetch(query).await
            }
            Request::Renew { epoch } => {
                let query = self.query(&self.statements.renew);
                let query = query.bind(holder).bind(to_column(*epoch));
                self.fetch(query.bind(self.lease.ttl_ms)).await
            }
            Request::Release { epoch } => {
                let query = self.query(&self.statements.release);
                self.fetch(query.bind(holder).bind(to_column(*epoch))).await
            }
            Request::Seed { epoch } => {
                let create = sqlx::query(AssertSqlSafe(self.statements.create.clone()));
                create
                    .execute(&mut self.connection)
                    .await
                    .map_err(classify)?;
                let seed = self.query(&self.statements.seed).bind(to_column(*epoch));
                seed.execute(&mut self.connection).await.map_err(classify)?;
                self.read().await
            }
        }
    }
}

#[async_trait]
impl Session for SqliteSession {
    async fn perform(&mut self, request: &Request) -> Result<Option<Row>, StoreError> {
        let mut left = self.max_attempts;
        loop {
            let answer = self.attempt(request).await;
            if !should_retry(&mut left, &answer) {
                return answer;
            }
        }
    }

    async fn announced(&mut self) -> Result<(), StoreError> {
        // SQLite has no notifications.
        std::future::pending().await
    }

    fn batch_builder(&self) -> Option<BatchBuilder> {
        Some(BatchBuilder {
            dialect: DIALECT,
            syntax: Syntax::Sqlite,
            list: "VALUES ",
            channel: None,
        })
    }

    async fn rows(&mut self, text: String) -> Result<Vec<(String, Row)>, StoreError> {
        let mut left = self.max_attempts;
        let found = loop {
            let text = AssertSqlSafe(text.clone());
            let found = sqlx::raw_sql(text).fetch_all(&mut self.connection).await;
            let found = found.map_err(classify);
            if !should_retry(&mut left, &found) {
                break found?;
            }
        };
        let rows = found.iter().map(decode_named).collect::<Result<_, _>>();
        rows.map_err(classify)
    }
}

/// Uses up one attempt. Returns whether the file was locked and attempts remain.
fn should_retry<T>(left: &mut u128, answer: &Result<T, StoreError>) -> bool {
    *left -= 1;
    *left > 0 && matches!(answer, Err(StoreError::Busy(_)))
}

/// Classifies an error by its primary result code.
fn classify(error: sqlx::Error) -> StoreError {
    let text = error.to_string();
    let code = error
        .as_database_error()
        .and_then(|error| error.code())
        .and_then(|code| code.parse::<i32>().ok())
        .map(|code| code & 0xff);
    match code {
        Some(5 | 6) => StoreError::Busy(text),
        Some(8) => StoreError::WrongRole("the database file is read-only".to_owned()),
        Some(1) if text.contains("no such table") => StoreError::Missing,
        _ => StoreError::Lost(text),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tempfile::TempDir;

    use super::*;
    use crate::protocol::Claim;

    fn file(directory: &TempDir, holder: &str) -> Sqlite {
        let lease = Lease {
            name: LeaseName::Shared,
            holder: holder.to_owned(),
            ttl_ms: 10_000,
            timeout: Duration::from_secs(2),
        };
        Sqlite::new(directory.path().join("meta.db"), lease)
    }

    fn acquire(seen: &Row, claim: Claim, floor: u64, not_after_ms: i64) -> Request {
        Request::Acquire {
            seen: seen.clone(),
            claim,
            floor,
            not_after_ms,
        }
    }

    #[tokio::test]
    async fn an_acquisition_checks_the_observed_row_and_its_deadline() {
        let directory = TempDir::new().expect("a directory");
        let mut session = file(&directory, "me").connect().await.expect("a session");
        assert!(matches!(
            session.perform(&Request::Read).await,
            Err(StoreError::Missing)
        ));
        let seed = Request::Seed { epoch: 4 };
        let free = session
            .perform(&seed)
            .await
            .expect("seeded")
            .expect("a row");
        assert_eq!((free.epoch, free.expires_at_ms), (4, 0));
        let now = free.now_ms;
        let soon = free.now_ms + 60_000;

        let mut ask = async |request: Request| session.perform(&request).await.expect("an answer");
        let late = acquire(&free, Claim::Lapsed, 0, now - 1);
        assert_eq!(ask(late).await, None, "its time is over");
        let mut other = free.clone();
        other.epoch = 3;
        let stale = acquire(&other, Claim::Lapsed, 0, soon);
        assert_eq!(ask(stale).await, None, "another epoch");
        other = free.clone();
        other.holder = "x".to_owned();
        let stale = acquire(&other, Claim::Lapsed, 0, soon);
        assert_eq!(ask(stale).await, None, "another holder");

        let won = ask(acquire(&free, Claim::Lapsed, 7, soon)).await;
        let won = won.expect("it is free");
        assert_eq!(
            (won.holder.as_str(), won.epoch),
            ("me", 8),
            "above the floor"
        );
        assert_eq!(won.expires_at_ms - won.now_ms, 10_000);

        let held = acquire(&won, Claim::Lapsed, 0, soon);
        assert_eq!(ask(held).await, None, "it has not lapsed");
        let mut renewed = won.clone();
        renewed.expires_at_ms -= 1;
        let changed = acquire(&renewed, Claim::Unchanged, 0, soon);
        assert_eq!(ask(changed).await, None, "it was renewed meanwhile");
        let unchanged = ask(acquire(&won, Claim::Unchanged, 0, soon)).await;
        assert_eq!(unchanged.expect("unchanged").epoch, 9);

        assert_eq!(ask(Request::Renew { epoch: 8 }).await, None);
        assert_eq!(ask(Request::Release { epoch: 8 }).await, None);
        let released = ask(Request::Release { epoch: 9 }).await.expect("ours");
        assert_eq!((released.epoch, released.expires_at_ms), (9, 0));
        let late = ask(Request::Renew { epoch: 9 }).await;
        assert_eq!(
            late, None,
            "a renewal does not bring back what was released"
        );
    }

    #[tokio::test]
    async fn a_file_that_takes_no_writes_has_the_wrong_role() {
        let directory = TempDir::new().expect("a directory");
        let mut made = file(&directory, "me").connect().await.expect("a session");
        made.perform(&Request::Seed { epoch: 0 })
            .await
            .expect("seeded");
        let mut sqlite = file(&directory, "me");
        sqlite.options = sqlite.options.read_only(true);
        let refused = sqlite.connect().await.err().expect("refused");
        assert!(matches!(refused, StoreError::WrongRole(_)), "{refused:?}");
    }
}
