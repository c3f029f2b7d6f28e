//! Database URLs, connections and SQL literals, shared by Aedile's log, lease and jobs, so that all
//! reach a server in the same way.
//!
//! - [`DatabaseUrl`] parses the formats that `--meta-url` accepts.
//! - [`mask()`] redacts the secrets in any URL, valid or not.
//! - [`PostgresServer`] and [`MysqlServer`] connect, and [`sqlite`] builds connect options.
//! - [`Syntax`] encodes a [`Literal`] for queries that cannot bind parameters.
//! - [`Privileges`] checks a role's privileges without writing.
//!
//! # Example
//!
//! ```
//! let dsn = "host=db1,db2 user=pico password='not shown'";
//! assert!(dsn.parse::<aedile_connect::DatabaseUrl>().is_ok());
//! assert_eq!(aedile_connect::mask(dsn), "postgres:///?host=db1,db2&user=pico&password=***");
//! ```

mod address;
mod bridge;
mod dsn;
mod exposure;
mod literal;
mod login_file;
pub mod mariadb;
mod mask;
mod names;
mod parameters;
mod postgres;
mod privileges;
mod redact;
mod remedy;
mod script;
mod secret_file;
pub mod sqlite;
mod tls;
mod transport;

pub use address::{DatabaseUrl, UrlError, url_warnings};
pub use dsn::passwords;
pub use exposure::{
    Catalog, Exposure, Grantee, Grants, TableAccess, Writers, create_protected, other_roles,
};
pub use literal::{Literal, Syntax, substitute};
pub use mariadb::packet::RowLimit;
pub use mariadb::server::MysqlServer;
pub use mariadb::session::{MysqlSession, login_warning};
pub use mask::mask;
pub use names::{
    FormerFile, PostgresSession, former_sqlite_file, mariadb_name, postgres_names, sqlite_names,
};
pub use postgres::login::Login;
pub use postgres::route::Route;
pub use postgres::server::PostgresServer;
pub use postgres::{PostgresUrl, named_schema};
pub use privileges::{Privilege, Privileges};
pub use redact::{POSTGRES_QUOTES, mariadb_message, metadata_message, postgres_message};
pub use remedy::with_remedy;
pub use script::run_sqlite_script;
pub use secret_file::{read_secret_file, secret_line, secret_text};
pub use transport::Socket;
