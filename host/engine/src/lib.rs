//! A sandbox for Aedile's WebAssembly plugins.
//!
//! Create an [`Engine`], compile a module with [`Engine::load`], and run it with
//! [`Plugin::tick`]. Each tick takes a [`Host`], which provides the state, log and store,
//! and a [`Control`], which reports whether the lease is still held. Scheduling is left to
//! the caller. This is the only Aedile crate that uses Wasmtime.
//!
//! # Guarantees
//!
//! Each is tested in `tests/integration/engine`.
//!
//! 1. A plugin can import only what its [`Grants`] allow. Imports are checked by name
//!    before compilation.
//! 2. Every tick ends with a [`TickEnd`] within its [`Limits`] on memory, CPU time, wall
//!    time, bytes per call, log output, commands and storage requests.
//! 3. Authority is checked immediately before and after each call to the [`Host`]. The
//!    plugin is interrupted when the term ends.
//! 4. An in-flight host call is awaited for at most [`Limits::grace`]. No part of a tick
//!    is still running when [`Plugin::tick`] returns.
//! 5. Each tick has a fresh store and instance, so a trap, an infinite loop, memory
//!    exhaustion or a host panic affects only that tick.
//! 6. [`EngineOptions`] bounds the cost of loading a module.
//! 7. CPU-heavy ticks run on low-priority threads and leave one core free on a multi-core
//!    machine.
//!
//! # Example
//!
//! ```no_run
//! # use std::sync::Arc;
//! # use aedile_engine::{Control, Engine, EngineOptions, Grants, Host, Limits, TickInput};
//! # async fn example(host: Box<dyn Host>, bytes: Vec<u8>) -> Result<(), Box<dyn std::error::Error>> {
//! let engine = Engine::new(EngineOptions::default(), Arc::new(aedile_clock::SystemClock))?;
//! let grants: Grants = ["state".parse()?].into_iter().collect();
//! let plugin = engine.load(bytes, &grants).await?;
//! let input = TickInput {
//!     now: 1_790_000_000_000,
//!     plugin: plugin.manifest().name.clone(),
//!     node: "node-a".to_owned(),
//!     epoch: 7,
//!     config: "{}".to_owned(),
//!     seed: 1,
//! };
//! let control = Control {
//!     authority: Arc::new(|| true),
//!     stop: Default::default(),
//! };
//! let tick = plugin.tick(input, host, &Limits::default(), control).await;
//! println!("{}", tick.end);
//! # Ok(())
//! # }
//! ```

mod background;
mod bindings;
mod cache;
mod compile;
pub mod credentials;
mod engine;
mod error;
mod functions;
mod grant;
mod host;
mod limits;
mod load;
mod manifest;
mod mask;
mod options;
mod plugin;
mod run;
pub mod series;
mod shorten;
mod sql;
mod text;
mod tick;
mod ticker;
pub mod upgrade;
pub mod value;
mod waited;

pub use bindings::wit;
pub use compile::CompileOptions;
pub use engine::Engine;
#[cfg(feature = "simulation")]
pub use engine::route;
pub use error::{EngineError, LoadError};
pub use grant::{Grant, Grants, UnknownGrant, can_act_on_age, functions, has_effects};
pub use host::{Call, Fatal, Host, Reply};
pub use limits::{LimitName, Limits, LimitsError};
pub use load::{Inspection, Kind};
pub use manifest::{MANIFEST_SECTION, Manifest, ManifestError, Schedule, check_deployable};
pub use mask::overwrite_secrets;
pub use options::{EngineOptions, OptionsError};
pub use plugin::Plugin;
pub use shorten::shorten;
pub use sql::{SqlCall, SqlReply, SqlRequest};
pub use text::{rewrite_strings, sanitize_to};
pub use tick::{Control, Metrics, Tick, TickEnd, TickInput, Usage};
pub use waited::WaitedTime;

/// The compiler's child process, for the `aedile` executable.
pub mod compiler_process {
    pub use crate::compile::child::{COMMAND, serve};
}

/// The `tracing` target of tick spans: one `tick` span, with a child for each asynchronous
/// host call.
pub const TRACES: &str = "traces";

/// The version of the `aedile:maintenance` package that this host supports.
pub const SERVED: &str = "aedile:maintenance@0.1.0";
