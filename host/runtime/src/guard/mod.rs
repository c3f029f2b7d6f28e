//! Safety checks on deletes and writes, which no plugin or grant can relax.
//!
//! [`judge()`] decides whether the catalog allows deleting a marked object, and [`known`]
//! whether a stored object is still referenced. `Protections::of` adds operator holds, the
//! undelete window and the trash. A delete must also pass the parked list and store verification
//! ([`verify_store`]). The lease is checked before every request.

mod append_budget;
mod clock;
mod guards;
pub(crate) mod keys;
mod permit;
pub(crate) mod picomq;
mod reads;
pub(crate) mod store;
mod term;

use std::collections::{HashMap, HashSet};

use aedile_state::ObjectId;
use foldhash::fast::RandomState;

pub use clock::{accept_clock, check_clock};
pub use keys::{MAX_KEY_BYTES, PLUGINS as PLUGIN_KEYS};
pub use picomq::composites::{RecordedParts, recorded_parts};
pub(crate) use picomq::judge::{CleanVerdict, judge_clean};
pub use picomq::judge::{Conflict, PartVerdict, Verdict, WITHOUT_GUARD, judge, judge_part};
pub use picomq::links::{LinkIndex, LinkState};
pub use picomq::orphan::{NotOrphan, known};
#[doc(inline)]
pub use picomq::usage;
pub use picomq::window::undelete_time_left;
pub use store::{
    ConfirmStore, StoreConfirmation, StoreVerdict, confirm_store, verify_store,
    verify_store_with_reader,
};
pub use store::{verify_history, verify_objects, verify_objects_with_reader};

pub(crate) use guards::{Guards, Item, item};
pub(crate) use keys::KeyRule;
pub(crate) use permit::{Action, Permit};
pub(crate) use picomq::delete::deferred::{DeferReason, DeferredDeletes, RetryPolicy};
pub(crate) use picomq::delete::{CallLimit, Deletion, NOT_SENT, Refusal};
pub(crate) use picomq::gc::Gc;
pub(crate) use picomq::link_loader::LinkPin;
pub(crate) use picomq::parking::update_parked;
pub(crate) use picomq::protection::{Basis, Protection, Protections, Streams};
pub(crate) use picomq::window::{Window, window_cutoff};
pub(crate) use reads::ReadRule;
pub(crate) use store::StoreTrust;

pub use crate::backend::ClockJump;
pub use crate::model::orphan::OrphanOptions;

/// The delete path hashes each id a dozen times, so it avoids the slower default hasher.
type IdMap<V> = HashMap<ObjectId, V, RandomState>;
type IdSet = HashSet<ObjectId, RandomState>;

/// Maximum objects per delete chunk or clean command.
pub(crate) const CHUNK: usize = 1000;
/// Maximum concurrent reads from the store.
pub(crate) const READ_CONCURRENCY: usize = 32;
