//! Deterministic simulation of a whole cluster on one thread, driven by one seed. See
//! `README.md`.

mod acts;
mod application;
pub mod bucket;
pub mod campaign;
mod clock;
mod cluster;
pub mod commands;
mod component;
mod database;
mod effects;
mod faults;
mod jobs;
mod jobs_file;
mod leases;
mod leftovers;
mod logs;
mod machine;
mod native;
mod node;
mod operator;
pub mod picomq;
pub mod plan;
mod protections;
pub mod random;
pub mod run;
pub mod script;
mod sites;
mod ticks;
pub mod topics;
mod truth;
mod work;
pub mod world;
