//! The scenario of `aedile demo`: one minute of a cluster with failures, and an independent verification.
//!
//! [`play`] is the driver: it starts the processes, injects failures and reports progress. The nodes
//! are `aedile run` processes, [`write()`] simulates a PicoMQ node, [`observe`] records database
//! changes, and [`verify`] checks the result. `records` defines the files that they share.
//!
//! This crate is internal to Aedile, and its API may change in any release.

mod layout;
mod monitor;
mod observer;
mod process;
mod progress;
mod records;
mod script;
mod verdict;
mod writer;

use std::time::Duration;

pub use layout::Layout;
pub use observer::observe;
pub use process::verify_separately;
pub use progress::{Progress, StatusLine};
pub use script::play;
pub use verdict::{Bound, Check, DemoVerdict, verify};
pub use writer::write;

/// Prefix of the keys that the demo's plugin deletes when they are old.
const SESSIONS: &str = "demo/session/";
/// Prefix of keys that no expiry rule matches.
const KEPT_KEYS: &str = "demo/settings/";
/// How long the demo's abandoned uploads are reserved.
const ABANDONED_TTL: Duration = Duration::from_secs(3);
