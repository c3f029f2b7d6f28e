//! A run across its ticks.

pub(crate) mod cursor;
pub(crate) mod deadline;
pub(crate) mod keys;
pub(crate) mod outcome;
pub(crate) mod overdue;
pub(crate) mod pause;
pub(crate) mod run;
pub(crate) mod stall;
pub(crate) mod standstill;
