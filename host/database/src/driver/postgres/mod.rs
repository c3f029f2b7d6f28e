//! PostgreSQL, through `postgres-protocol`. The complete drivers return only binary values, which
//! would make the list of types a closed one, and they buffer a row of any size.

mod client;
mod connect;
mod tls;
mod values;
mod wire;

use std::time::Duration;

use aedile_sql::{Literal, Syntax};
use async_trait::async_trait;
use sqlx::postgres::PgConnectOptions;

use self::client::{Client, Reuse, Status};
use super::{Begin, Connection, KEY_TABLE, OWN_RESULT_BYTES, Server};
use crate::rules::Kind;
use crate::{Column, Dialect, Error, Options, PoolMode, Rows, Statement, Value};

/// How long the server connection is this client's.
enum Tenure {
    Session,
    /// A pooler passes it on afterwards, so each transaction starts with these `SET LOCAL`s.
    Transaction(Vec<String>),
}

pub(crate) struct Postgres {
    client: Client,
    server: Server,
    tenure: Tenure,
}

impl Postgres {
    pub(crate) async fn open(
        host: &PgConnectOptions,
        search_path: Option<&str>,
        options: &Options,
        statement_limit: Duration,
    ) -> Result<Self, Error> {
        let mut client = Client::connect(host).await?;
        let facts = describe(&mut client, search_path).await?;
        let fact = |column| facts.text(column).unwrap_or_default();
        let mut settings = limits(&mut client, options, statement_limit).await?;
        // `SET` would take a quoted list for a single name.
        let path = search_path.map(|path| Syntax::Postgres.encode(Literal::Text(path)));
        let is_direct = fact(0) == client.process_id().to_string();
        let is_local = !is_direct && options.pool_mode == PoolMode::Transaction;
        let set = if is_local { "SET LOCAL " } else { "SET " };
        settings
            .iter_mut()
            .for_each(|setting| setting.insert_str(0, set));
        settings.extend(
            path.map(|path| format!("SELECT set_config('search_path', {path}, {is_local})")),
        );
        let tenure = if is_local {
            Tenure::Transaction(settings)
        } else {
            for setting in &settings {
                client.queue(setting, &[], Reuse::No)?;
            }
            client.send(OWN_RESULT_BYTES).await?;
            Tenure::Session
        };
        let server = Server {
            dialect: Dialect::Postgres,
            version: fact(1).to_owned(),
            login: fact(2).to_owned(),
            key_table: format!("{}.{KEY_TABLE}", fact(3)),
        };
        Ok(Self {
            client,
            server,
            tenure,
        })
    }

    fn queue(&mut self, statement: &Statement, kind: Kind) -> Result<(), Error> {
        let reuse = match (&self.tenure, kind) {
            (Tenure::Session, Kind::Read | Kind::Write) => Reuse::Yes,
            _ => Reuse::No,
        };
        self.client
            .queue(&statement.text, &statement.parameters, reuse)
    }

    fn check_tenure(&self, kind: Kind) -> Result<(), Error> {
        match (&self.tenure, kind) {
            (Tenure::Transaction(_), Kind::Session) => Err(Error::invalid(
                "this statement needs a session, but a pooler may pass the connection to other \
                 clients; use SET LOCAL in a transaction, connect directly, or set \
                 pool-mode = \"session\" if that is the pooler's mode",
            )),
            _ => Ok(()),
        }
    }

    /// Behind a pooler, limits exist only in a transaction. `None` if the statement refuses one.
    async fn run_with_limits(
        &mut self,
        statement: &Statement,
        limit: usize,
    ) -> Result<Option<Rows>, Error> {
        self.begin(Begin::Single).await?;
        self.queue(statement, Kind::Other)?;
        match self.client.send(limit).await {
            Ok(rows) => self.commit(None).await.map(|()| Some(rows)),
            Err(error) => {
                self.rollback().await;
                let refuses = error.has_sqlstate("25001") || error.has_sqlstate("2D000");
                if refuses { Ok(None) } else { Err(error) }
            }
        }
    }
}

