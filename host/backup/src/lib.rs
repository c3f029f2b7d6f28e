//! Backups of the metadata, and the checks that compare a database with them.
//!
//! | Module | Subject |
//! |---|---|
//! | [`catalog`] | Reads of the real database, behind a trait that a dry run can lack |
//! | [`archive`] | The backups' format, their replay and their comparison with a database |
//! | [`admission`] | Whether a standalone database and a store are the cluster |
//!
//! `aedile-runtime` writes backups, and `aedile-ops` restores them. This crate is internal to Aedile,
//! and its API may change in any release.

pub mod admission;
pub mod archive;
pub mod catalog;
