//! Implements the `sql` interface, with one session for each database that a tick uses.

mod convert;
mod dry;
mod keys;
mod open;
mod queue;
pub mod tally;

use std::sync::Arc;
use std::time::Duration;

use aedile_app_db::{Budget, Call, Dialect, Error, ErrorKind, Key, KeyScope, Origin, Reply};
use aedile_control as control;
use aedile_control::model::lock;
use aedile_engine::wit::{SqlError, SqlErrorKind};
use aedile_engine::{Fatal, SqlCall, SqlReply, SqlRequest};
use aedile_guard::backend::{Backend, Dry};
use tokio::runtime::Handle;

use self::open::OpenDatabase;
use self::tally::CallKind;
use super::PluginHost;
use super::notes::CallRecord;
use super::outside::{Account, DryAnswer, Needs, Returned, Service};

/// The grace period for a call after a stop request, which a blocked plugin cannot check for.
const STOP_GRACE: Duration = Duration::from_secs(3);

/// The result of a successful call.
#[derive(Debug)]
enum Response {
    Dialect(Dialect),
    Session(Reply),
}

/// The call in progress.
#[derive(Clone, Copy, Debug)]
struct Current {
    /// The position of its database, unless that is unlisted.
    position: Option<usize>,
    step: CallKind,
    budget: Budget,
}

/// The databases that a tick has used.
#[derive(Debug, Default)]
struct Sql {
    databases: Vec<OpenDatabase>,
    current: Option<Current>,
    /// Set by the first keyed transaction.
    scope: Option<Arc<KeyScope>>,
}

/// Ends a tick's sessions when it is dropped, with its host or with a call in progress.
#[derive(Debug)]
pub(super) struct Sessions<B: Backend> {
    sql: Sql,
    account: Arc<Account<B>>,
    /// A tick can be dropped on another runtime than its connections use.
    runtime: Handle,
}

impl<B: Backend> Drop for Sessions<B> {
    fn drop(&mut self) {
        self.account.add(self.sql.entries(None));
        for mut open in self.sql.databases.drain(..) {
            if let Some(entry) = open.tally.abort() {
                self.account.add(std::iter::once(entry));
                self.account.warn(&format!(
                    "the tick left a transaction open on `{}`; it was rolled back",
                    open.name
                ));
            }
            if let Some(warnings) = open.session.warnings().filter(|found| found.total() > 0) {
                self.account.add_sql_warnings(warnings.total());
                self.account.warn(&format!(
                    "the database `{}` gave warnings: {warnings}",
                    open.name
                ));
            }
            self.account.end_session(&self.runtime, open.session);
        }
    }
}

impl<B: Backend> PluginHost<B> {
    fn is_live(&self) -> bool {
        !self.guards.backend.is_dry_run()
    }

    pub(super) async fn call_sql(
        &self,
        request: SqlRequest,
    ) -> Result<Result<SqlReply, SqlError>, Fatal> {
        // The call owns the sessions, because none may be used after an abandoned call.
        let mut sessions = lock(&self.sessions).take().unwrap_or_else(|| Sessions {
            sql: Sql::default(),
            account: self.account.clone(),
            runtime: Handle::current(),
        });
        let result = self.call_service(&mut sessions.sql, request).await?;
        *lock(&self.sessions) = Some(sessions);
        Ok(result.map(convert::reply))
    }
}

/// A call on a database that the plugin may use.
struct Checked {
    position: usize,
    call: SqlCall,
    budget: Budget,
}

impl Sql {
    async fn perform<B: Backend>(
        &mut self,
        host: &PluginHost<B>,
        Checked {
            position,
            call,
            mut budget,
        }: Checked,
    ) -> Result<Result<(Response, Origin), SqlError>, Fatal> {
        let call = match call {
            SqlCall::Dialect => {
                let result = self.databases[position].dialect().await;
                return Ok(result.map_err(|error| self.databases[position].error(error)));
            }
            SqlCall::Query(text, values) => Call::Query(convert::statement(text, values)),
            SqlCall::Begin(None) => Call::Begin(None),
            SqlCall::Begin(Some(name)) => match self.key_scope(host, &mut budget).await? {
                Ok(scope) => Call::Begin(Some(Key::new(scope, name))),
                Err(reason) => return Ok(Err(Box::pin(self.refuse(reason)).await)),
            },
            SqlCall::Execute(text, values) => Call::Execute(convert::statement(text, values)),
            SqlCall::Commit(stored) => Call::Commit(stored),
            SqlCall::Rollback => Call::Rollback,
            SqlCall::Autocommit(text, values) => Call::Autocommit(convert::statement(text, values)),
        };
        if call != Call::Rollback {
            // The plugin has gone on after any earlier wait.
            host.account.waits.take();
        }
        let connects = matches!(call, Call::Query(_) | Call::Begin(_) | Call::Autocommit(_));
        if connects
            && host.is_live()
            && self.databases[position].session.needs_turn()
            && let Err(error) = Box::pin(self.queue(host, position, budget)).await?
        {
            return Ok(Err(self.databases[position].error(error)));
        }
        let open = &mut self.databases[position];
        if matches!(call, Call::Begin(None) | Call::Autocommit(_))
            && let Err(error) = open.admit_keyless_write(host, &mut budget).await
        {
            return Ok(Err(open.error(error)));
        }
        let result = match call {
            Call::Begin(Some(key)) => Box::pin(open.claim(host, key, budget)).await,
            call => open.session.call(call, budget).await,
        };
        Ok(match result {
            Ok(answer) => Ok((Response::Session(answer.reply), answer.origin)),
            Err(error) if error.is_rollback_incomplete && !host.is_idempotent => {
                Err(convert::incomplete_rollback(error))
            }
            Err(error) => Err(open.error(error)),
        })
    }

