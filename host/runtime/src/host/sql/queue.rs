//! A live tick's waits for a connection and for a key, and the checks of a retry.

use std::time::Duration;

use aedile_app_db::{Answer, Budget, Call, Error, ErrorKind, Key, KeyScope};
use aedile_control::model::cluster_id;
use aedile_control::model::wait::{Wait, WaitCause};
use aedile_engine::Fatal;
use aedile_guard::backend::Backend;

use super::Sql;
use super::open::OpenDatabase;
use crate::host::PluginHost;

/// How long a tick that can start again waits for a connection itself. Its task then does, so that
/// the wait holds no instance, delays no change, and loses no attempt in a crash.
const PATIENCE: Duration = Duration::from_secs(1);

/// A key takes far less to claim, so a timeout after this long shows a lock and not a slow plugin.
const CLAIM_TIME: Duration = Duration::from_secs(1);

impl Sql {
    /// Gets a session the right to a connection, without charging the wait to the tick's limit.
    pub(super) async fn queue<B: Backend>(
        &mut self,
        host: &PluginHost<B>,
        position: usize,
        budget: Budget,
    ) -> Result<Result<(), Error>, Fatal> {
        let can_restart =
            self.databases.iter().all(|open| open.session.needs_turn()) && host.can_start_again();
        let open = &mut self.databases[position];
        let Some(database) = &open.database else {
            return Ok(Ok(()));
        };
        let (waits, clock) = (&host.account.waits, host.guards.backend.clock());
        let mut turn = database.turn(waits.take_turn());
        if !turn.is_granted() {
            let wait = Wait::connection(&open.name, database.options().max_connections);
            let limit = if can_restart { PATIENCE } else { budget.time };
            waits.begin(wait.clone());
            let granted = clock.timeout(limit.min(budget.time), turn.granted());
            if waits.time.during(clock, granted).await.is_err() {
                waits.keep_turn(turn);
                if can_restart {
                    return Err(Fatal::Failed(wait.text));
                }
                return Ok(Err(database.pool_exhausted()));
            }
            host.guards.authority().map_err(|_| Fatal::LeaseLost)?;
        }
        waits.pass(WaitCause::Connection);
        open.session.take_turn(turn);
        Ok(Ok(()))
    }
}

impl OpenDatabase {
    /// Refuses a write without a key if it could repeat what its run has committed under one.
    pub(super) async fn admit_keyless_write<B: Backend>(
        &mut self,
        host: &PluginHost<B>,
        budget: &mut Budget,
    ) -> Result<(), Error> {
        let is_exempt =
            self.has_no_keys || host.notes.has_used_key() || self.session.in_transaction();
        if !is_exempt && let Some(scope) = scope_of_repeat(host) {
            let began = host.guards.boot();
            let search = Box::pin(self.session.has_committed(scope, *budget));
            if wait_for_key(host, &self.name, *budget, search).await? {
                let reason = "this run has committed under a key, but the job now writes without \
                              one, which could apply it twice; roll the job back and retry, or \
                              check the data";
                return Err(Error::new(ErrorKind::Denied, reason));
            }
            self.has_no_keys = true;
            *budget = budget.after(host.guards.boot().since(began));
        }
        host.notes.wrote_without_key();
        Ok(())
    }

    /// Begins a keyed transaction, which waits while another one holds the key.
    pub(super) async fn claim<B: Backend>(
        &mut self,
        host: &PluginHost<B>,
        key: Key,
        budget: Budget,
    ) -> Result<Answer, Error> {
        let Some(database) = self.database.as_ref().filter(|_| host.is_live()) else {
            return self.session.call(Call::Begin(Some(key)), budget).await;
        };
        let retention = database.options().key_retention;
        if host.run.as_ref().and_then(|run| run.retry.age) >= Some(retention) {
            let reason = "the run is older than `key-retention`, so its keys may have expired, and \
                          a retry could apply it twice";
            return Err(Error::new(ErrorKind::Denied, reason));
        }
        host.notes.used_key(retention);
        let claim = self.session.call(Call::Begin(Some(key)), budget);
        wait_for_key(host, &self.name, budget, claim).await
    }
}

/// The scope of the tick's run, if another revision may have done the tick's work under a key.
fn scope_of_repeat<B: Backend>(host: &PluginHost<B>) -> Option<KeyScope> {
    let run = host.run.as_ref().filter(|run| run.retry.may_repeat_keys)?;
    // The cluster has an id before it has a key.
    let cluster = String::from_utf8_lossy(cluster_id::read(&host.view.state)?);
    Some(KeyScope::new(&cluster, &host.plugin, &run.identity.id))
}

/// Awaits a call that needs a key. If another transaction keeps that locked, the run waits.
async fn wait_for_key<B: Backend, T>(
    host: &PluginHost<B>,
    database: &str,
    budget: Budget,
    call: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    host.account.waits.begin(Wait::key(database));
    let result = call.await;
    let is_locked = result.as_ref().is_err_and(|error| match error.kind {
        ErrorKind::Conflict => true,
        ErrorKind::Timeout => budget.time >= CLAIM_TIME,
        _ => false,
    });
    if !is_locked {
        host.account.waits.pass(WaitCause::Key);
    }
    result
}
