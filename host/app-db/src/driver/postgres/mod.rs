//! PostgreSQL, through `postgres-protocol`. The complete drivers return only binary values, which
//! would make the list of types a closed one, and they buffer a row of any size.

mod autocommit;
mod client;
mod connect;
mod errors;
mod leftovers;
mod preview;
mod residue;
mod sequences;
mod setup;
mod values;
mod wire;

use std::time::Duration;

use aedile_connect::PostgresServer;
use async_trait::async_trait;

use self::client::{Client, Reuse, Status};
use self::setup::{LockTimeouts, Setup, Tenure, describe_fully, set_up};
use super::{Begin, Connection, OWN_RESULT_BYTES, Recheck, Server};
use crate::foresight::Moment;
use crate::lexer::Cursor;
use crate::rules::Kind;
use crate::{Column, Dialect, Error, Options, Remark, Rows, Statement, Warnings};

/// The SQLSTATE of a routine that commits inside a transaction.
const ROUTINE_COMMITS: &str = "2D000";

/// A hint for a statement that takes longer to compile than to run. Unlike `SET`, it also works for
/// a query, in a dry run and behind a pooler.
const JIT_HINT: &str = "/* jit off */";
const JIT_OFF: &str =
    "SELECT set_config('jit', 'off', true) WHERE current_setting('jit', true) = 'on'";

pub(crate) struct Postgres {
    client: Client,
    server: Server,
    tenure: Tenure,
    /// `None` once the plugin may have set its own.
    lock_timeouts: Option<LockTimeouts>,
    /// Whether the login or the server was read-only when the session started.
    is_read_only: bool,
    search_path: Option<String>,
    facts: Rows,
    /// See [`Setup::signature`]. It is also `None` once a reset could leave something behind.
    signature: Option<String>,
}

impl Postgres {
    pub(crate) async fn open(
        host: &PostgresServer,
        search_path: Option<&str>,
        options: &Options,
        statement_limit: Duration,
    ) -> Result<Self, Error> {
        let mut client = Client::connect(host).await?;
        let facts = describe_fully(&mut client, search_path).await?;
        let Setup {
            server,
            tenure,
            lock_timeouts,
            is_read_only,
            signature,
        } = set_up(&mut client, &facts, search_path, options, statement_limit).await?;
        Ok(Self {
            client,
            server,
            tenure,
            lock_timeouts: Some(lock_timeouts),
            is_read_only,
            search_path: search_path.map(str::to_owned),
            facts,
            signature,
        })
    }

    /// For a statement that is likely to be repeated.
    fn reuse(&self) -> Reuse {
        match self.tenure {
            Tenure::Session => Reuse::Yes,
            Tenure::Transaction(..) => Reuse::No,
        }
    }

    fn queue(&mut self, statement: &Statement, kind: Kind) -> Result<(), Error> {
        let reuse = match kind {
            Kind::Read | Kind::Write => self.reuse(),
            _ => Reuse::No,
        };
        self.client
            .queue(&statement.text, &statement.parameters, reuse)
    }

    /// A pooler's connection needs the settings in each transaction.
    fn queue_settings(&mut self) -> Result<(), Error> {
        if let Tenure::Transaction(settings, _) = &self.tenure {
            for setting in settings {
                self.client.queue(setting, &[], Reuse::No)?;
            }
        }
        Ok(())
    }

    /// Starts the queued transaction with its `SET TRANSACTION`. That must precede every query,
    /// even the one that sets the search path.
    async fn begin_with(&mut self, statement: &Statement) -> Result<Rows, Error> {
        self.client.discard();
        self.client.queue("BEGIN", &[], Reuse::No)?;
        self.queue(statement, Kind::Other)?;
        self.queue_settings()?;
        self.client.send(OWN_RESULT_BYTES).await?;
        Ok(Rows::default())
    }

    fn check_tenure(&self, kind: Kind) -> Result<(), Error> {
        match (&self.tenure, kind) {
            (Tenure::Transaction(..), Kind::Session) => Err(Error::unsupported(
                "this statement needs a session, but a pooler may pass the connection to other \
                 clients; use SET LOCAL in a transaction, connect directly, or set \
                 pool-mode = \"session\" if that is the pooler's mode",
            )),
            _ => Ok(()),
        }
    }

    /// Sends a statement as it is.
    async fn send(
        &mut self,
        statement: &Statement,
        kind: Kind,
        limit: usize,
    ) -> Result<Rows, Error> {
        self.queue(statement, kind)?;
        let result = self.client.send(limit).await;
        if !matches!(kind, Kind::Read | Kind::Write) {
            // It may have changed what the prepared statements return.
            self.client.discard();
        }
        match (result, &self.tenure) {
            (Err(error), Tenure::Transaction(..)) if error.has_sqlstate(ROUTINE_COMMITS) => {
                // A routine that commits guards its work with a session's lock, which would stay on
                // the pooler's connection. That is this client's until the batch ends.
                self.client.queue("ROLLBACK", &[], Reuse::No)?;
                let unlock = "SELECT pg_advisory_unlock_all()";
                self.client.ask(unlock, &[]).await?;
                Err(error)
            }
            (result, _) => result,
        }
    }
}

