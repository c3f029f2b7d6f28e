//! Builds the example plugins and SDKs with each language's toolchain, and runs them on the
//! production runtime against state written by PicoMQ.
//!
//! A missing toolchain fails the test with installation instructions.

mod build;
mod dev;
mod pair;
mod stage;
mod toolchain;

pub use build::{Language, build};
pub use dev::Dev;
pub use pair::Pair;
pub use stage::{Stage, engine};
pub use toolchain::{Toolchain, guests, installed, root, run};
