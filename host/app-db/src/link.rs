//! A session's connection: opened on demand, limited in time, and closed or kept as a spare.

use std::time::Duration;

use aedile_clock::SharedClock;
use tokio::sync::OwnedSemaphorePermit;

use crate::concurrent::Concurrent;
use crate::driver::{Begin, CONNECT_TIMEOUT, Connection, close_in_time};
use crate::foresight::{self, Moment};
use crate::rules::{Kind, Place, refused_write};
use crate::spares::{Connected, Keeper, Source};
use crate::{
    Budget, Database, Dialect, Error, ErrorKind, Key, Remark, Reply, Rows, Statement, Warnings,
    keys, time_limit,
};

/// How long a reset may take. A handover waits for it.
const RESET_TIMEOUT: Duration = Duration::from_secs(1);

/// Keys expire faster than a session can add them.
const CLAIMS_PER_EXPIRY: usize = keys::EXPIRY_BATCH / 2;
const EXPIRY_TIMEOUT: Duration = Duration::from_secs(10);

/// Work for the connection, which the session has admitted.
pub(crate) enum Operation<'a> {
    Run(&'a Statement, Kind, Place),
    Prepare(&'a Statement, Kind),
    /// Prepares a statement, and finds what would keep it from running at that moment.
    DryRun(&'a Statement, Kind, Moment),
    CheckKeys,
    /// Answers `Redundant` if this key's run has committed any key.
    FindKeys(&'a Key),
    /// Before this key is claimed, with the retention.
    ExpireKeys(&'a Key, Duration),
    Begin(Option<&'a Key>),
    /// With the key and the result to store, and the rows that the transaction has changed.
    Commit(Option<(&'a Key, Vec<u8>)>, u64),
    Rollback,
}

/// Whether an operation can have committed anything.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Uncommitted,
    Committing,
}

struct Open {
    connection: Box<dyn Connection>,
    source: Source,
    clock: SharedClock,
    /// Whether every operation has completed and succeeded.
    is_sound: bool,
    stage: Stage,
    /// Whether the last operation has failed, which has ended any transaction.
    is_rolled_back: bool,
    /// Those since the last operation.
    remarks: Vec<Remark>,
}

pub(crate) struct Link {
    database: Database,
    clock: SharedClock,
    open: Option<Open>,
    /// The right to a connection. It outlasts a failed one, so that a tick queues only once.
    pub(crate) permit: Option<OwnedSemaphorePermit>,
    /// Kept for the tick, because statements are admitted before they are sent.
    dialect: Option<Dialect>,
    /// Whether later statements may rely on the session, so that no other can replace it.
    has_state: bool,
    claims: usize,
    pub(crate) warnings: Warnings,
    pub(crate) remarks: Vec<Remark>,
}

impl Link {
    pub(crate) fn new(database: Database, clock: SharedClock) -> Self {
        Self {
            database,
            clock,
            open: None,
            permit: None,
            dialect: None,
            has_state: false,
            claims: 0,
            warnings: Warnings::default(),
            remarks: Vec::new(),
        }
    }

    pub(crate) async fn dialect(&mut self) -> Result<Dialect, Error> {
        match self.dialect {
            Some(dialect) => Ok(dialect),
            None => Ok(*self.dialect.insert(self.database.dialect().await?)),
        }
    }

    /// Opens a transaction, and first expires keys if that is due.
    pub(crate) async fn begin(
        &mut self,
        key: Option<&Key>,
        mut budget: Budget,
    ) -> Result<Reply, Error> {
        if let Some(key) = key {
            if self.claims.is_multiple_of(CLAIMS_PER_EXPIRY) {
                let started = self.clock.boot();
                Box::pin(self.expire_keys(key, budget)).await?;
                budget = budget.after(self.clock.boot().since(started));
            }
            self.claims += 1;
        }
        self.perform(Operation::Begin(key), budget).await
    }

    /// Fails only if it cannot connect, and leaves most of the time to the job.
    async fn expire_keys(&mut self, next: &Key, mut budget: Budget) -> Result<(), Error> {
        if self.open.is_none() {
            self.open = Some(self.connect(budget).await?);
        }
        budget.time = (budget.time / 4).min(EXPIRY_TIMEOUT);
        let expire = Operation::ExpireKeys(next, self.database.options.key_retention);
        if let Err(error) = self.perform(expire, budget).await {
            let (plugin, sqlstate) = (&next.scope.plugin, error.sqlstate);
            tracing::warn!(plugin, sqlstate, "cannot delete expired transaction keys");
        }
        Ok(())
    }

    /// Performs an operation. After an error, no transaction is open.
    pub(crate) async fn perform(
        &mut self,
        operation: Operation<'_>,
        budget: Budget,
    ) -> Result<Reply, Error> {
        let started = self.clock.boot();
        let open = match (self.open.take(), &operation) {
            (Some(open), _) => open,
            (None, Operation::Rollback) => return Ok(Reply::RolledBack),
            (None, Operation::Commit(..) | Operation::Run(_, _, Place::Transaction)) => {
                return Err(Error::connection("the transaction was rolled back"));
            }
            (None, _) => Box::pin(self.connect(budget)).await?,
        };
        let open = self.open.insert(open);
        // A query in autocommit is run for its effect, such as a setting or an advisory lock.
        let leaves_state = matches!(
            operation,
            Operation::Run(_, Kind::Session, _)
                | Operation::Run(_, Kind::Read | Kind::Pragma, Place::Autocommit)
        );
        let time = budget.after(self.clock.boot().since(started)).time;
        let doubt = match &operation {
            Operation::Run(statement, Kind::Other, _)
                if Concurrent::of(&statement.text).is_some() =>
            {
                "it may have left an invalid index or a pending detach; another attempt names it"
            }
            _ => "the write may have been committed",
        };
        let attempt = open.attempt(operation, budget.result_bytes);
        let attempt = self.clock.timeout(time, attempt).await;
        self.warnings.merge(&open.connection.take_warnings());
        self.remarks.append(&mut open.remarks);
        let (stage, is_usable) = (open.stage, attempt.is_ok() && open.connection.is_ready());
        if !is_usable {
            self.close().await;
        }
        let result = attempt.unwrap_or_else(|_| {
            let message = format!("no answer within {time:.1?}, which the tick's wall limit left");
            Err(Error::of_sqlstate("57014", message))
        });
        self.has_state |= leaves_state && result.is_ok();
        result.map_err(|error| match stage {
            Stage::Committing if !is_usable => {
                error.with_kind(ErrorKind::OutcomeUnknown).with_note(doubt)
            }
            _ => error,
        })
    }

    async fn connect(&mut self, budget: Budget) -> Result<Open, Error> {
        if self.has_state {
            return Err(Error::connection(
                "this tick's session has ended, and a new one would lack its settings",
            ));
        }
        let (clock, started) = (&self.clock, self.clock.boot());
        if self.permit.is_none() {
            self.permit = Some(self.database.reserve(clock, budget.time).await?);
        }
        let time = budget.after(clock.boot().since(started)).time;
        let connect = self.database.connect(clock, time);
        let connected = clock.timeout(time.min(CONNECT_TIMEOUT), connect).await;
        let Connected { connection, source } = connected.map_err(Error::connection)??;
        let dialect = connection.server().dialect;
        if *self.dialect.get_or_insert(dialect) != dialect {
            return Err(Error::connection("the address now has another dialect"));
        }
        let replaced = connection.server().replaced_limits.iter().copied();
        Ok(Open {
            remarks: replaced.map(Remark::ReplacedLimit).collect(),
            connection,
            source,
            clock: clock.clone(),
            is_sound: true,
            stage: Stage::Uncommitted,
            is_rolled_back: false,
        })
    }

    /// Cancels a running statement and disconnects, which rolls back an open transaction.
    pub(crate) async fn close(&mut self) {
        if let Some(open) = self.open.take() {
            close_in_time(open.connection, &self.clock).await;
        }
    }

    /// Resets the connection and keeps it as a spare, or else closes it.
    pub(crate) async fn release(mut self) -> Option<Keeper> {
        let open = self.open.as_mut()?;
        let reset = async { open.is_sound && open.connection.reset().await };
        let is_reset = self.clock.timeout(RESET_TIMEOUT, reset).await;
        if !is_reset.unwrap_or(false) {
            self.close().await;
            return None;
        }
        let Open {
            connection, source, ..
        } = self.open.take()?;
        // The permit is released afterwards, so that its next holder finds the connection.
        let connected = Connected { connection, source };
        Some(self.database.spares.put(connected, &self.clock))
    }
}

impl Open {
    async fn attempt(&mut self, operation: Operation<'_>, limit: usize) -> Result<Reply, Error> {
        self.stage = Stage::Uncommitted;
        if self.is_rolled_back && matches!(operation, Operation::Rollback) {
            return Ok(Reply::RolledBack);
        }
        let was_sound = std::mem::take(&mut self.is_sound);
        let mut result = self.dispatch(operation, limit).await;
        self.is_sound = was_sound && result.is_ok();
        self.is_rolled_back = result.is_err();
        if self.is_rolled_back {
            self.connection.rollback().await;
        }
        if let (true, Err(error)) = (self.connection.take_incomplete_rollback(), &mut result) {
            error.is_rollback_incomplete = true;
            error.message += "; the rollback was incomplete, because a table has no transactions";
        }
        result
    }

    async fn dispatch(&mut self, operation: Operation<'_>, limit: usize) -> Result<Reply, Error> {
        let connection = &mut *self.connection;
        Ok(match operation {
            Operation::Run(statement, kind, place) => {
                Reply::Rows(self.run(statement, kind, place, limit).await?)
            }
            Operation::Prepare(statement, kind) => Reply::Rows(Rows {
                columns: connection.prepare(statement, kind).await?,
                ..Rows::default()
            }),
            Operation::DryRun(statement, kind, moment) => {
                let (text, dialect) = (&statement.text, connection.server().dialect);
                foresight::check_place(text, dialect, moment)?;
                let columns = connection.prepare(statement, kind).await?;
                self.remarks
                    .extend(connection.foresee(statement, kind, moment).await?);
                self.remarks
                    .extend(foresight::remarks(text, dialect, kind, moment));
                Reply::Rows(Rows {
                    columns,
                    ..Rows::default()
                })
            }
            Operation::CheckKeys => {
                self.remarks.extend(keys::check_access(connection).await?);
                Reply::Started
            }
            Operation::FindKeys(probe) => {
                if keys::has_committed(connection, probe).await? {
                    Reply::Redundant(Vec::new())
                } else {
                    Reply::RolledBack
                }
            }
            Operation::Begin(None) => {
                connection.begin(Begin::Guarded).await?;
                Reply::Started
            }
            Operation::Begin(Some(key)) => {
                let stored = keys::claim(connection, key).await?;
                stored.map_or(Reply::Started, Reply::Redundant)
            }
            Operation::ExpireKeys(next, retention) => {
                keys::expire(connection, next, retention).await?;
                Reply::Rows(Rows::default())
            }
            Operation::Commit(stored, changed) => {
                let store = |(key, result)| keys::store_result(connection.server(), key, result);
                let last = stored.map(store);
                self.stage = Stage::Committing;
                connection.commit(last.as_ref()).await?;
                Reply::Committed { changed }
            }
            Operation::Rollback => {
                connection.rollback().await;
                Reply::RolledBack
            }
        })
    }

    async fn run(
        &mut self,
        statement: &Statement,
        kind: Kind,
        place: Place,
        limit: usize,
    ) -> Result<Rows, Error> {
        let (connection, clock) = (&mut *self.connection, &self.clock);
        let call = (statement, kind);
        match (place, kind) {
            (Place::Transaction, _) => time_limit::run(connection, call, limit, clock).await,
            (Place::ReadOnly, _) => {
                connection.begin(Begin::ReadOnly).await?;
                let rows = time_limit::run(connection, call, limit, clock).await;
                connection.rollback().await;
                rows.map_err(refused_write)
            }
            // With an explicit commit, nothing commits after its client has gone or has refused
            // its result.
            (Place::Autocommit, Kind::Read | Kind::Write) => {
                connection.begin(Begin::Single).await?;
                let rows = time_limit::run(connection, call, limit, clock).await?;
                self.stage = Stage::Committing;
                connection.commit(None).await?;
                Ok(rows)
            }
            (Place::Autocommit, _) => {
                self.stage = Stage::Committing;
                connection.run(statement, kind, limit).await
            }
        }
    }
}
