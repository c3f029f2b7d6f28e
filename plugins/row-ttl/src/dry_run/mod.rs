//! What a dry run reports.

pub(crate) mod advice;
pub(crate) mod forecast;
pub(crate) mod losses;
pub(crate) mod preview;
