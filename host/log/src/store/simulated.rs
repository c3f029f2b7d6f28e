//! A backend for simulations. Store methods become [`Statement`]s with the usual timeouts.

mod health;
mod history;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aedile_clock::{SharedClock, UnixMillis};
use async_trait::async_trait;

use super::{
    Append, AppendContext, AppendError, Bounds, Fetch, Location, Position, Row, RowSize,
    SqlBackend, Timeouts, Tip,
};
use crate::excerpt::Excerpt;
use crate::health::{HealthRow, HealthStore};
use crate::history::HistoryStore;
use crate::records::{DivergenceRecord, LeaseRecord, NodeRecord, RunRecord};
use crate::schema::{AEDILE_ACTIVITY, Table};
use crate::{Fence, Log, LogError, LogOptions, MetaUrl, Verification};

/// A placeholder URL for error messages.
const URL: &str = "sqlite:simulated";

/// The term that must be current for an append to commit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Term {
    /// The lease name, or `None` for the lease shared with PicoMQ.
    pub name: Option<String>,
    /// The required holder.
    pub holder: String,
    /// The required epoch.
    pub epoch: u64,
}

/// One transaction.
#[derive(Clone, Debug, PartialEq)]
pub enum Statement {
    /// Check write access.
    Writable,
    /// Read the last row index and the snapshot index: [`Reply::Tip`].
    Tip,
    /// Read the server id, the snapshot index and a range of rows: [`Reply::Rows`].
    Fetch {
        /// The first row.
        from: u64,
        /// The maximum number of rows.
        limit: u32,
    },
    /// The snapshot: [`Reply::Snapshot`].
    Snapshot,
    /// Atomically append consecutive rows, checking the same conditions as a real backend:
    /// [`Reply::Landed`], [`Reply::Conflict`] or [`Reply::FencedOut`].
    Append {
        /// The index of the first row.
        first: u64,
        /// The row payloads.
        rows: Vec<Arc<[u8]>>,
        /// The term that must be current.
        fence: Option<Term>,
    },
    /// Store a snapshot if it is newer and the server id matches: [`Reply::Told`].
    StoreSnapshot {
        /// The expected server id.
        server: i64,
        /// The snapshot's index.
        index: u64,
        /// The encoded snapshot.
        payload: Vec<u8>,
    },
    /// Remove the rows up to this one if a snapshot covers them: [`Reply::Told`].
    Truncate(u64),
    /// Read the database clock: [`Reply::Time`].
    Now,
    /// All lease rows: [`Reply::Leases`].
    Leases,
    /// Write a node's row.
    Heartbeat(NodeRecord),
    /// Add a run.
    Run(RunRecord),
    /// Record a divergence.
    NoteDivergence(DivergenceRecord),
    /// All divergences: [`Reply::Divergences`].
    Divergences,
    /// Remove a node's divergence record: [`Reply::Told`].
    ClearDivergence(String),
}

/// The result of a [`Statement`].
#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    /// The statement succeeded.
    Done,
    /// Index of the last row, 0 if there is none, and of the snapshot.
    Tip(u64, Option<u64>),
    /// The server id, the snapshot index and the rows.
    Rows(i64, Option<u64>, Vec<(u64, Vec<u8>)>),
    /// The snapshot's index and payload.
    Snapshot(Option<(u64, Vec<u8>)>),
    /// The rows were committed. Holds the snapshot index and the preceding row's payload.
    Landed(Option<u64>, Option<Vec<u8>>),
    /// The index is taken or invalid.
    Conflict,
    /// The fence's term has ended. The text describes the lease row.
    FencedOut(String),
    /// Whether the statement changed any row.
    Told(bool),
    /// Unix milliseconds.
    Time(i64),
    /// Lease rows.
    Leases(Vec<LeaseRecord>),
    /// Divergences.
    Divergences(Vec<DivergenceRecord>),
}

/// Why a simulated statement failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The database is read-only. The statement had no effect.
    ReadOnly,
    /// The database rejected the statement. It had no effect.
    Refused,
    /// The connection was lost. The statement may have taken effect.
    Lost,
}

/// Chooses the second statement of a transaction, if any, from the reply to the first.
pub type FollowUp = Box<dyn FnOnce(&Reply) -> Option<Statement> + Send>;

