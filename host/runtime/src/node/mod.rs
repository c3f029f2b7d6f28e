//! A running node: elections, terms, heartbeats and status.

mod activity_row;
mod admission;
mod admission_monitor;
mod archive_health;
mod archive_monitor;
mod backlog_monitor;
mod context;
mod election;
mod eligibility;
mod heartbeat;
mod leader;
mod lease_state;
mod lost_commits;
mod lost_freeze;
mod named_leases;
pub(crate) mod observer;
pub(crate) mod pass;
mod presence;
mod row_name;
pub(crate) mod runtime;
mod status;
mod store_health;
mod store_monitor;
mod supervisor;
mod truncation;
