//! Repository lints: crate layering, generated files, and the tests that the docs name.

mod dependencies;
mod evidence;
mod generated;
mod modules;
mod safety;
mod sources;
mod wit;
