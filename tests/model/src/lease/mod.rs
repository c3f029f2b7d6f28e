//! A model of the lease. Two Aedile nodes running the production
//! [`aedile_lease::protocol`], and optionally a PicoMQ node, contend for one row.

mod database;
mod model;
mod native;
mod node;
mod properties;
mod setup;
mod world;

pub use model::{Action, LeaseModel};
pub use native::Native;
pub use node::{Node, Window};
pub use properties::name;
pub use setup::{Setup, Variant};
pub use world::{Breaches, Budget, World};
