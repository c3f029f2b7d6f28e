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

mod account;
mod change;
pub mod check;
mod cluster;
mod commit;
pub mod controls;
mod decisions;
mod deploy;
mod difference;
mod edit;
mod error;
pub mod explain;
mod file_settings;
pub mod follow;
pub mod format;
mod health;
pub mod in_force;
mod input;
mod jobs;
pub mod keys;
mod listing;
mod local;
mod logins;
mod lost_commits;
mod module;
mod module_use;
mod new_cluster;
mod node;
mod older_nodes;
mod own_schema;
mod preview;
mod prune;
pub mod recovery;
pub mod removal;
mod repeats;
mod report;
mod request;
pub mod review;
mod revoke;
mod rollback;
pub mod rollout;
pub mod runs;
mod schedule_preview;
pub mod schema;
mod set;
mod settings;
mod standalone;
mod standby;
mod standing;
pub mod status;
pub mod task;
pub mod usage;
mod validate;
mod version_settings;

pub use cluster::Cluster;
pub use controls::Controls;
pub use difference::Difference;
pub use edit::{Editor, check_name};
pub use error::{Conflict, Error, ErrorKind, describe};
pub use file_settings::FileSettings;
pub use logins::Logins;
pub use node::Node;
pub use report::{Outcome, Refusal, Report, VersionRole};
pub use request::{Author, Change, Deploy, Edit, Import};
pub use settings::{Grants, Settings};

/// Shared between Aedile's crates. Not a stable interface.
#[doc(hidden)]
pub mod internal {
    pub use crate::account::{Account, CanaryProgress, Candidate, PluginVersions, Version};
    pub use crate::change::Draft;
    pub use crate::health::{HealthCounts, describe_counts, listed_jobs};
    pub use crate::jobs::{
        ApplyOptions, Entry, Job, JobOutcome, JobsFile, JobsPlan, Kept, Mistake, Modules, WaitFor,
    };
    pub use crate::listing::{Listing, Subject};
    pub use crate::module::{builtin_job, default_run_limits};
    pub use crate::new_cluster::{NewCluster, new_cluster};
    pub use crate::node::plan_with_reports;
    pub use crate::own_schema::check_own_schema;
    pub use crate::preview::{no_preview, previewed_revision};
    pub use crate::removal::modules::{PrunedModules, prune_with_modules};
    pub use crate::repeats::new_run_warning;
    pub use crate::runs::requested::{RequestPage, RunTarget, follow_request, request_page};
    pub use crate::runs::retry::{Retried, Retry};
    pub use crate::runs::search::{RunSearch, known_plugins};
    pub use crate::schedule_preview::SchedulePreview;
    pub use crate::settings::split_grants;
    pub use crate::standalone::picomq_arrival;
    pub use crate::standing::notices::{Effect, change_notice, log_notice};
    pub use crate::status::node_reports;
    pub use crate::version_settings::VersionSettings;
}
