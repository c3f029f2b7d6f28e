//! Which rows have expired.

pub(crate) mod clocks;
pub(crate) mod condition;
pub(crate) mod config;
pub(crate) mod expiry;
pub(crate) mod local_times;
pub(crate) mod row_security;
pub(crate) mod unit;
pub(crate) mod zone;