/// A simulated metadata database.
#[async_trait]
pub trait Database: Send + Sync + 'static {
    /// Executes a statement atomically and in isolation. It may take effect even if the
    /// future is dropped.
    async fn carry_out(&self, statement: Statement) -> Result<Reply, Failure>;

    /// Executes `read` and its follow-up, and returns both replies. Override this to run
    /// them as one request, as a real database does when it chooses an append's index.
    async fn transact(
        &self,
        read: Statement,
        then: FollowUp,
    ) -> Result<(Reply, Option<Reply>), Failure> {
        let first = self.carry_out(read).await?;
        let second = match then(&first) {
            Some(statement) => Some(self.carry_out(statement).await?),
            None => None,
        };
        Ok((first, second))
    }

    /// The database's address. Override this if a simulation has several databases.
    fn address(&self) -> String {
        URL.to_owned()
    }

    /// Reads the stored verification of the dialect. By default there is none.
    async fn verification(&self) -> Result<Option<Verification>, Failure> {
        Ok(None)
    }

    /// Replaces or removes the stored verification. By default it is not kept.
    async fn set_verification(&self, _: Option<Verification>) -> Result<(), Failure> {
        Ok(())
    }

    /// Reads each node's last heartbeat. By default none is kept.
    async fn nodes(&self) -> Result<Vec<NodeRecord>, Failure> {
        Ok(Vec::new())
    }

    /// Adds runs. Override this to add them atomically in one request, as a real database does.
    async fn add_runs(&self, runs: Vec<RunRecord>) -> Result<(), Failure> {
        for (added, run) in runs.into_iter().enumerate() {
            let reply = self.carry_out(Statement::Run(run)).await;
            reply.map_err(|failure| if added == 0 { failure } else { Failure::Lost })?;
        }
        Ok(())
    }

    /// Deletes the runs with these ids, and returns how many existed.
    async fn delete_runs(&self, _ids: Vec<i64>) -> Result<u64, Failure> {
        Ok(0)
    }

    /// Reads the jobs' health. By default none is kept.
    async fn health(&self) -> Result<Vec<HealthRow>, Failure> {
        Ok(Vec::new())
    }

    /// Stores each row, unless its job has one with the same or a higher serial.
    async fn put_health(&self, _rows: Vec<HealthRow>) -> Result<(), Failure> {
        Ok(())
    }

    /// Deletes a job's row if it has this serial.
    async fn delete_health(&self, _plugin: String, _serial: i64) -> Result<(), Failure> {
        Ok(())
    }

    /// Reads all runs and lease terms, oldest first. By default none is kept.
    async fn history(&self) -> Result<Vec<RunRecord>, Failure> {
        Ok(Vec::new())
    }
}

/// A simulated database keeps activity rows among the heartbeats, under names with this prefix.
const ACTIVITY_ROW: &str = "activity:";

thread_local! {
    static DATABASES: RefCell<BTreeMap<String, Arc<dyn Database>>> = RefCell::default();
}

/// Sets or removes the database that answers for `url` on this thread.
pub fn route(url: &str, database: Option<Arc<dyn Database>>) {
    DATABASES.with_borrow_mut(|databases| match database {
        Some(database) => databases.insert(url.to_owned(), database),
        None => databases.remove(url),
    });
}

/// Connects to the database that [`route`] has set for `url`, if any.
pub(super) fn routed(
    url: &MetaUrl,
    options: &LogOptions,
    clock: &SharedClock,
) -> Option<Arc<dyn SqlBackend>> {
    let database = DATABASES.with_borrow(|databases| databases.get(&url.expose()).cloned())?;
    Some(Simulated::connect(database, options, clock))
}

/// Opens a log on a simulated database.
///
/// # Errors
/// As [`Log::open`].
pub async fn open(
    database: Arc<dyn Database>,
    options: LogOptions,
    clock: SharedClock,
) -> Result<Log, LogError> {
    open_with(database, options, crate::DialectOptions::default(), clock).await
}

/// Like [`open`], with options for the dialect.
///
/// # Errors
/// As [`Log::open_with`].
pub async fn open_with(
    database: Arc<dyn Database>,
    options: LogOptions,
    dialect: crate::DialectOptions,
    clock: SharedClock,
) -> Result<Log, LogError> {
    let url: MetaUrl = URL.parse()?;
    let store = Simulated::connect(database, &options, &clock);
    Log::start(&url, store, options, dialect, clock).await
}

struct Simulated {
    database: Arc<dyn Database>,
    timeouts: Timeouts,
    clock: SharedClock,
}

fn error(failure: Failure) -> LogError {
    let url = URL.to_owned();
    match failure {
        Failure::ReadOnly => LogError::ReadOnly {
            url,
            reason: "it is a standby".to_owned(),
        },
        Failure::Refused => LogError::Database {
            url,
            what: "a statement",
            reason: "it was cancelled".to_owned(),
        },
        Failure::Lost => LogError::Unreachable {
            url,
            reason: "the connection was lost".to_owned(),
        },
    }
}

fn unexpected_reply(reply: Reply) -> LogError {
    LogError::Stopped(format!("unexpected reply from the simulation: {reply:?}"))
}

