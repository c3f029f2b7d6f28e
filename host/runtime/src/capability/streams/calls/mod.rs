//! The calls that name, measure, trim and delete streams.

mod api;
mod delete;
pub(crate) mod names;
mod trim;
pub(crate) mod usage;
