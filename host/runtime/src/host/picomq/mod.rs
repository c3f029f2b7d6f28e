//! The calls that concern PicoMQ's streams and data objects.

pub(super) mod destructive;
pub(super) mod leftovers;
pub(super) mod orphans;
pub(super) mod parts;
pub(super) mod storage;
pub(super) mod streams;
