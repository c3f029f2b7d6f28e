//! Freezes, step-downs and the history of terms.

pub(crate) mod freeze;
pub mod lease_history;
pub mod open_terms;
pub(crate) mod step_down;
