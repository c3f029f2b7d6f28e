//! The calls that name, measure, read, trim and delete streams.

mod api;
mod delete;
pub(crate) mod names;
mod read;
mod trim;
pub(crate) mod usage;
