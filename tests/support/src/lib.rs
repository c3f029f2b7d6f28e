//! Servers, proxies and fixtures shared by the test suites.
//!
//! Tests run against real services on loopback: SQLite, PostgreSQL and MariaDB
//! ([`databases`]), two S3 servers ([`s3`], [`moto`]), an OCI registry ([`registry`]) and
//! minisign ([`signer`]).

pub mod certificates;
pub mod cut;
pub mod databases;
pub mod leases;
pub mod logs;
pub mod moto;
pub mod privilege;
pub mod registry;
pub mod s3;
pub mod signer;
pub mod stores;