    async fn key_scope<B: Backend>(
        &mut self,
        host: &PluginHost<B>,
        budget: &mut Budget,
    ) -> Result<Result<Arc<KeyScope>, String>, Fatal> {
        if let Some(scope) = &self.scope {
            return Ok(Ok(scope.clone()));
        }
        let began = host.guards.boot();
        let scope = Box::pin(keys::durable_scope(host)).await?;
        host.guards.authority().map_err(|_| Fatal::LeaseLost)?;
        *budget = budget.after(host.guards.boot().since(began));
        Ok(scope.map(|scope| self.scope.insert(Arc::new(scope)).clone()))
    }
}

impl Service for Sql {
    type Request = SqlRequest;
    type Checked = Checked;
    type Response = Response;
    type Error = SqlError;

    fn check<B: Backend>(
        &mut self,
        host: &PluginHost<B>,
        request: SqlRequest,
    ) -> Result<Checked, SqlError> {
        let SqlRequest {
            database,
            call,
            within,
            max_bytes,
            ..
        } = request;
        let (step, budget) = (CallKind::of(&call), Budget::new(within, max_bytes));
        let current = self.current.insert(Current {
            position: None,
            step,
            budget,
        });
        let known = self.databases.iter().position(|open| open.name == database);
        let position = known.unwrap_or(self.databases.len());
        if known.is_none() {
            let open = OpenDatabase::new(host, database, position);
            let unlisted = |message| SqlError::new(SqlErrorKind::UnlistedDatabase, message);
            self.databases.push(open.map_err(unlisted)?);
        }
        current.position = Some(position);
        Ok(Checked {
            position,
            call,
            budget,
        })
    }

    fn needs(request: &Checked) -> Needs {
        match CallKind::of(&request.call) {
            CallKind::Begin | CallKind::Commit | CallKind::Autocommit => Needs::CurrentMetadata,
            // These make nothing durable.
            CallKind::Dialect | CallKind::Query | CallKind::Execute | CallKind::Rollback => {
                Needs::Lease
            }
        }
    }

    fn is_unrepeatable(request: &Checked) -> bool {
        CallKind::of(&request.call) == CallKind::Autocommit
    }

    async fn send<B: Backend>(
        &mut self,
        host: &PluginHost<B>,
        request: Checked,
    ) -> Result<Returned<Self>, Fatal> {
        let result = self.perform(host, request).await?;
        Ok(result.map(|(response, _)| response))
    }

    async fn simulate<B: Backend>(
        &mut self,
        host: &PluginHost<B>,
        dry: &Dry,
        request: Checked,
    ) -> Result<DryAnswer<Returned<Self>>, Fatal> {
        self.dry_run(host, dry, request).await
    }

    async fn refuse(&mut self, reason: String) -> SqlError {
        let error = Error::new(ErrorKind::Unavailable, reason);
        if let Some(Current {
            position: Some(position),
            step,
            budget,
        }) = self.current
        {
            let session = &mut self.databases[position].session;
            session.fail(&error, budget).await;
            if step == CallKind::Commit {
                // A commit ends its transaction in any case, and a rollback cannot fail.
                let _ = session.call(Call::Rollback, budget).await;
            }
        }
        convert::error(error)
    }

    /// The engine drops a SQL call when the lease ends, which saves a timer for each.
    async fn interrupted<B: Backend>(host: &PluginHost<B>) {
        host.stop.cancelled().await;
        let backend = &host.guards.backend;
        let is_switched_off = || {
            let latest = control::latest(&backend.latest().state, &host.plugin);
            matches!(latest, Some(Ok(last)) if last.record.removed || !last.record.spec.enabled)
        };
        loop {
            backend.clock().sleep(STOP_GRACE).await;
            if !host.reprieve.is_awaited() || is_switched_off() {
                return;
            }
        }
    }

    fn entries(&mut self, result: Option<&Returned<Self>>) -> impl Iterator<Item = CallRecord> {
        let entries = self.current.take().map(|current| match current.position {
            Some(position) => self.databases[position].tally.count(current.step, result),
            None => tally::Tally::default().count(current.step, result),
        });
        entries.into_iter().flatten().flatten()
    }
}
