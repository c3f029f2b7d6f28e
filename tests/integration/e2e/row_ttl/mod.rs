//! The plugin `row-ttl` on real nodes and databases.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod archive;
mod backlog;
mod cascades;
mod children;
mod clocks;
mod django;
mod dry_runs;
mod failures;
mod fixture;
mod histories;
mod holds;
mod limits;
mod lookups;
mod migrations;
mod model;
mod obstacles;
mod pages;
mod pauses;
mod races;
mod random_families;
mod random_graphs;
mod random_holds;
mod random_results;
mod random_runs;
mod row_security;
mod sizes;
mod slow_rows;
mod stalls;
mod tables;
mod times;
