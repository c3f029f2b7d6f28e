//! Runs a statement outside any transaction of the plugin, so that it starts only once.

use super::setup::{LockTimeouts, SearchPath, Tenure};
use super::{Postgres, ROUTINE_COMMITS, leftovers};
use crate::concurrent::Concurrent;
use crate::driver::{Begin, Connection as _};
use crate::error::IN_TRANSACTION;
use crate::lexer::Cursor;
use crate::rules::Kind;
use crate::{Dialect, Error, Rows, Statement};

pub(super) fn is_routine(text: &str) -> bool {
    Cursor::new(text, Dialect::Postgres).accept_any(&["CALL", "DO"])
}

impl Postgres {
    pub(super) async fn run_alone(
        &mut self,
        statement: &Statement,
        kind: Kind,
        limit: usize,
    ) -> Result<Rows, Error> {
        if let Some(concurrent) = Concurrent::of(&statement.text) {
            return self.run_concurrent(statement, &concurrent, limit).await;
        }
        // Only an attempt would show whether a routine commits, and it must not start twice.
        let is_routine = is_routine(&statement.text);
        match self.tenure {
            Tenure::Transaction(_, path) if !is_routine || path == SearchPath::Url => {
                match self.run_with_settings(statement, limit).await {
                    // The server says this before the statement does anything.
                    Err(error) if error.has_sqlstate(IN_TRANSACTION) && !is_routine => {
                        self.send(statement, kind, limit).await
                    }
                    Err(error) if error.has_sqlstate(ROUTINE_COMMITS) => Err(error.with_note(
                        "behind a pooler, the URL's schema needs a transaction; remove it from \
                         the URL, and use ALTER ROLE … SET search_path",
                    )),
                    result => result,
                }
            }
            _ => self.send(statement, kind, limit).await,
        }
    }

    /// Behind a pooler, the host's settings exist only in a transaction.
    async fn run_with_settings(
        &mut self,
        statement: &Statement,
        limit: usize,
    ) -> Result<Rows, Error> {
        self.begin(Begin::Single).await?;
        let result = self.send(statement, Kind::Other, limit).await;
        match &result {
            Ok(_) => self.commit(None).await?,
            Err(_) => self.rollback().await,
        }
        result
    }

    async fn run_concurrent(
        &mut self,
        statement: &Statement,
        concurrent: &Concurrent,
        limit: usize,
    ) -> Result<Rows, Error> {
        leftovers::check(&mut self.client, concurrent).await?;
        self.set_lock_timeout(|timeouts| timeouts.concurrent)
            .await?;
        let result = self.send(statement, Kind::Other, limit).await;
        if !self.is_ready() {
            return result;
        }
        self.set_lock_timeout(|timeouts| timeouts.usual).await?;
        // Another session's build can also have failed while this one waited for it.
        match (result, leftovers::check(&mut self.client, concurrent).await) {
            (Err(error), Err(leftover)) => Err(error.with_note(leftover)),
            (result, checked) => checked.and(result),
        }
    }

    async fn set_lock_timeout(&mut self, choose: fn(LockTimeouts) -> u128) -> Result<(), Error> {
        if let (Tenure::Session, Some(timeouts)) = (&self.tenure, self.lock_timeouts) {
            let set = format!("SET lock_timeout = {}", choose(timeouts));
            self.client.ask(&set, &[]).await?;
        }
        Ok(())
    }
}
