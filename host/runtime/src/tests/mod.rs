//! Tests with real adapters: a SQLite log, a directory store, a lease keeper and the
//! built-in modules.

pub(crate) mod cluster;
mod divergence;
mod expiry;
mod fence;
mod keys;
mod named;
mod overlap;
mod ownership;
mod parking;
mod pass;
mod plugin_directory;
mod reclaimed;
mod revisions;
mod scaling;
mod supervision;
