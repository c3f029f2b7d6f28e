//! Deterministic simulation of a whole cluster on one thread, driven by one seed. See
//! `README.md`.

mod bucket;
pub mod campaign;
mod clock;
mod database;
mod machine;
mod native;
mod node;
mod operator;
pub mod plan;
pub mod random;
pub mod run;
mod ticks;
mod truth;
mod work;
pub mod world;
