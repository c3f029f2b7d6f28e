//! Runs plugins' SQL on an application's database. This crate is internal to Aedile, and its API
//! may change in any release.
//!
//! - A [`Database`] is a node's entry. It bounds the connections, and refuses a login that can write
//!   the cluster's [`Metadata`].
//! - A [`Session`] serves the [`Call`]s of one tick on one connection, which it passes on only
//!   after a reset.
//! - A transaction with a [`Key`] commits at most once, whoever holds the lease.
//!
//! `docs/reference/sql.md` describes the behaviour.

mod call;
mod concurrent;
mod database;
mod driver;
mod error;
mod foresight;
mod identity;
mod keys;
mod lexer;
mod limits;
mod link;
mod metadata;
mod options;
mod placeholders;
mod quotation;
mod rules;
mod session;
#[cfg(feature = "simulation")]
pub mod simulation;
mod spares;
mod time_limit;
mod turn;
mod value;
mod warnings;

pub use call::{Answer, Budget, Call, Key, KeyScope, Origin, Reply, Statement};
pub use database::{Database, Report, UrlSource};
pub use driver::KEY_TABLE;
pub use driver::sqlite::copy as copy_sqlite;
pub use error::{Error, ErrorKind};
pub use foresight::Remark;
pub use identity::{Address, is_same_database};
pub use limits::ReplacedLimit;
pub use metadata::Metadata;
pub use options::{Dialect, Options, PoolMode, Trust};
pub use quotation::{has_quotation, without_quotations};
pub use session::Session;
pub use spares::Keeper;
pub use turn::Turn;
pub use value::{Column, Rows, Value};
pub use warnings::Warnings;
