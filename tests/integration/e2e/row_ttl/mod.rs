//! The plugin `row-ttl` on real nodes and databases.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod backlog;
mod clocks;
mod dry_runs;
mod failures;
mod fixture;
mod limits;
mod lookups;
mod model;
mod obstacles;
mod pages;
mod random_runs;
mod row_security;
mod tables;
mod times;
