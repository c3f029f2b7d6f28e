//! Read-only reports on a cluster: its status, its jobs' health, their output and their settings.

pub mod explain;
pub mod follow;
pub(crate) mod health;
pub mod in_force;
pub(crate) mod listing;
pub mod overview;
pub(crate) mod schedule_preview;
pub mod status;
