//! The checks on every job's calls during one term, which no plugin or grant can relax.
//!
//! [`Guards`] checks the lease before every request, and the store ([`verify_store`]) before a write
//! to it. It acts through a [`backend::Backend`], which is live or a dry run, so that a plan and a
//! pass share all decisions. `aedile-picomq` adds the checks on PicoMQ's objects.
//!
//! This crate is internal to Aedile, and its API may change in any release.

mod append_budget;
pub mod backend;
mod clock;
mod guards;
pub mod keys;
mod permit;
mod reads;
pub mod store;
pub mod term;

pub use clock::{accept_clock, check_clock};
pub use guards::{Guards, Item, item};
pub use keys::{KeyRule, MAX_KEY_BYTES, PLUGINS as PLUGIN_KEYS};
pub use permit::{Action, Permit};
pub use reads::ReadRule;
pub use store::{
    ConfirmStore, StoreConfirmation, StoreTrust, StoreVerdict, confirm_store, verify_history,
    verify_objects, verify_objects_with_reader, verify_store, verify_store_with_reader,
};

pub use crate::backend::ClockJump;

/// Maximum concurrent reads from the store.
pub const READ_CONCURRENCY: usize = 32;
