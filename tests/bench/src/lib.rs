//! Benchmarks that compare Aedile with a baseline from the same run, and with a target.
//!
//! Aedile and the baseline run alternately, so that machine noise affects both. Each result is
//! the median of its runs. Each file in `measurements` holds one benchmark, and [`ALL`] lists them.
//! `native/` builds the cleaner's source against the host's types, so that it runs without the
//! Wasm boundary.
//!
//! A missed target is printed but never fails a test. Tests check only that each benchmark runs
//! and produces its measurements.

mod bare;
mod benchmarks;
pub mod child;
mod cleaning;
mod context;
mod database;
mod durations;
mod hostile;
mod invocation;
mod measure;
mod measurement;
mod native;
mod node;
mod numbers;
mod other;
mod polling;
mod process;
mod raw;
mod report;
mod stores;
mod waiting;
mod world;

pub use benchmarks::{ALL, Bench};
pub use context::{Context, Scale};
pub use invocation::{PARTS_VARIABLE, RealServer, command};
pub use measurement::{Bar, Measurement, Samples, Unit};
pub use report::{Page, table};
