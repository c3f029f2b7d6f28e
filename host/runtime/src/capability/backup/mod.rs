//! The archive of the metadata: chains of one snapshot and the log segments that follow it.
//!
//! `file` is the format, `chain` the names in the store, and `writer` extends and prunes the
//! archive during a term.

mod calls;
pub(crate) mod chain;
pub(crate) mod file;
pub(crate) mod writer;
