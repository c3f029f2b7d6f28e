//! Deleting a window.

pub(crate) mod batch;
pub(crate) mod faults;
pub(crate) mod listing;
pub(crate) mod obstacle;
pub(crate) mod pace;
pub(crate) mod recheck;
pub(crate) mod slow;
pub(crate) mod sweep;
pub(crate) mod trigger_watch;
pub(crate) mod wait;
