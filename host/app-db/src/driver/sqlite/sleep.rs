//! `aedile_sleep(seconds)`, the counterpart of `pg_sleep` and MySQL's `SLEEP`, which SQLite lacks.

use std::convert::Infallible;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::time::Duration;

use rusqlite::functions::{Context, FunctionFlags};
use rusqlite::types::Null;
use rusqlite::{Connection, Error, ffi};

/// Dropping it interrupts a statement that sleeps, which SQLite's own interrupt cannot.
pub(super) struct Waker {
    _sender: Sender<Infallible>,
}

/// Adds the function to a connection. Triggers and views cannot call it.
pub(super) fn register(connection: &Connection) -> rusqlite::Result<Waker> {
    let (sender, dropped) = mpsc::channel();
    let sleep = move |call: &Context<'_>| {
        let time = Duration::try_from_secs_f64(call.get(0)?)
            .map_err(|error| Error::UserFunctionError(error.into()))?;
        match dropped.recv_timeout(time) {
            Err(RecvTimeoutError::Timeout) => Ok(Null),
            Err(RecvTimeoutError::Disconnected) => {
                let interrupted = ffi::Error::new(ffi::SQLITE_INTERRUPT);
                Err(Error::SqliteFailure(interrupted, None))
            }
        }
    };
    let flags = FunctionFlags::SQLITE_UTF8 | FunctionFlags::SQLITE_DIRECTONLY;
    // From rusqlite 0.43 on, the call is a mutable reference, which this closure accepts too.
    connection.create_scalar_function("aedile_sleep", 1, flags, move |call| sleep(call))?;
    Ok(Waker { _sender: sender })
}
