//! Repository lints: crate layering, generated files, links and references to tests.

mod dependencies;
mod evidence;
mod generated;
mod issues;
mod layers;
mod links;
mod modules;
mod reference;
mod sources;
mod suites;
mod wit;
