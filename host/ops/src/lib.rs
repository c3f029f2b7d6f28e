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
mod jobs;
pub mod keys;
mod node;
pub mod recovery;
pub mod removal;
pub mod runs;
mod standalone;
pub mod task;
pub mod usage;

#[doc(inline)]
pub use aedile_runtime::{Attempt, HealthState, JobHealth, RunResult};
pub use change::difference::Difference;
pub use change::edit::{Editor, check_name};
pub use change::file_settings::FileSettings;
pub use change::report::{Outcome, Refusal, Report, VersionRole};
pub use change::request::{Author, Change, Deploy, Edit, Import};
pub use change::settings::{Grants, Settings};
#[doc(inline)]
pub use change::{rollout, schema};
pub use cluster::Cluster;
pub use controls::Controls;
pub use error::{Conflict, Error, ErrorKind, describe};
#[doc(inline)]
pub use inspect::{explain, follow, in_force, status};
pub use node::Node;
pub use node::logins::Logins;
#[doc(inline)]
pub use node::review;

/// Shared between Aedile's crates. Not a stable interface.
#[doc(hidden)]
pub mod internal {
    pub use crate::change::Draft;
    pub use crate::change::module::{builtin_job, default_run_limits};
    pub use crate::change::preview::{no_preview, previewed_revision};
    pub use crate::change::settings::split_grants;
    pub use crate::change::version_settings::VersionSettings;
    pub use crate::connection::{Connection, with_log, with_reader};
    pub use crate::inspect::health::{HealthCounts, describe_counts, listed_jobs};
    pub use crate::inspect::listing::{Listing, Subject};
    pub use crate::inspect::overview::{
        CanaryProgress, Candidate, Overview, PluginVersions, Version,
    };
    pub use crate::inspect::schedule_preview::SchedulePreview;
    pub use crate::inspect::status::node_reports;
    pub use crate::jobs::{
        ApplyOptions, CheckedFile, Ending, Export, Job, JobEntry, JobOutcome, JobsFile, JobsPlan,
        Kept, Mistake, Modules, Progress, Removal, Selection, WaitFor,
    };
    pub use crate::node::plan_with_reports;
    pub use crate::removal::modules::{PrunedModules, prune_with_modules};
    pub use crate::runs::requested::{RequestPage, RunTarget, follow_request, request_page};
    pub use crate::runs::retry::{Retried, Retry};
    pub use crate::runs::search::{RunSearch, known_plugins};
    pub use crate::standalone::admission::notices::{Effect, change_notice, log_notice};
    pub use crate::standalone::new_cluster::{NewCluster, new_cluster};
    pub use crate::standalone::own_schema::check_own_schema;
    pub use crate::standalone::picomq_arrival;
}