fn fetched(reply: Reply) -> Result<Fetch, LogError> {
    match reply {
        Reply::Rows(server, snapshot, rows) => Ok(Fetch {
            server: Some(server),
            now: None,
            excerpt: Excerpt::Whole,
            snapshot,
            rows,
        }),
        other => Err(unexpected_reply(other)),
    }
}

fn appended(first: u64, reply: Reply) -> Result<Append, AppendError> {
    match reply {
        Reply::Landed(snapshot, before) => Ok(Append::Landed(
            first,
            Some(AppendContext {
                snapshot,
                before: before.map(|row| Excerpt::Suffix.of(&row).into_owned()),
            }),
        )),
        Reply::Conflict => Ok(Append::Conflict),
        Reply::FencedOut(description) => Ok(Append::FencedOut(description)),
        other => Err(unexpected_reply(other).into()),
    }
}

impl Simulated {
    fn connect(
        database: Arc<dyn Database>,
        options: &LogOptions,
        clock: &SharedClock,
    ) -> Arc<dyn SqlBackend> {
        Arc::new(Self {
            database,
            timeouts: Timeouts::of(options),
            clock: clock.clone(),
        })
    }

    /// Waits for the reply to an append.
    async fn await_append<T>(
        &self,
        request: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, AppendError> {
        let reply = self.clock.timeout(self.timeouts.append, request).await;
        reply
            .unwrap_or(Err(Failure::Lost))
            .map_err(|failure| match failure {
                Failure::Lost => AppendError::Unknown(error(failure)),
                _ => AppendError::Refused(error(failure)),
            })
    }

    async fn append_at_end(
        &self,
        bounds: &Bounds,
        rows: &[Arc<[u8]>],
        fence: Option<Term>,
    ) -> Result<Append, AppendError> {
        let read = Statement::Fetch {
            from: bounds.after.min(bounds.anchor.index),
            limit: u32::MAX,
        };
        let then: FollowUp = {
            let bounds = bounds.clone();
            let rows = rows.to_vec();
            Box::new(move |log| {
                let first = bounds.judge(&fetched(log.clone()).ok()?, &rows).ok()?;
                Some(Statement::Append { first, rows, fence })
            })
        };
        let (log, reply) = self
            .await_append(self.database.transact(read, then))
            .await?;
        match bounds.judge(&fetched(log)?, rows) {
            Ok(first) => match reply.unwrap_or(Reply::Conflict) {
                Reply::Landed(..) => Ok(Append::Landed(first, None)),
                other => appended(first, other),
            },
            Err(outcome) => Ok(outcome),
        }
    }

    async fn within(&self, limit: Duration, statement: Statement) -> Result<Reply, LogError> {
        self.bounded(limit, self.database.carry_out(statement))
            .await
    }

    async fn bounded<T>(
        &self,
        limit: Duration,
        request: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, LogError> {
        match self.clock.timeout(limit, request).await {
            Ok(reply) => reply.map_err(error),
            Err(_) => Err(error(Failure::Lost)),
        }
    }

    async fn execute(&self, statement: Statement) -> Result<Reply, LogError> {
        self.within(self.timeouts.small, statement).await
    }

    async fn done(&self, statement: Statement) -> Result<(), LogError> {
        self.execute(statement).await.map(drop)
    }

    async fn update(&self, limit: Duration, statement: Statement) -> Result<bool, LogError> {
        match self.within(limit, statement).await? {
            Reply::Told(changed) => Ok(changed),
            other => Err(unexpected_reply(other)),
        }
    }
}

#[async_trait]
impl SqlBackend for Simulated {
    fn location(&self) -> Location {
        Location::at(vec![self.database.address()])
    }

    async fn columns(&self, table: &Table) -> Result<Option<Vec<(String, String)>>, LogError> {
        let columns = table.columns.iter();
        let columns = columns.map(|column| (column.0.to_owned(), column.1.to_owned()));
        Ok(Some(Vec::from_iter(columns)).filter(|found| !found.is_empty()))
    }

    async fn create(&self, _: &Table) -> Result<(), LogError> {
        Ok(())
    }

    async fn writable(&self) -> Result<(), LogError> {
        self.done(Statement::Writable).await
    }

    async fn tip(&self) -> Result<Tip, LogError> {
        match self.execute(Statement::Tip).await? {
            Reply::Tip(row, snapshot) => Ok(Tip { row, snapshot }),
            other => Err(unexpected_reply(other)),
        }
    }

    async fn poll(&self, from: u64, excerpt: Excerpt, limit: u32) -> Result<Fetch, LogError> {
        let statement = Statement::Fetch { from, limit };
        let mut fetch = fetched(self.within(self.timeouts.fetch, statement).await?)?;
        if let Some((_, row)) = fetch.rows.first_mut().filter(|(index, _)| *index == from) {
            *row = excerpt.of(row).into_owned();
        }
        Ok(Fetch { excerpt, ..fetch })
    }

    async fn row_sizes(&self, first: u64, last: u64) -> Result<Vec<RowSize>, LogError> {
        let limit = u32::try_from(last + 1 - first).unwrap_or(u32::MAX);
        let rows = self.fetch(first, limit).await?.rows.into_iter().rev();
        let sizes = rows.map(|(index, row)| RowSize {
            index,
            bytes: row.len() as u64,
        });
        Ok(sizes.filter(|row| row.index <= last).collect())
    }

    async fn snapshot(&self) -> Result<Option<Row>, LogError> {
        match self
            .within(self.timeouts.snapshot, Statement::Snapshot)
            .await?
        {
            Reply::Snapshot(snapshot) => Ok(snapshot),
            other => Err(unexpected_reply(other)),
        }
    }

    async fn append(
        &self,
        position: &Position,
        rows: &[Arc<[u8]>],
        fence: Option<&Fence>,
    ) -> Result<Append, AppendError> {
        let fence = fence.map(|fence| Term {
            name: fence.name.clone(),
            holder: fence.holder.clone(),
            epoch: fence.epoch,
        });
        match position {
            &Position::At(first) => {
                let rows = rows.to_vec();
                let request = self
                    .database
                    .carry_out(Statement::Append { first, rows, fence });
                appended(first, self.await_append(request).await?)
            }
            Position::End(bounds) => self.append_at_end(bounds, rows, fence).await,
        }
    }

    async fn store_snapshot(
        &self,
        server: i64,
        index: u64,
        payload: Vec<u8>,
        truncate: u64,
    ) -> Result<bool, LogError> {
        let limit = self.timeouts.snapshot;
        let statement = Statement::StoreSnapshot {
            server,
            index,
            payload,
        };
        if !self.update(limit, statement).await? {
            return Ok(false);
        }
        self.truncate(truncate).await?;
        Ok(true)
    }

    async fn truncate(&self, index: u64) -> Result<(), LogError> {
        self.update(self.timeouts.snapshot, Statement::Truncate(index))
            .await
            .map(drop)
    }

    async fn now(&self) -> Result<UnixMillis, LogError> {
        match self.execute(Statement::Now).await? {
            Reply::Time(now) => Ok(UnixMillis(now)),
            other => Err(unexpected_reply(other)),
        }
    }

    async fn heartbeat(&self, table: &Table, record: &NodeRecord) -> Result<(), LogError> {
        let prefix = if *table == AEDILE_ACTIVITY {
            ACTIVITY_ROW
        } else {
            ""
        };
        let node = format!("{prefix}{}", record.node);
        self.done(Statement::Heartbeat(NodeRecord {
            node,
            ..record.clone()
        }))
        .await
    }

    fn health(&self) -> &dyn HealthStore {
        self
    }

    fn history(&self) -> &dyn HistoryStore {
        self
    }

    async fn nodes(&self, table: &Table) -> Result<Vec<NodeRecord>, LogError> {
        let mut rows = self
            .bounded(self.timeouts.small, self.database.nodes())
            .await?;
        rows.retain(|row| row.node.starts_with(ACTIVITY_ROW) == (*table == AEDILE_ACTIVITY));
        for row in &mut rows {
            row.node = row.node.trim_start_matches(ACTIVITY_ROW).to_owned();
        }
        Ok(rows)
    }

    async fn leases(&self) -> Result<Vec<LeaseRecord>, LogError> {
        match self.execute(Statement::Leases).await? {
            Reply::Leases(leases) => Ok(leases),
            other => Err(unexpected_reply(other)),
        }
    }

    async fn record_divergence(&self, record: &DivergenceRecord) -> Result<(), LogError> {
        self.done(Statement::NoteDivergence(record.clone())).await
    }

    async fn divergences(&self) -> Result<Vec<DivergenceRecord>, LogError> {
        match self.execute(Statement::Divergences).await? {
            Reply::Divergences(recorded) => Ok(recorded),
            other => Err(unexpected_reply(other)),
        }
    }

    async fn clear_divergence(&self, node: &str) -> Result<bool, LogError> {
        let statement = Statement::ClearDivergence(node.to_owned());
        self.update(self.timeouts.small, statement).await
    }

    async fn verification(&self) -> Result<Option<Verification>, LogError> {
        self.bounded(self.timeouts.small, self.database.verification())
            .await
    }

    async fn set_verification(&self, verification: Option<Verification>) -> Result<(), LogError> {
        let request = self.database.set_verification(verification);
        self.bounded(self.timeouts.small, request).await
    }

    async fn close(&self) {}
}
