//! Sweeps of PicoMQ's store for orphans, leaked parts, incomplete uploads and noncurrent versions.

pub(crate) mod leftovers;
pub(crate) mod orphans;
pub(crate) mod parts;
