//! A running node: elections, terms, heartbeats and status.

mod election;
mod heartbeat;
mod leader;
mod named;
pub(crate) mod observer;
mod pass;
pub(crate) mod runtime;
mod shared;
mod store_access;
mod supervisor;
