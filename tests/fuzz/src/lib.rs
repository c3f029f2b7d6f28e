//! Fuzz targets that check each decoder's invariants on arbitrary input.
//!
//! A [`Target`] takes bytes and panics if an invariant is violated. The ordinary test
//! `tests/bounded.rs` runs each target on its corpus and a bounded number of mutations.
//! `make fuzz` runs the same targets under libFuzzer, with coverage guidance.
//!
//! Failing inputs are added to `corpus/`, so that every later run starts with them.

pub mod corpus;
pub mod mutate;
mod targets;

/// A fuzz target: a decoder and the checks of its invariants.
#[derive(Clone, Copy, Debug)]
pub struct Target {
    /// The name of the target and of its corpus file.
    pub name: &'static str,
    /// Runs one input and panics if an invariant is violated.
    pub run: fn(&[u8]),
    /// Returns the seed inputs, which are used in addition to the corpus.
    pub seeds: fn() -> Vec<Vec<u8>>,
    /// The number of mutated inputs that the bounded test generates.
    pub inputs: usize,
    /// The maximum length of a generated input, in bytes.
    pub longest: usize,
}

macro_rules! targets {
    ($($name:ident, $inputs:literal, $longest:literal;)*) => {
        /// All fuzz targets.
        pub const TARGETS: &[Target] = &[$(Target {
            name: stringify!($name),
            run: targets::$name::run,
            seeds: targets::$name::seeds,
            inputs: $inputs,
            longest: $longest,
        }),*];
    };
}

targets! {
    row, 10_000, 2048;
    snapshot, 5_000, 4096;
    dialect, 10_000, 4096;
    apply, 300, 1024;
    control, 5_000, 2048;
    config, 5_000, 2048;
    schedule, 3_000, 256;
    uri, 20_000, 512;
    composite, 2_000, 1024;
    archive, 2_000, 1024;
    module, 1_000, 65_536;
}

/// Looks up a target by name.
///
/// # Panics
/// If no target has that name.
pub fn target(name: &str) -> &'static Target {
    let names: Vec<_> = TARGETS.iter().map(|target| target.name).collect();
    let found = TARGETS.iter().find(|target| target.name == name);
    found.unwrap_or_else(|| panic!("no target `{name}`; there are {names:?}"))
}
