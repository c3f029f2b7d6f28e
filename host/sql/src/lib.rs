//! Database addresses, shared by the log and the lease so that both reach the same tables.
//!
//! [`DatabaseUrl`] parses what `--meta-url` accepts, [`PostgresUrl::locate`] selects the
//! host and schema, [`mask`] makes any address safe to print, and [`Privileges`] tests what
//! a role may do.
//!
//! ```
//! let dsn = "host=db1,db2 user=pico password='not shown'";
//! assert!(dsn.parse::<aedile_sql::DatabaseUrl>().is_ok());
//! assert_eq!(aedile_sql::mask(dsn), "postgres:///?host=db1,db2&user=pico&password=***");
//! ```

mod address;
mod dsn;
mod locate;
mod mask;
mod parameters;
mod postgres;
mod privileges;
mod tls;

pub use address::{DatabaseUrl, UrlError};
pub use dsn::passwords;
pub use mask::mask;
pub use postgres::PostgresUrl;
pub use privileges::{Privilege, Privileges};
