//! Leader election over a row in SQLite, PostgreSQL, MariaDB or MySQL.
//!
//! A [`Keeper`] contends for one lease and publishes its [`Leadership`] on a watch channel.
//! While it holds the lease, its owner has a [`Term`], whose epoch is a fencing token for
//! writes, and an [`Authority`], which must be checked before each action. A [`LeaseGroup`]
//! maintains many named leases over one connection, and a [`Freezer`] suspends all
//! elections. The crate is independent of the metadata log and of plugins.
//!
//! # Example
//!
//! ```no_run
//! # async fn example() -> Result<(), aedile_lease::LeaseError> {
//! use std::sync::Arc;
//! use aedile_clock::SystemClock;
//! use aedile_lease::{Keeper, LeaseOptions};
//!
//! let options = LeaseOptions::new("postgres://aedile@db/meta", "node-a");
//! let keeper = Keeper::start(options, Arc::new(SystemClock))?;
//! let mut leadership = keeper.leadership();
//! keeper.set_eligible(Ok(()));
//! while leadership.changed().await.is_ok() {
//!     let now = leadership.borrow_and_update().clone();
//!     if let Some((term, authority)) = now.holding() {
//!         while authority.holds() { /* work, one bounded step at a time */ }
//!         keeper.release(term).await;
//!     }
//! }
//! # Ok(()) }
//! ```
//!
//! # Guarantees
//!
//! 1. An authority ends a safety margin before its lease can expire, measured from when the
//!    last successful request was *sent*. Every check reads the boot-time clock, and a
//!    watchdog publishes the end even if the keeper thread is blocked.
//! 2. The epoch increases with every acquisition, including by the same holder. A keeper
//!    never reuses an epoch that it has seen, even if the row is deleted manually.
//! 3. A lease is released only after its owner reports that its ticks have ended.
//! 4. A delayed statement cannot affect a later term. Each is conditional on an epoch, and
//!    an acquisition also on a deadline on the database clock.
//! 5. The database clock decides expiry. Local clocks only measure durations.
//! 6. A follower polls without writing or locking.
//! 7. While the shared lease is frozen, no lease can be acquired or renewed, including
//!    named ones. The statements themselves enforce this.
//!
//! # Implementation
//!
//! [`protocol`] makes every decision, `store` holds the SQL, and `driver` connects the two.
//! `publisher` and `authority` expose the result to the owner, and `keeper` owns the
//! threads.

mod authority;
#[cfg(feature = "bench")]
pub mod bench;
mod driver;
mod error;
mod freeze;
mod holder;
mod keeper;
mod leadership;
mod metrics;
mod options;
mod outage;
pub mod protocol;
mod publisher;
mod store;
mod url;

/// Runs a keeper against a simulated database.
#[cfg(feature = "simulation")]
pub mod simulation {
    pub use crate::keeper::simulated::start;
    pub use crate::store::simulated::{Database, Failure};
    pub use crate::store::simulated_server as server;
}

pub use authority::Authority;
pub use error::LeaseError;
pub use freeze::{Freezer, Frozen};
pub use holder::{RESERVED, frozen_by, is_native};
pub use keeper::{Keeper, LeaseGroup};
pub use leadership::{Leadership, Seen, Term};
pub use options::{LeaseName, LeaseOptions};
pub use store::reserving::RESERVATION;
