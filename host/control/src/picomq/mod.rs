//! Operator controls for PicoMQ's data objects: holds, parked objects and uncommitted records.

pub mod compat;
pub mod explain;
pub mod hold;
pub mod parked;
pub mod uncommitted;
