//! Shared code for the end-to-end tests: runs the real binary as a child process, unpacks
//! captured clusters, generates test clusters, hashes object directories and inspects databases
//! directly.

pub mod binary;
pub mod captured;
pub mod chaos;
pub mod cluster;
pub mod ledger;
pub mod mock_api;
pub mod operator;
pub mod outside;
pub mod picomq;
pub mod place;
pub mod runs;
pub mod site;
pub mod three;
pub mod tools;
pub mod troubles;
pub mod wait;
