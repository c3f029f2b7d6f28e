//! The settings `children` and `archive`.

pub(crate) mod archive;
pub(crate) mod children;
pub(crate) mod disposal;
pub(crate) mod lineage;
