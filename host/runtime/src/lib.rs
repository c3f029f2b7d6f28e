//! Runs jobs, standalone or beside PicoMQ, while this node holds the lease.
//!
//! To embed Aedile, start with `aedile-ops`, whose `Node` opens and checks these parts.
//!
//! The caller supplies the log, lease keeper, object store and Wasm engine as [`Parts`].
//! The runtime loads plugins from the binary, the log and a directory, schedules their
//! ticks, and checks every call that they make. [`Runtime::start`] runs a node,
//! [`Runtime::run_until_idle_with`] a single pass, and [`plan::plan_pass`] a dry run.
//!
//! # Guarantees
//!
//! 1. **Live data is never deleted.** The pure function [`aedile_picomq::judge`] decides whether a
//!    marked object can be deleted, on a view that catches up with the log before each batch.
//! 2. **Objects are deleted before their marks.** A mark that requires deletion leaves the
//!    queue only after the store has confirmed, in this term, that the object is gone.
//! 3. **Calls outside a term have no effect.** Every call rechecks the lease authority, and
//!    requests in flight finish before the lease is released.
//! 4. **Failures are isolated.** A failing plugin or object does not block the others.
//! 5. **A plan matches the pass.** Dry runs use the same plugins and guards. They simulate
//!    effects, and skip backups and the host's own records.
//! 6. **An idle node appends nothing to the log.**
//!
//! # Layers
//!
//! Each layer imports only those listed before it. A lint in `xtask` enforces this.
//!
//! | Modules | Responsibility |
//! |---|---|
//! | [`tasks`] | Work that spans several calls, such as backups, and its state |
//! | [`source`], [`host`] | Loading plugins, and serving their calls |
//! | [`scheduler`] | When jobs tick, their requests, canaries and automatic rollback |
//! | `node`, [`plan`] | A running node, and dry runs |
//!
//! # Example
//!
//! ```no_run
//! # async fn example(parts: aedile_runtime::Parts) -> Result<(), aedile_runtime::RuntimeError> {
//! use aedile_runtime::{Runtime, RuntimeOptions, Services};
//!
//! let options = RuntimeOptions {
//!     node: "rack-4".to_owned(),
//!     plugin_dir: Some("/etc/aedile/plugins".into()),
//!     ..RuntimeOptions::default()
//! };
//! let running = Runtime::start(options, parts, Services::default()).await?;
//! println!("{:?}", running.status().role);
//! running.stop().await;
//! # Ok(())
//! # }
//! ```

pub mod host;
mod node;
pub mod plan;
pub mod scheduler;
pub mod source;
pub mod tasks;
#[cfg(test)]
mod tests;

pub use aedile_control::{
    Builtin, LeaseStatus, Outcome, Role, RuntimeError, RuntimeOptions, Status, WithReclaimed,
};
pub use aedile_outbound::{
    DatabaseAccess, DatabaseEntry, HttpAccess, PicomqApi, SecretAccess, SecretEntry, Services,
};
pub use node::observer::{
    Observer, archive_health, are_parts_blocked, is_loaded, known_facts, own_heartbeat, own_store,
    refresh_facts,
};
pub use node::pass::PassReport;
#[cfg(feature = "bench")]
pub use node::runtime::bench;
pub use node::runtime::{Parts, Runtime, RuntimeHandle, run_pass};
pub use plan::{Candidate, Plan, PlanParts, PreflightError};
