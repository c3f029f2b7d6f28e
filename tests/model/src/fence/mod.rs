//! A model of the log with fenced appends, snapshots and a PicoMQ node that appends without
//! checks. The model has no time: a term can end at any moment, and its holder never
//! notices on its own.

mod client;
mod commands;
mod database;
mod model;
mod properties;
mod setup;
mod tailer;
mod world;

pub use client::{Client, Pending, Settling};
pub use database::{Append, Bounds, Database, Lease, NATIVE, Node, Position, Refusal, Row, Stage};
pub use model::{Action, FenceModel};
pub use properties::name;
pub use setup::{Setup, Variant};
pub use tailer::Tailer;
pub use world::{Breaches, Budget, World};
