//! What must hold of every decoder, whatever it is given.
//!
//! A [`Target`] takes bytes and panics if something does not hold. The same
//! functions are called by an ordinary test (`tests/bounded.rs`: the corpus, and
//! a bounded number of inputs made from it) and by libFuzzer, which is guided by
//! the code that an input reaches (`make fuzz`).
//!
//! An input that failed is added to `corpus/`, where every run begins with it.

pub mod corpus;
pub mod mutate;
mod targets;

/// A decoder with what must hold of it.
#[derive(Clone, Copy, Debug)]
pub struct Target {
    /// Its name, and that of its corpus.
    pub name: &'static str,
    /// Panics if something does not hold of this input.
    pub run: fn(&[u8]),
    /// Inputs to begin with, beside the corpus.
    pub seeds: fn() -> Vec<Vec<u8>>,
    /// So many inputs are made from them in an ordinary test.
    pub inputs: usize,
    /// The longest input that is made, in bytes.
    pub longest: usize,
}

macro_rules! targets {
    ($($name:ident, $inputs:literal, $longest:literal;)*) => {
        /// All of them.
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
    module, 1_000, 65_536;
}

/// The target of a name.
///
/// # Panics
/// If there is none.
pub fn target(name: &str) -> &'static Target {
    let names: Vec<_> = TARGETS.iter().map(|target| target.name).collect();
    let found = TARGETS.iter().find(|target| target.name == name);
    found.unwrap_or_else(|| panic!("no target `{name}`; there are {names:?}"))
}
