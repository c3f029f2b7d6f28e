//! Checks a statement, and changes nothing.

use super::autocommit::is_routine;
use super::client::Reuse;
use super::setup::{SearchPath, Tenure};
use super::{Postgres, leftovers, sequences};
use crate::concurrent::Concurrent;
use crate::driver::{Begin, Connection as _, OWN_RESULT_BYTES};
use crate::foresight::{self, Moment};
use crate::lexer::Cursor;
use crate::rules::Kind;
use crate::{Column, Dialect, Error, ErrorKind, Statement};

/// A verbose plan repeats the columns for each partition.
const PLAN_BYTES: usize = 64 << 20;

impl Postgres {
    /// Checks the statement in the open transaction, and returns its columns.
    pub(super) async fn describe(
        &mut self,
        statement: &Statement,
        kind: Kind,
    ) -> Result<Vec<Column>, Error> {
        let mut sql = Cursor::new(&statement.text, Dialect::Postgres);
        if kind == Kind::Write || sql.accept_any(&["SELECT", "WITH"]) {
            // Only a verbose plan shows the defaults of columns.
            let is_verbose = sequences::may_use_defaults(&statement.text);
            // Unlike preparing, this also checks the privileges.
            let explain = format!(
                "EXPLAIN (VERBOSE {is_verbose}, COSTS OFF) {}",
                statement.text
            );
            self.client
                .queue(&explain, &statement.parameters, Reuse::No)?;
            let plan = self.client.send(PLAN_BYTES).await?;
            if is_verbose {
                self.check_sequences(&plan).await?;
            }
        }
        self.client.queue_description(statement)?;
        Ok(self.client.send(OWN_RESULT_BYTES).await?.columns)
    }

    /// Fails if every live run of the statement would.
    pub(super) async fn check_beyond_preparing(
        &mut self,
        statement: &Statement,
        moment: Moment,
    ) -> Result<(), Error> {
        if foresight::only_tunes(&statement.text, Dialect::Postgres) {
            return self.try_setting(statement, moment).await;
        }
        let Some(concurrent) = Concurrent::of(&statement.text) else {
            return Ok(());
        };
        match leftovers::check(&mut self.client, &concurrent).await {
            Err(error) if error.kind == ErrorKind::Conflict => Ok(()),
            checked => checked,
        }
    }

    /// The server checks the value, and the rollback undoes it.
    async fn try_setting(&mut self, statement: &Statement, moment: Moment) -> Result<(), Error> {
        self.begin(Begin::Single).await?;
        if moment == Moment::AfterQueries {
            self.client.queue("SELECT 1", &[], Reuse::No)?;
        }
        let result = self
            .client
            .ask(&statement.text, &statement.parameters)
            .await;
        self.rollback().await;
        result.map(drop)
    }

    /// What this session does to the statement that its author may not expect.
    pub(super) fn difference(
        &self,
        text: &str,
        kind: Kind,
        moment: Moment,
    ) -> Option<&'static str> {
        let refuses_transaction = foresight::refuses_transaction(text, Dialect::Postgres);
        let has_lock_timeout = (self.lock_timeouts).is_some_and(|timeouts| timeouts.concurrent > 0);
        let is_routine_alone = moment == Moment::Alone && is_routine(text);
        Some(match self.tenure {
            Tenure::Transaction(_, SearchPath::Url) if refuses_transaction => {
                "behind a pooler, it runs without the URL's schema; qualify its names"
            }
            _ if has_lock_timeout && Concurrent::of(text).is_some() => {
                "the lock timeout of the entry or the login can interrupt it and leave it half done"
            }
            Tenure::Transaction(_, SearchPath::Login)
                if refuses_transaction || is_routine_alone =>
            {
                "behind a pooler, the role's own limits and client_min_messages apply to it"
            }
            _ if kind == Kind::Write && self.is_read_only => {
                "it would fail now, because the login or the server is read-only"
            }
            _ => return None,
        })
    }
}
