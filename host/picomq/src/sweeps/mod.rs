//! Sweeps of PicoMQ's store for orphans, leaked parts, incomplete uploads and noncurrent versions.

pub mod leftovers;
pub mod orphans;
pub mod parts;
