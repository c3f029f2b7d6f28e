//! Operator tasks as a library, shared by the command line, the admin API and embedders.
//!
//! Each change to a plugin writes a revision that holds its complete settings, or one each for the
//! live version and its candidate. Everything is validated before the first write, and of two
//! concurrent changes only one is written.
//!
//! ```no_run
//! # async fn example(wasm: Vec<u8>) -> Result<(), Box<dyn std::error::Error>> {
//! use aedile_ops::{Author, Change, Cluster, Deploy};
//!
//! let mut cluster = Cluster::new("sqlite:pico.db".parse()?);
//! cluster.storage = Some("-2@file:///srv/objects".parse()?);
//! let mut deploy = Deploy::new(wasm, "file:kv_ttl.wasm");
//! deploy.grants.names.push("commands.put-kv".to_owned());
//! let report = cluster.apply(Change::Deploy(deploy), &Author::new("ci", "release")).await?;
//! println!("{} is at revision {:?}", report.plugin, report.revision);
//! # Ok(())
//! # }
//! ```

mod change;
pub mod check;
mod cluster;
mod connection;
pub mod controls;
mod error;
pub mod format;
mod inspect;
pub mod jobs;
pub mod keys;
mod node;
mod older_nodes;
pub mod recovery;
pub mod removal;
pub mod runs;
pub mod standalone;
pub mod task;
pub mod usage;

#[doc(inline)]
pub use aedile_control::Attempt;
#[doc(inline)]
pub use aedile_control::HealthState;
#[doc(inline)]
pub use aedile_control::JobHealth;
#[doc(inline)]
pub use aedile_control::RunResult;
pub use change::Draft;
pub use change::difference::{Difference, differences};
pub use change::edit::{Editor, check_name};
pub use change::file_settings::FileSettings;
pub use change::module::{builtin_job, default_run_limits};
pub use change::preview::{no_preview, previewed_revision};
pub use change::report::{Outcome, Refusal, Report, VersionRole};
pub use change::request::{Author, Change, Deploy, Edit, Import};
pub use change::settings::{Grants, Settings, split_grants};
#[doc(inline)]
pub use change::{rollout, schema};
pub use cluster::Cluster;
pub use connection::{Connection, with_log, with_reader};
pub use controls::Controls;
pub use error::{Conflict, Error, ErrorKind, describe};
pub use inspect::health::{HealthCounts, describe_counts, listed_jobs};
pub use inspect::listing::{Listing, Subject};
pub use inspect::schedule_preview::SchedulePreview;
#[doc(inline)]
pub use inspect::{explain, follow, in_force, overview, status};
pub use node::Node;
pub use node::logins::Logins;
#[doc(inline)]
pub use node::review;
