//! The optional capabilities, one folder each.
//!
//! A folder has the capability's options, rules and tests. Its module `calls` serves the plugin
//! and belongs to the `host` layer. The rest belongs to `guard` or, for a client of another
//! service, to `backend`.

pub(crate) mod backup;
pub(crate) mod bucket;
pub(crate) mod http;
pub(crate) mod leftovers;
pub(crate) mod orphans;
pub(crate) mod parts;
pub(crate) mod streams;
