//! Writes and reads of the host's own keys in the log.

pub(crate) mod confirm;
pub mod confirmed_write;
pub mod key_subject;
