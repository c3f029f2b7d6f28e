//! The calls that name, measure, read, append to, trim and delete streams.

mod api;
mod append;
mod delete;
mod dry;
mod lookup;
pub(crate) mod names;
mod read;
mod trim;
pub(crate) mod usage;
