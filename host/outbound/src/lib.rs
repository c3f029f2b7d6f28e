//! The outside services that jobs may use, and the lists that say which job may use which.
//!
//! [`Services`] has a node's lists. A call that is not listed for its job is refused here, whatever
//! the job's grants. `aedile-runtime` re-exports what an embedder needs; the rest may change in any
//! release.

pub mod databases;
pub mod http;
pub mod picomq;
mod secret_source;
pub mod secrets;
pub mod services;

pub use databases::{
    DatabaseAccess, DatabaseEntry, check_databases, database_urls, listed_name, mysql_schema,
};
pub use http::{HttpAccess, HttpProxy, set_http_proxy};
pub use picomq::PicomqApi;
pub use secrets::{SecretAccess, SecretEntry, TestSecrets, check_secret_name, check_secrets};
pub use services::{LOG_TRIM_WARNING, Services};
