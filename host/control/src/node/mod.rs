//! A node's own configuration, as far as it concerns jobs.

pub mod listings;
pub(crate) mod node_config;
pub mod pattern;
pub mod stop_file;
