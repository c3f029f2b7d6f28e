//! An operator's decision that a standalone database and a store are the cluster.

use aedile_control::RuntimeError;
use aedile_log::FormerFile;
use aedile_state::{Command, State};
use aedile_storage::{StorageError, Store};

use super::address;
use super::facts::{Asker, Facts};
use super::id::{KEY, Pairing, READ_ONLY_KEY, StoreId, random_token};
use super::judge::{AdmissionVerdict, judge};
use super::occupancy::{Database, Occupancy};
use super::survey::Survey;

/// Checks that a confirmation is allowed, and returns the evidence. `None` unless the database is standalone.
pub async fn review(database: &dyn Database, store: &Store) -> Result<Option<Facts>, RuntimeError> {
    let mut survey = Survey::new(database, store);
    let facts = Box::pin(survey.conclude(Asker::Confirmation)).await;
    let facts = facts.map_err(RuntimeError::Log)?;
    match facts.as_ref().map(judge) {
        Some(
            AdmissionVerdict::Plausible(refusal)
            | AdmissionVerdict::Doubtful(refusal)
            | AdmissionVerdict::Refused(refusal),
        ) => Err(RuntimeError::NotConfirmed(refusal.reason)),
        _ => Ok(facts),
    }
}

/// Makes the database and the store the cluster's originals. Returns the commands that record it.
pub async fn make_original(
    store: &Store,
    state: &State,
    facts: &Facts,
    is_alias: bool,
) -> Result<Vec<Command>, RuntimeError> {
    let mut commands = renew_id(store, state, facts, is_alias).await?;
    if facts.former_file != FormerFile::Gone {
        commands.extend(address::note(state, &facts.addresses, false));
    }
    Ok(commands)
}

/// Gives the store an id that no other copy of it or of the database has. Returns the commands that
/// give it to the database.
async fn renew_id(
    store: &Store,
    state: &State,
    facts: &Facts,
    is_alias: bool,
) -> Result<Vec<Command>, RuntimeError> {
    let failed = |error: StorageError| RuntimeError::Storage(error.to_string());
    if chooses_nothing(facts, is_alias) {
        return Ok(Vec::new());
    }
    let stored = match StoreId::read(store).await {
        Err(StorageError::Denied { .. }) => return Ok(Vec::new()),
        read => read.map_err(failed)?,
    };
    if Pairing::of(state, stored.as_ref()) != facts.pairing {
        let reason = "the store's id has just changed, or could not be read; try again";
        return Err(RuntimeError::NotConfirmed(reason.to_owned()));
    }
    let expected = StoreId::expected(state);
    let last_epoch = stored.as_ref().map_or(0, |id| id.epoch).max(expected.epoch);
    let renewed = StoreId {
        epoch: last_epoch.saturating_add(1),
        token: random_token(store),
        ..expected
    };
    match renewed.write(store).await {
        Ok(()) => Ok(vec![put(KEY, renewed.encode())]),
        Err(error) if error.is_temporary() => Err(failed(error)),
        Err(error) => {
            tracing::warn!(%error, "the store takes no new id, so keep every node off the former database");
            let key = KEY.to_owned();
            Ok(match stored {
                Some(stored) => vec![put(KEY, stored.encode())],
                None => vec![Command::DeleteKv { key }, put(READ_ONLY_KEY, Vec::new())],
            })
        }
    }
}

fn put(key: &str, value: Vec<u8>) -> Command {
    let key = key.to_owned();
    Command::PutKv { key, value }
}

/// Whether the confirmation chooses nothing new, so that running nodes need not be interrupted.
pub fn chooses_nothing(facts: &Facts, is_alias: bool) -> bool {
    if !facts.pairing.matches() {
        return false;
    }
    let unconfirmed = Facts {
        asker: Asker::Command,
        ..facts.clone()
    };
    let is_running = facts.occupancy != Occupancy::Idle && !facts.is_elsewhere();
    match judge(&unconfirmed) {
        AdmissionVerdict::Active(_) => is_alias || is_running,
        AdmissionVerdict::Plausible(_) | AdmissionVerdict::Doubtful(_) => is_alias,
        AdmissionVerdict::Unverified
        | AdmissionVerdict::Rehearsal
        | AdmissionVerdict::Refused(_) => false,
    }
}
