//! The test kit that all suites share.
//!
//! | Modules | Purpose |
//! |---|---|
//! | [`databases`], [`s3`], [`moto`], [`registry`], [`signer`], [`mock_api`], [`proxy`], [`port`] | Servers on loopback |
//! | [`catalog`], [`picomq`], [`captured`], [`environment`] | Clusters to test on |
//! | [`guests`], [`ledger`] | Plugins, most of them hostile |
//! | [`binary`], [`nodes`], [`operator`], [`plugin_cli`], [`chaos`] | Processes |
//! | [`inspect`], [`checksums`], [`runs`], [`conformance`], [`wait`] | Checking the result |

pub mod binary;
pub mod captured;
pub mod catalog;
pub mod certificates;
pub mod chaos;
pub mod checksums;
pub mod conformance;
pub mod cut;
pub mod databases;
pub mod environment;
pub mod evidence;
pub mod guests;
pub mod inspect;
pub mod leases;
pub mod ledger;
pub mod logs;
pub mod manual;
pub mod mock_api;
pub mod moto;
pub mod nodes;
pub mod operator;
pub mod picomq;
pub mod plugin_cli;
pub mod port;
pub mod privilege;
pub mod proxy;
pub mod record_server;
pub mod records;
pub mod registry;
pub mod runs;
pub mod s3;
pub mod scratch;
pub mod signer;
pub mod stores;
pub mod tools;
pub mod wait;
