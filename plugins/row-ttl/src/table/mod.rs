//! The table, and what refers to it.

pub(crate) mod catalog;
pub(crate) mod history;
pub(crate) mod references;
pub(crate) mod target;
pub(crate) mod tokens;
