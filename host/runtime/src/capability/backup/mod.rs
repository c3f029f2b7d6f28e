//! Extends, verifies and prunes the [archive](crate::archive) during a term.

mod calls;
pub(crate) mod writer;
