//! Queries and transactions.

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Dialect, Error, Parameters, Rows, Start, json};
use crate::Host;

/// The JSON of `()` and `None`. It is stored as no bytes, which saves a statement.
const NOTHING: &[u8] = b"null";

/// The database that the nodes list under this name. The host connects when it is first used.
#[must_use]
pub const fn database(name: &str) -> Database<'_> {
    Database { name }
}

/// A database, known by its name.
#[derive(Debug, Clone, Copy)]
pub struct Database<'a> {
    name: &'a str,
}

/// The result of a keyed transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Outcome<T> {
    /// What the transaction that committed the key returned.
    pub value: T,
    /// Whether that was an earlier one, so that nothing ran now.
    pub redundant: bool,
}

impl Database<'_> {
    /// The dialect, which quotes names and writes placeholders. Needs the grant `sql.query`.
    pub fn dialect(self, host: &impl Host) -> Result<Dialect, Error> {
        Dialect::parse(&host.sql_dialect(self.name)?)
    }

    /// Reads rows. Needs the grant `sql.query`.
    pub fn query(
        self,
        host: &impl Host,
        statement: &str,
        parameters: impl Parameters,
    ) -> Result<Rows, Error> {
        host.sql_query(self.name, statement, &parameters.to_values())
            .map(Rows::from)
    }

    /// Runs a statement outside a transaction, at least once. Needs the grant `sql.execute`.
    pub fn autocommit(
        self,
        host: &mut impl Host,
        statement: &str,
        parameters: impl Parameters,
    ) -> Result<Rows, Error> {
        host.sql_autocommit(self.name, statement, &parameters.to_values())
            .map(Rows::from)
    }

    /// Calls `body` in a transaction, and commits if it returns `Ok`. A repeated tick repeats it.
    /// Needs the grant `sql.execute`.
    ///
    /// A closure that uses `?` may have to name its error type, as in `Ok::<_, sql::Error>(count)`.
    ///
    /// # Errors
    /// Nothing was committed, unless the kind is [`OutcomeUnknown`](super::ErrorKind).
    #[track_caller]
    pub fn transaction<H: Host, T, E: From<Error>>(
        self,
        host: &mut H,
        body: impl FnOnce(&mut Transaction<'_, H>) -> Result<T, E>,
    ) -> Result<T, E> {
        host.sql_begin(self.name, None)?;
        let value = self.attempt(host, body)?;
        host.sql_commit(self.name, &[])?;
        Ok(value)
    }

    /// Like [`transaction`](Self::transaction), but commits at most once for a key of 1 to 512
    /// bytes. The result is stored as JSON, and a later call with the key returns it.
    ///
    /// # Errors
    /// It also rolls back if the result exceeds 16 KiB, or could not be read back.
    #[track_caller]
    pub fn once<H: Host, T: Serialize + DeserializeOwned, E: From<Error>>(
        self,
        host: &mut H,
        key: &str,
        body: impl FnOnce(&mut Transaction<'_, H>) -> Result<T, E>,
    ) -> Result<Outcome<T>, E> {
        if let Start::Redundant(stored) = host.sql_begin(self.name, Some(key))? {
            let value = load(&stored).map_err(|error| {
                Error::invalid(format!(
                    "the key was committed, but its result cannot be read: {error}"
                ))
            })?;
            return Ok(Outcome {
                value,
                redundant: true,
            });
        }
        let result = self.attempt(host, body)?;
        let (stored, value) = self.attempt(host, |_tx| {
            store(&result).map_err(|error| {
                Error::invalid(format!(
                    "the transaction's result cannot be stored: {error}"
                ))
            })
        })?;
        host.sql_commit(self.name, &stored)?;
        Ok(Outcome {
            value,
            redundant: false,
        })
    }

    /// Runs a step of the open transaction, and rolls back if it fails.
    fn attempt<H: Host, T, E>(
        self,
        host: &mut H,
        step: impl FnOnce(&mut Transaction<'_, H>) -> Result<T, E>,
    ) -> Result<T, E> {
        let database = self;
        step(&mut Transaction { database, host }).inspect_err(|_cause| {
            // The first error is the cause, and the end of the tick rolls back in any case.
            let _ = host.sql_rollback(self.name);
        })
    }
}

/// The bytes to store, and the value that a repeat will read from them.
fn store<T: Serialize + DeserializeOwned>(result: &T) -> serde_json::Result<(Vec<u8>, T)> {
    let mut stored = serde_json::to_vec(result)?;
    if stored == NOTHING {
        stored.clear();
    }
    let value = load(&stored)?;
    Ok((stored, value))
}

fn load<T: DeserializeOwned>(stored: &[u8]) -> serde_json::Result<T> {
    let stored = if stored.is_empty() { NOTHING } else { stored };
    // `from_slice` can change the last digit of a float, but only it reads 128-bit integers.
    let exact = str::from_utf8(stored).ok().and_then(json::parse);
    match exact.map(serde_json::from_value) {
        Some(Ok(value)) => Ok(value),
        _ => serde_json::from_slice(stored),
    }
}

/// An open transaction. After a failed statement it cannot commit, even if the error is ignored.
#[derive(Debug)]
pub struct Transaction<'a, H> {
    database: Database<'a>,
    host: &'a mut H,
}

impl<H: Host> Transaction<'_, H> {
    /// Runs a statement, and returns the number of rows that it changed.
    pub fn execute(&mut self, statement: &str, parameters: impl Parameters) -> Result<u64, Error> {
        Ok(self.execute_returning(statement, parameters)?.changed())
    }

    /// Runs a statement, and returns its rows. A dry run gets none.
    pub fn execute_returning(
        &mut self,
        statement: &str,
        parameters: impl Parameters,
    ) -> Result<Rows, Error> {
        let values = parameters.to_values();
        let result = self
            .host
            .sql_execute(self.database.name, statement, &values)?;
        Ok(result.into())
    }

    /// Returns the rows of a query, which a dry run reads for real, or of a write with
    /// `RETURNING`. Also needs the grant `sql.query`.
    pub fn query(&mut self, statement: &str, parameters: impl Parameters) -> Result<Rows, Error> {
        self.database.query(self.host, statement, parameters)
    }

    /// The host, for other calls. A rollback does not undo those.
    pub fn host(&mut self) -> &mut H {
        self.host
    }
}
