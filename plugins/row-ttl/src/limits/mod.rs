//! Limits and approvals.

pub(crate) mod budget;
pub(crate) mod limit;
pub(crate) mod selection;
pub(crate) mod survey;
