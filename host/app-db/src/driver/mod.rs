//! What differs between the databases.

pub(crate) mod mysql;
pub(crate) mod postgres;
pub(crate) mod sqlite;

use std::time::Duration;

use aedile_clock::SharedClock;
use aedile_connect::{Catalog, Syntax};
use async_trait::async_trait;
use futures_util::future::BoxFuture;

use crate::foresight::Moment;
use crate::rules::Kind;
use crate::{
    Column, Dialect, Error, Options, Remark, ReplacedLimit, Rows, Statement, Value, Warnings,
};

/// The limit for the results of this crate's own statements.
const OWN_RESULT_BYTES: usize = 1 << 20;

/// The time limit for connecting to one host.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// How long cancelling and disconnecting may take. A handover waits for it.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The table of keys, in the target database.
pub const KEY_TABLE: &str = "aedile_transaction_key";

/// The purpose of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Begin {
    ReadOnly,
    /// One statement that cannot commit by itself.
    Single,
    /// Any of a plugin's statements, of which none may commit.
    Guarded,
}

/// What is checked before a session serves another tick.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Recheck {
    /// What the previous tick can have left.
    Session,
    /// Also what an administrator can have changed.
    Login,
}

/// What a connection has learned before a plugin could change its session.
#[derive(Debug)]
pub(crate) struct Server {
    pub(crate) dialect: Dialect,
    pub(crate) version: String,
    /// The qualified and quoted name of [`KEY_TABLE`], which need not exist.
    pub(crate) key_table: String,
    /// The login, quoted as `GRANT` needs it.
    pub(crate) login: String,
    pub(crate) replaced_limits: Vec<ReplacedLimit>,
}

/// A connection. If one of its futures is dropped, it can only be closed.
#[async_trait]
pub(crate) trait Connection: Send {
    fn server(&self) -> &Server;

    /// Whether the last exchange was completed, so that another can follow.
    fn is_ready(&self) -> bool;

    /// Opens a transaction. A driver may defer that until the next statement.
    async fn begin(&mut self, purpose: Begin) -> Result<(), Error>;

    /// Runs a statement whose result may have up to `limit` bytes.
    async fn run(&mut self, statement: &Statement, kind: Kind, limit: usize)
    -> Result<Rows, Error>;

    /// What makes the running statement fail once it is awaited, if this driver has a way.
    fn interrupt(&self) -> Option<BoxFuture<'static, ()>> {
        None
    }

    /// Lets the database check a statement without running it.
    async fn prepare(&mut self, statement: &Statement, kind: Kind) -> Result<Vec<Column>, Error>;

    /// Fails if this server would refuse a prepared statement at that moment. It changes nothing.
    async fn foresee(
        &mut self,
        _: &Statement,
        _: Kind,
        _: Moment,
    ) -> Result<Option<Remark>, Error> {
        Ok(None)
    }

    /// The warnings about a plugin's statements that have arrived since the last call.
    fn take_warnings(&mut self) -> Warnings {
        Warnings::default()
    }

    /// Commits, provided that the final write, if any, succeeds.
    async fn commit(&mut self, last: Option<&Statement>) -> Result<(), Error>;

    /// Rolls back any open transaction. If that fails, the connection is no longer ready.
    async fn rollback(&mut self);

    /// Whether the server has warned, since the last call, that a rollback has left changes behind.
    fn take_incomplete_rollback(&mut self) -> bool {
        false
    }

    /// Removes all that a tick has left in the session. Returns whether it is now as good as new.
    async fn reset(&mut self) -> bool {
        false
    }

    /// Sets a session up again after a reset. Returns whether it is what a new one would be.
    async fn renew(&mut self, _: Recheck, _: &Options, _statement_limit: Duration) -> bool {
        false
    }

    /// Cancels a statement that is still running, and disconnects.
    async fn close(self: Box<Self>);

    /// Runs one of this crate's own statements.
    async fn run_own(&mut self, statement: &Statement, kind: Kind) -> Result<Rows, Error> {
        self.run(statement, kind, OWN_RESULT_BYTES).await
    }
}

impl Catalog for &mut dyn Connection {
    type Error = Error;

    fn syntax(&self) -> Syntax {
        match self.server().dialect {
            Dialect::Postgres => Syntax::Postgres,
            Dialect::Mysql => Syntax::Mariadb,
            Dialect::Sqlite => Syntax::Sqlite,
        }
    }

    async fn rows<const N: usize>(&mut self, query: String) -> Result<Vec<[String; N]>, Error> {
        let result = self.run_own(&Statement::plain(query), Kind::Read).await?;
        Ok(result.rows.iter().map(|row| texts(row)).collect())
    }
}

fn texts<const N: usize>(row: &[Value]) -> [String; N] {
    std::array::from_fn(|column| {
        let text = row.get(column).and_then(Value::as_str);
        text.unwrap_or_default().to_owned()
    })
}

/// Closes a connection, or drops it if its server does not answer.
pub(crate) async fn close_in_time(connection: Box<dyn Connection>, clock: &SharedClock) {
    let closed = clock.timeout(CLOSE_TIMEOUT, connection.close()).await;
    if closed.is_err() {
        tracing::debug!("the database did not confirm the end of a session");
    }
}