/// The server's process id and version, the login, and the schema for the table of keys.
async fn describe(client: &mut Client, search_path: Option<&str>) -> Result<Rows, Error> {
    const FACTS: &str = "SELECT pg_backend_pid()::text, current_setting('server_version'), \
        quote_ident(current_user), quote_ident(coalesce((SELECT nspname FROM pg_namespace n \
        JOIN pg_class c ON relnamespace = n.oid WHERE c.oid = to_regclass($1)), \
        current_schema(), 'public'))";
    if let Some(path) = search_path {
        client.queue(
            "SELECT set_config('search_path', $1, true)",
            &[path.into()],
            Reuse::No,
        )?;
    }
    client.queue(FACTS, &[KEY_TABLE.into()], Reuse::No)?;
    client.send(OWN_RESULT_BYTES).await
}

/// The assignments that limit a session and fix its output formats.
async fn limits(
    client: &mut Client,
    options: &Options,
    statement: Duration,
) -> Result<Vec<String>, Error> {
    let milliseconds = |time: Duration| time.as_millis().clamp(1, i32::MAX as u128).to_string();
    let idle = milliseconds(options.idle_transaction_timeout);
    let mut limits = vec![
        format!("statement_timeout = {}", milliseconds(statement)),
        format!("lock_timeout = {}", milliseconds(options.lock_timeout)),
        format!("idle_in_transaction_session_timeout = {idle}"),
        "bytea_output = hex".to_owned(),
        "extra_float_digits = 3".to_owned(),
    ];
    // These stop the statement of a client that has died or no longer reads. They depend on the
    // server's version and operating system.
    for (name, value) in [
        ("client_connection_check_interval", "250"),
        ("tcp_user_timeout", &idle),
    ] {
        let probe = "SELECT set_config($1, $2, true) WHERE current_setting($1, true) IS NOT NULL";
        client.queue(probe, &[name, value].map(Value::from), Reuse::No)?;
        match client.send(OWN_RESULT_BYTES).await {
            Ok(accepted) if !accepted.rows.is_empty() => limits.push(format!("{name} = {value}")),
            Err(error) if error.kind.is_temporary() => return Err(error),
            _ => {}
        }
    }
    Ok(limits)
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
        self.client.queue(begin, &[], Reuse::No)?;
        if let Tenure::Transaction(settings) = &self.tenure {
            for setting in settings {
                self.client.queue(setting, &[], Reuse::No)?;
            }
        }
        Ok(())
    }

    async fn run(
        &mut self,
        statement: &Statement,
        kind: Kind,
        limit: usize,
    ) -> Result<Rows, Error> {
        self.check_tenure(kind)?;
        let is_alone = self.client.status() == Status::Idle && !self.client.has_queued();
        if is_alone
            && matches!(self.tenure, Tenure::Transaction(_))
            && let Some(rows) = self.run_with_limits(statement, limit).await?
        {
            return Ok(rows);
        }
        self.queue(statement, kind)?;
        let rows = self.client.send(limit).await?;
        if !matches!(kind, Kind::Read | Kind::Write) {
            // It may have changed what the prepared statements return.
            self.client.discard();
        }
        Ok(rows)
    }

    async fn prepare(&mut self, statement: &Statement, kind: Kind) -> Result<Vec<Column>, Error> {
        self.check_tenure(kind)?;
        self.begin(Begin::ReadOnly).await?;
        if kind == Kind::Write {
            // Unlike preparing, this also checks the privileges.
            let explain = format!("EXPLAIN (COSTS OFF) {}", statement.text);
            self.client
                .queue(&explain, &statement.parameters, Reuse::No)?;
        }
        self.client.queue_description(statement)?;
        let described = self.client.send(OWN_RESULT_BYTES).await;
        self.rollback().await;
        Ok(described?.columns)
    }

    async fn commit(&mut self, last: Option<&Statement>) -> Result<(), Error> {
        if let Some(last) = last {
            self.queue(last, Kind::Write)?;
        }
        self.client.queue("COMMIT", &[], Reuse::No)?;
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

    async fn close(mut self: Box<Self>) {
        // A pooler would have to replace a connection that is left in a transaction.
        self.rollback().await;
        self.client.close().await;
    }
}
