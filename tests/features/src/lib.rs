//! This crate has no code. Its manifest enables the features that only tests and tools ask for,
//! so that `cargo run`, `cargo test` and `cargo test --workspace` share one build of each
//! dependency. A lint in `xtask` names any feature that is missing.
