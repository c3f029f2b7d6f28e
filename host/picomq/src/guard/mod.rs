//! The checks that protect PicoMQ's data objects: what may be deleted, when, and how it is counted.

pub(crate) mod backlinks;
pub(crate) mod composites;
pub(crate) mod delete;
pub(crate) mod gc;
pub(crate) mod holds;
pub(crate) mod judge;
#[cfg(test)]
mod judge_tests;
pub(crate) mod ledger;
pub(crate) mod leftover;
pub(crate) mod link_loader;
pub(crate) mod links;
#[cfg(test)]
mod links_tests;
pub(crate) mod orphan;
pub(crate) mod parking;
pub(crate) mod protection;
pub mod usage;
pub(crate) mod window;
