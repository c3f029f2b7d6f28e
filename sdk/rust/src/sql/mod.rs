//! SQL on the databases that the operator lists for the plugin.
//!
//! Placeholders are the database's own: `$1` on PostgreSQL, `?` on MySQL, and either on SQLite.
//! [`Parameters`] are a tuple, an array or a `Vec`, and [`FromSql`] lists the types of fields.
//!
//! ```
//! use aedile_plugin::{Error, Host, sql};
//!
//! fn charge(host: &mut impl Host) -> Result<u64, Error> {
//!     let db = sql::database("app");
//!     for row in db.query(host, "SELECT id FROM accounts WHERE credit < $1", [1])? {
//!         host.warn(&format!("account {} is empty", row.get::<i64>("id")?));
//!     }
//!     let run = host.current_run()?;
//!     let charged = db.once(host, &run.id, |tx| {
//!         tx.execute("UPDATE accounts SET credit = credit - $1 WHERE plan = $2", (1, "daily"))
//!     })?;
//!     Ok(charged.value)
//! }
//!
//! let mut host = aedile_plugin::testing::Host::new("billing");
//! host.database("app").answer_changed("UPDATE", 3);
//! assert_eq!(charge(&mut host), Ok(3));
//! // A repeated tick gets the first result.
//! host.pin();
//! assert_eq!(charge(&mut host), Ok(3));
//! assert_eq!(host.database("app").committed.len(), 1);
//! ```

mod convert;
mod database;
mod dialect;
mod error;
mod json;
mod rows;
mod time;

pub use self::convert::{FromSql, Parameters, ToSql};
pub use self::database::{Database, Outcome, Transaction, database};
pub use self::dialect::Dialect;
pub use self::error::Error;
pub use self::rows::{Row, Rows};
pub use self::time::instant;
pub use crate::bindings::aedile::maintenance::sql::{
    Column, ResultSet, SqlErrorKind as ErrorKind, Start, Value,
};