#[async_trait]
impl Connection for Postgres {
    fn server(&self) -> &Server {
        &self.server
    }

    fn is_ready(&self) -> bool {
        self.client.status() != Status::Busy
    }

    async fn begin(&mut self, purpose: Begin) -> Result<(), Error> {
        let begin = match purpose {
            Begin::ReadOnly => "BEGIN READ ONLY",
            Begin::Single | Begin::Guarded => "BEGIN",
        };
        self.client.queue(begin, &[], self.reuse())?;
        self.queue_settings()
    }

    async fn run(
        &mut self,
        statement: &Statement,
        kind: Kind,
        limit: usize,
    ) -> Result<Rows, Error> {
        self.check_tenure(kind)?;
        let is_alone = self.client.status() == Status::Idle && !self.client.has_queued();
        let sets_session = kind == Kind::Session || statement.text.contains("set_config");
        if sets_session && statement.text.to_ascii_lowercase().contains("lock_timeout") {
            self.lock_timeouts = None;
        }
        if residue::may_survive_reset(&statement.text) {
            self.signature = None;
        }
        if is_alone {
            Box::pin(self.run_alone(statement, kind, limit)).await
        } else if kind == Kind::Other
            && self.client.status() == Status::Idle
            && matches!(self.tenure, Tenure::Transaction(..))
            && Cursor::new(&statement.text, Dialect::Postgres).accept("SET TRANSACTION")
        {
            Box::pin(self.begin_with(statement)).await
        } else {
            if statement.text.contains(JIT_HINT) {
                self.client.queue(JIT_OFF, &[], self.reuse())?;
            }
            self.send(statement, kind, limit).await
        }
    }

    async fn prepare(&mut self, statement: &Statement, kind: Kind) -> Result<Vec<Column>, Error> {
        self.check_tenure(kind)?;
        self.begin(Begin::ReadOnly).await?;
        let columns = self.describe(statement, kind).await;
        self.rollback().await;
        columns
    }

    async fn foresee(
        &mut self,
        statement: &Statement,
        kind: Kind,
        moment: Moment,
    ) -> Result<Option<Remark>, Error> {
        self.check_beyond_preparing(statement, moment).await?;
        match self.difference(&statement.text, kind, moment) {
            Some(difference) => Ok(Some(Remark::Differs(difference))),
            None if matches!(kind, Kind::Read | Kind::Write) => {
                self.doubtful_sequence(&statement.text).await
            }
            None => Ok(None),
        }
    }

    fn take_warnings(&mut self) -> Warnings {
        std::mem::take(&mut self.client.warnings)
    }

    async fn commit(&mut self, last: Option<&Statement>) -> Result<(), Error> {
        if let Some(last) = last {
            self.queue(last, Kind::Write)?;
        }
        self.client.queue("COMMIT", &[], self.reuse())?;
        self.client.send(OWN_RESULT_BYTES).await.map(drop)
    }

    async fn rollback(&mut self) {
        if self.client.has_queued() {
            self.client.discard();
        }
        // A late cancellation can interrupt the rollback itself.
        while self.client.status() == Status::InTransaction
            && self.client.queue("ROLLBACK", &[], Reuse::No).is_ok()
        {
            let _ = self.client.send(OWN_RESULT_BYTES).await;
        }
    }

    async fn reset(&mut self) -> bool {
        self.signature.is_some()
            && self.client.status() == Status::Idle
            && self.client.discard_all().await.is_ok()
    }

    async fn renew(
        &mut self,
        recheck: Recheck,
        options: &Options,
        statement_limit: Duration,
    ) -> bool {
        let (client, search_path) = (&mut self.client, self.search_path.as_deref());
        if recheck == Recheck::Login {
            match describe_fully(client, search_path).await {
                Ok(facts) => self.facts = facts,
                Err(_) => return false,
            }
        }
        match set_up(client, &self.facts, search_path, options, statement_limit).await {
            Ok(setup) if setup.signature == self.signature => {
                self.server = setup.server;
                self.lock_timeouts = Some(setup.lock_timeouts);
                self.is_read_only = setup.is_read_only;
                true
            }
            _ => false,
        }
    }

    async fn close(mut self: Box<Self>) {
        // A pooler would have to replace a connection that is left in a transaction.
        self.rollback().await;
        self.client.close().await;
    }
}
