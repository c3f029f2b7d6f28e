//! Finds what preparing a statement does not, and changes nothing.

use super::autocommit::is_routine;
use super::client::Reuse;
use super::setup::{SearchPath, Tenure};
use super::{Postgres, leftovers};
use crate::concurrent::Concurrent;
use crate::driver::{Begin, Connection as _};
use crate::foresight::{self, Moment};
use crate::lexer::Cursor;
use crate::rules::Kind;
use crate::{Dialect, Error, ErrorKind, Rows, Statement, Value};

/// The sequences that the plan `$1` takes values from, but the login may not. An identity column
/// needs no privilege, and its call has no cast.
const DENIED_SEQUENCES: &str = r"SELECT name FROM regexp_matches($1, 'nextval\(''([^'']+)''::regclass\)', 'g') found,
    unnest(found) name WHERE NOT has_sequence_privilege(name, 'USAGE, UPDATE') LIMIT 1";

impl Postgres {
    /// Fails if every live run of the statement would.
    pub(super) async fn check_beyond_preparing(
        &mut self,
        statement: &Statement,
        moment: Moment,
    ) -> Result<(), Error> {
        let mut sql = Cursor::new(&statement.text, Dialect::Postgres);
        if foresight::only_tunes(&statement.text, Dialect::Postgres) {
            // The server checks the value, and the rollback undoes it.
            self.rolled_back(statement, moment).await?;
        } else if let Some(concurrent) = Concurrent::of(&statement.text) {
            match leftovers::check(&mut self.client, &concurrent).await {
                Err(error) if error.kind != ErrorKind::Conflict => return Err(error),
                _ => {}
            }
        } else if sql.finds("INSERT") && sql.accept_any(&["INSERT", "MERGE", "WITH"]) {
            self.check_sequences(statement).await?;
        }
        Ok(())
    }

    async fn rolled_back(&mut self, statement: &Statement, moment: Moment) -> Result<Rows, Error> {
        self.begin(Begin::Single).await?;
        if moment == Moment::AfterQueries {
            self.client.queue("SELECT 1", &[], Reuse::No)?;
        }
        let result = self
            .client
            .ask(&statement.text, &statement.parameters)
            .await;
        self.rollback().await;
        result
    }

    /// The server checks the privilege on a column's sequence only when it takes a value.
    async fn check_sequences(&mut self, statement: &Statement) -> Result<(), Error> {
        let explain = format!("EXPLAIN (VERBOSE, COSTS OFF) {}", statement.text);
        let explain = Statement::new(explain, statement.parameters.clone());
        let plan = self.rolled_back(&explain, Moment::Alone).await?;
        let lines = plan.rows.iter().flatten().filter_map(Value::as_str);
        let calls: String = lines.filter(|line| line.contains("nextval(")).collect();
        let denied = Statement::new(DENIED_SEQUENCES, vec![Value::Text(calls)]);
        match self.rolled_back(&denied, Moment::Alone).await?.text(0) {
            None => Ok(()),
            Some(sequence) => {
                let message = format!(
                    "permission denied for sequence {sequence}; have its owner run: GRANT USAGE ON \
                     SEQUENCE {sequence} TO {}",
                    self.server.login
                );
                Err(Error::of_sqlstate("42501", message))
            }
        }
    }

    /// What this session does to the statement that its author may not expect.
    pub(super) async fn difference(
        &mut self,
        text: &str,
        kind: Kind,
        moment: Moment,
    ) -> Result<Option<&'static str>, Error> {
        let refuses_transaction = foresight::refuses_transaction(text, Dialect::Postgres);
        let has_lock_timeout = (self.lock_timeouts).is_some_and(|timeouts| timeouts.concurrent > 0);
        let is_routine_alone = moment == Moment::Alone && is_routine(text);
        let is_read_only_write = kind == Kind::Write && self.is_read_only().await?;
        Ok(Some(match self.tenure {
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
            _ if is_read_only_write => {
                "it would fail now, because the login or the server is read-only"
            }
            _ => return Ok(None),
        }))
    }

    async fn is_read_only(&mut self) -> Result<bool, Error> {
        let setting = self.client.ask("SHOW transaction_read_only", &[]).await?;
        Ok(setting.text(0) == Some("on"))
    }
}
