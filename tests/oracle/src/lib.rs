//! A reference state machine for the metadata log, written only from the description of
//! PicoMQ's format. It shares no code with `aedile-state`.
//!
//! It is deliberately naive: it uses plain maps and linear scans, runs checks in the order
//! of the description, and rolls back rejected commands with an undo journal. Agreement
//! with `aedile-state` shows that two implementations interpret the format the same way.
//! Any difference is a bug in one of them.
//!
//! ```
//! use aedile_tests_oracle::{Answer, Machine};
//!
//! let mut machine = Machine::default();
//! // One row with one command: node 1 registers at epoch 10.
//! let row = b"\0\x01\0\0\0\x0a\x01\0\0\0\x0a\0\0\0\0\0\0\0\0\0\0\0\x04\0\0\0";
//! assert_eq!(machine.apply_row(row)?, [Ok(Answer::Unit)]);
//! assert_eq!(Machine::from_snapshot(&machine.snapshot())?, machine);
//! # Ok::<(), aedile_tests_oracle::Undecodable>(())
//! ```

mod answer;
mod bytes;
mod command;
mod dialect;
#[cfg(feature = "product")]
pub mod generate;
mod later_rules;
mod machine;
#[cfg(feature = "product")]
pub mod product;
mod rules;
mod snapshot;
mod table;

pub use answer::{Answer, Outcome, Rejection, StreamState};
pub use bytes::Undecodable;
pub use command::{Command, NewStreamObject, Operation, StreamRange, decode_row};
pub use dialect::{Action, Dialect, Entry, decode_entries};
pub use machine::Machine;

/// The object id that means "no object".
pub const NOOP: u64 = u64::MAX;
