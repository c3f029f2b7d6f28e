//! The checks that protect PicoMQ's data objects: what may be deleted, when, and how it is counted.

pub(super) mod backlinks;
pub(crate) mod composites;
pub(crate) mod delete;
pub(super) mod gc;
pub(crate) mod holds;
pub(super) mod judge;
#[cfg(test)]
mod judge_tests;
pub(super) mod ledger;
pub(crate) mod leftover;
pub(super) mod link_loader;
pub(super) mod links;
#[cfg(test)]
mod links_tests;
pub(super) mod orphan;
pub(super) mod parking;
pub(super) mod protection;
#[cfg(test)]
pub(crate) mod testing;
pub mod usage;
pub(crate) mod window;
