//! The `sql` interface.
//!
//! Its calls do not count as commands. They never reach the log, and a job that keeps its locks
//! short makes many of them.

use crate::bindings::generated::aedile::maintenance::sql::{
    Host, ResultSet, SqlError, Start, Value,
};
use crate::run::abort::AbortReason;
use crate::run::context::Context;
use crate::sql::{SqlCall, SqlReply, SqlRequest};

/// The outer error ends the tick; the inner result goes to the plugin.
type Returned<T> = wasmtime::Result<Result<T, SqlError>>;

impl Context {
    /// Makes a call. `unpack` accepts the kind of reply that its function has.
    async fn call_sql<T>(
        &mut self,
        database: String,
        call: SqlCall,
        unpack: fn(SqlReply) -> Option<T>,
    ) -> Returned<T> {
        let (function, max_bytes) = (call.function(), self.limits.host_call_bytes);
        let request = SqlRequest {
            database,
            call,
            within: self.time_for_call(),
            max_bytes,
        };
        let slot = self.slot.clone();
        let reply = self.call_host(function, |host| {
            Box::pin(async move { slot.idle(host.sql(request)).await.map(Ok) })
        });
        let mismatch = || AbortReason::Host(format!("`{function}` got another function's reply"));
        Ok(match reply.await?? {
            Ok(reply) => Ok(unpack(reply).ok_or_else(mismatch)?),
            // The message may have statements to copy. It is escaped only if the plugin reports it.
            Err(mut error) => {
                let length = error.message.floor_char_boundary(max_bytes);
                error.message.truncate(length);
                Err(error)
            }
        })
    }
}

fn rows(reply: SqlReply) -> Option<ResultSet> {
    match reply {
        SqlReply::Rows(rows) => Some(rows),
        _ => None,
    }
}

fn ended(reply: SqlReply) -> Option<()> {
    matches!(reply, SqlReply::Ended).then_some(())
}

impl Host for Context {
    async fn dialect(&mut self, database: String) -> Returned<String> {
        let name = |reply| match reply {
            SqlReply::Dialect(name) => Some(name),
            _ => None,
        };
        self.call_sql(database, SqlCall::Dialect, name).await
    }

    async fn query(
        &mut self,
        database: String,
        statement: String,
        parameters: Vec<Value>,
    ) -> Returned<ResultSet> {
        let call = SqlCall::Query(statement, parameters);
        self.call_sql(database, call, rows).await
    }

    async fn begin(&mut self, database: String, key: Option<String>) -> Returned<Start> {
        let start = |reply| match reply {
            SqlReply::Start(start) => Some(start),
            _ => None,
        };
        self.call_sql(database, SqlCall::Begin(key), start).await
    }

    async fn execute(
        &mut self,
        database: String,
        statement: String,
        parameters: Vec<Value>,
    ) -> Returned<ResultSet> {
        let call = SqlCall::Execute(statement, parameters);
        self.call_sql(database, call, rows).await
    }

    async fn commit(&mut self, database: String, stored: Vec<u8>) -> Returned<()> {
        self.call_sql(database, SqlCall::Commit(stored), ended)
            .await
    }

    async fn rollback(&mut self, database: String) -> Returned<()> {
        self.call_sql(database, SqlCall::Rollback, ended).await
    }

    async fn autocommit(
        &mut self,
        database: String,
        statement: String,
        parameters: Vec<Value>,
    ) -> Returned<ResultSet> {
        let call = SqlCall::Autocommit(statement, parameters);
        self.call_sql(database, call, rows).await
    }
}
