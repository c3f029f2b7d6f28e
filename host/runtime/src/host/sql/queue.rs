//! A live tick's waits for a connection and for a key, and the checks of a retry.

use std::time::Duration;

use aedile_database::{Answer, Budget, Call, Error, ErrorKind, Key};
use aedile_engine::Fatal;

use super::Sql;
use super::open::OpenDatabase;
use crate::backend::Backend;
use crate::host::PluginHost;
use crate::model::wait::{Wait, WaitCause};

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
        let can_restart = host.notes.has_only_read()
            && self.databases.iter().all(|open| open.session.needs_turn());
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

/// Refuses a write without a key if it could repeat what the retried run has committed under one.
pub(super) fn admit_keyless_write<B: Backend>(host: &PluginHost<B>) -> Result<(), Error> {
    let needs_key = host.run.as_ref().is_some_and(|run| run.retry.needs_key);
    if needs_key && !host.notes.has_used_key() {
        let reason = "this run may have committed under a key, but the job now writes without one, \
                      which could apply it twice; roll the job back and retry, or check the data";
        return Err(Error::new(ErrorKind::Denied, reason));
    }
    host.notes.wrote_without_key();
    Ok(())
}

impl OpenDatabase {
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
        host.account.waits.begin(Wait::key(&self.name));
        let result = self.session.call(Call::Begin(Some(key)), budget).await;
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
}
