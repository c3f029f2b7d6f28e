//! An in-memory host for testing plugin logic natively.
//!
//! [`Host`] holds a small replicated state, an object store and scripted responses, and
//! records every call that has side effects. It enforces the rules that plugins rely on:
//!
//! - The view is pinned for the duration of a tick.
//! - A mark that requires a delete cannot be cleaned until the delete succeeds.
//! - An object whose delete failed is in backoff during later ticks.
//! - Only keys under the plugin's own prefix or a granted prefix are writable.
//! - Stream commands are rejected for held streams and objects.
//! - Records are appended only at a stream's end. See [`Host::add_stream`].
//! - A tick sees its own appends and files, but not its own keys.
//! - A transaction's key commits once. See [`Host::database`].
//!
//! It does not model `transfer-stream`, the delete guard's liveness and link checks, or the
//! orphan sweep. Script their results instead. Nor does it enforce the manifest's grants, or the
//! limits that end a tick: `aedile plugin test` does.

mod commands;
mod databases;
mod external;
mod grants;
mod host;
mod manifest;
mod model;
mod records;
mod state;
#[cfg(test)]
mod tests;

pub use databases::{SqlDatabase, SqlStatement};
pub use external::External;
pub use host::{Call, Host, Line};
pub use manifest::check_manifest;
pub use model::Model;

/// The default of the limit `host-call-bytes`.
const CALL_BYTES: usize = 1 << 20;
