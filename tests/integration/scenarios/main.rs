//! The `aedile` commands and the admin API on a simulated cluster, in virtual time.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod alerts;
mod authoring;
mod cluster;
mod coexistence;
mod deploy;
mod dialects;
mod holds;
mod leases;
mod lifecycle;
mod parked;
mod plugin_files;
mod settings;
mod status;
mod store;
mod swaps;
mod usage;
