//! Fixtures for testing that the engine contains hostile plugins.
//!
//! Each file in `guests/` has one behaviour. [`guest`] builds its module, and [`Trial`]
//! runs one tick of it against a [`Double`]. `tests/integration/engine` requires a test for every
//! guest, and `tests/integration/isolation` runs each in a real node.

mod build;

mod double;
mod memory;
pub mod modules;
mod trial;

pub use build::{Import, add_instance, component, embed, guest, guests, imports, module, section};
pub use double::{Behaviour, Double};
pub use memory::{Peak, resident};
pub use trial::{Trial, engine, first, grants, new_engine};
