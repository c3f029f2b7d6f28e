//! Counting expired rows.

pub(crate) mod counts;
pub(crate) mod sample;
pub(crate) mod scan;
pub(crate) mod tally;
