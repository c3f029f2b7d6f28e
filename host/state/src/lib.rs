//! The state machine of PicoMQ's metadata log.
//!
//! Decode log rows with [`codec`], apply them with [`State::apply`], then query the
//! [`State`] or encode it as a snapshot. A [`Dialect`] selects the layouts and rules of
//! a PicoMQ version, [`State::apply_row`] detects it, and [`Registry`] resolves stream
//! names.
//!
//! The crate and its dependencies use no clock, I/O or randomness. `aedile-log` reads
//! the rows, and plugins act on the state.
//!
//! # Guarantees
//!
//! Each is followed by the tests that check it.
//!
//! 1. Commands produce the same results and snapshot bytes as in PicoMQ:
//!    `all_captures_conform` in `tests/integration/conformance`.
//! 2. A rejected command leaves the state unchanged: `a_rejected_command_changes_nothing`.
//! 3. Equal states have equal snapshots, and snapshots round-trip:
//!    `a_snapshot_survives_a_decode`.
//! 4. [`Changes::None`] is returned exactly when the state is unchanged, which identifies
//!    duplicate expire and clean commands: `changes_report_whether_the_state_changed`,
//!    `a_twin_changes_nothing`.
//! 5. Decoders never panic or allocate for more elements than the payload contains:
//!    `random_bytes_never_panic`, `declared_lengths_are_not_trusted`.
//! 6. Derived indexes are consistent with the snapshot's lists: `derived_indexes_agree`.
//! 7. Cloning takes constant time, and clones are independent: `clone_shares_structure_and_is_unchanged`.
//! 8. A state never contradicts its predecessors: `no_state_contradicts_its_past`.
//!
//! # Example
//!
//! ```
//! use aedile_state::{Changes, Command, NodeId, State, StreamId, Value, codec};
//!
//! let row = codec::encode_batch(&[
//!     Command::RegisterNode {
//!         node: NodeId(1),
//!         node_epoch: 10,
//!         http_address: "http://n1:4437".to_owned(),
//!         slots: 1,
//!     },
//!     Command::CreateStream { node: NodeId(1), node_epoch: 10 },
//! ]);
//!
//! let mut state = State::new();
//! let mut last = None;
//! for command in codec::decode_batch(&row)? {
//!     last = Some(state.apply(&command));
//! }
//! let created = last.expect("two commands").expect("a registered node may create");
//! assert_eq!(created.value, Value::Id(0));
//! assert_eq!(created.changes, Changes::All);
//! assert!(state.stream(StreamId(0)).is_some());
//!
//! let restored = State::decode_snapshot(&state.encode_snapshot())?;
//! assert_eq!(restored, state);
//! # Ok::<(), aedile_state::DecodeError>(())
//! ```

mod apply;
pub mod codec;
mod command;
mod detect;
mod dialect;
mod entry;
mod ids;
mod key_watch;
mod map;
mod mode;
mod outcome;
mod query;
mod records;
mod registry;
mod sizes;
mod snapshot;
mod state;
mod succession;
#[cfg(test)]
mod tests;

pub use apply::repair::Repair;
pub use codec::DecodeError;
pub use command::{
    Command, CommitRange, CommitRequest, CommitStreamObject, CompactRequest, Operation,
};
pub use dialect::{Dialect, DialectSet, UnknownDialect};
pub use entry::{Action, Entry, Registration, Sender};
pub use ids::{NOOP, NodeId, ObjectId, StreamId};
pub use key_watch::KeyWatch;
pub use mode::{Mode, RestoreActivation, STANDALONE_KEY};
pub use outcome::{Applied, Changes, Outcome, Rejection, Value};
pub use query::{Counts, keys_descending};
pub use records::{
    Node, NodeDetails, ObjectKind, ObjectRef, Range, Ranges, Stream, StreamState, bucket,
    is_composite,
};
pub use registry::description::Description;
pub use registry::name_record::NameRecord;
pub use registry::{PICOMQ_PREFIXES, Registry, records as names};
pub use sizes::{MarkSize, MarkedBytes, key_bytes};
pub(crate) use state::NEVER_OPENED;
pub use state::State;
pub use succession::{contradiction, is_deleted};
