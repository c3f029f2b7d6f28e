//! The plugin `row-ttl` on real nodes and databases.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod backlog;
mod clocks;
mod dry_runs;
mod fixture;
mod model;
mod obstacles;
mod tables;
mod times;
