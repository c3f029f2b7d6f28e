//! Safety checks on deletes and writes, which no plugin or grant can relax.
//!
//! [`judge()`] decides whether the catalog allows deleting a marked object, and [`known`]
//! whether a stored object is still referenced. `Protections::of` adds operator holds, the
//! undelete window and the trash. A delete must also pass the parked list and store verification
//! ([`verify_store`]). The lease is checked before every request.

mod append_budget;
mod backlinks;
mod clock;
pub(crate) mod composites;
mod decision;
pub(crate) mod delete;
mod guards;
pub(crate) mod holds;
mod judge;
#[cfg(test)]
mod judge_tests;
pub(crate) mod keys;
mod ledger;
pub(crate) mod leftover;
mod link_loader;
mod links;
#[cfg(test)]
mod links_tests;
mod orphan;
mod parking;
mod permit;
mod protection;
pub(crate) mod store;
mod term;
#[cfg(test)]
pub(crate) mod testing;
pub mod usage;
pub(crate) mod window;

use std::collections::{HashMap, HashSet};

use aedile_state::ObjectId;
use foldhash::fast::RandomState;

pub use clock::{accept_clock, check_clock};
pub(crate) use judge::{CleanVerdict, judge_clean};
pub use judge::{Conflict, PartVerdict, Verdict, WITHOUT_GUARD, judge, judge_part};
pub use links::{LinkIndex, LinkState};
pub use orphan::{NotOrphan, known};
pub use store::{
    ConfirmStore, StoreConfirmation, StoreVerdict, confirm_store, verify_store,
    verify_store_with_reader,
};

pub(crate) use delete::deferred::{DeferReason, DeferredDeletes, RetryPolicy};
pub(crate) use delete::{CallLimit, Deletion, NOT_SENT, Refusal};
pub(crate) use guards::{Guards, Item, item};
pub(crate) use keys::KeyRule;
pub(crate) use link_loader::LinkPin;
pub(crate) use parking::update_parked;
pub(crate) use permit::Action;
pub(crate) use protection::{Basis, Protection, Protections, Streams};
pub(crate) use store::StoreTrust;
pub(crate) use window::{Window, window_cutoff};

pub use crate::backend::ClockJump;
pub use crate::model::orphan::OrphanOptions;

/// The delete path hashes each id a dozen times, so it avoids the slower default hasher.
type IdMap<V> = HashMap<ObjectId, V, RandomState>;
type IdSet = HashSet<ObjectId, RandomState>;

/// Maximum objects per delete chunk or clean command.
pub(crate) const CHUNK: usize = 1000;
/// Maximum concurrent reads from the store.
pub(crate) const READ_CONCURRENCY: usize = 32;

// Released names.
#[doc(no_inline)]
pub use self::{LinkState as Look, NotOrphan as Known};
