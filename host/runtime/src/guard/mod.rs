//! Safety checks on deletes and writes, which no plugin or grant can relax.
//!
//! [`judge()`] decides whether the catalog allows deleting a marked object, and [`known`]
//! whether a stored object is still referenced. A delete must also pass the parked list,
//! operator holds, the undelete window and store verification ([`verify_store`]). The lease
//! is checked before every request.

mod aside;
mod clock;
mod decision;
mod deep;
mod delete;
mod guards;
mod judge;
#[cfg(test)]
mod judge_tests;
mod keys;
mod learn;
#[cfg(test)]
mod ledger_tests;
mod links;
#[cfg(test)]
mod links_tests;
mod orphan;
mod orphan_notes;
mod orphan_sweep;
#[cfg(test)]
mod orphan_tests;
mod parking;
mod stay;
mod store;
#[cfg(test)]
pub(crate) mod testing;
mod window;

pub use clock::{accept_clock, check_clock};
pub(crate) use judge::{CleanVerdict, judge_clean};
pub use judge::{Conflict, PartVerdict, Verdict, WITHOUT_GUARD, judge, judge_part};
pub use links::{LinkIndex, Look};
pub use orphan::{Known, known};
pub use store::{
    ConfirmStore, StoreConfirmation, StoreVerdict, confirm_store, verify_store,
    verify_store_with_reader,
};

pub(crate) use aside::{DeferReason, DeferredDeletes, Tries};
pub(crate) use guards::{Deletion, Guards, Item, NOT_SENT, Refusal, item};
pub(crate) use keys::KeyRule;
#[cfg(test)]
pub(crate) use orphan_notes::age as notes_age;
pub(crate) use orphan_sweep::{Orphans, Portion};
pub(crate) use parking::keep;
pub(crate) use store::StoreTrust;
pub(crate) use window::{Window, ripe};

pub use crate::backend::ClockJump;
pub use crate::model::orphan::OrphanOptions;
