//! Runs jobs, standalone or beside PicoMQ, while this node holds the lease.
//!
//! To embed Aedile, start with `aedile-ops`, whose `Node` opens and checks these parts.
//!
//! The caller supplies the log, lease keeper, object store and Wasm engine as [`Parts`].
//! The runtime loads plugins from the binary, the log and a directory, schedules their
//! ticks, and checks every call that they make. [`Runtime::start`] runs a node,
//! [`Runtime::run_until_idle_with`] a single pass, and [`plan::plan_pass`] a dry run.
//!
//! # Guarantees
//!
//! 1. **Live data is never deleted.** The pure function [`guard::judge`] decides whether a
//!    marked object can be deleted, on a view that catches up with the log before each batch.
//! 2. **Objects are deleted before their marks.** A mark that requires deletion leaves the
//!    queue only after the store has confirmed, in this term, that the object is gone.
//! 3. **Calls outside a term have no effect.** Every call rechecks the lease authority, and
//!    requests in flight finish before the lease is released.
//! 4. **Failures are isolated.** A failing plugin or object does not block the others.
//! 5. **A plan matches the pass.** Dry runs use the same plugins and guards. They simulate
//!    effects, and skip backups and the host's own records.
//! 6. **An idle node appends nothing to the log.**
//!
//! # Layers
//!
//! Each layer imports only those listed before it. A lint in `xtask` enforces this.
//!
//! | Modules | Responsibility |
//! |---|---|
//! | `model` | Options, jobs' settings, schedules, errors, status and report types |
//! | [`control`] | Revisions, holds, parked objects and lease requests |
//! | `backend` | Live and dry-run execution, and the clients of other services |
//! | [`archive`] | The backups' format, their replay and their comparison with a database |
//! | [`admission`] | Whether a standalone database and a store are the cluster |
//! | [`guard`] | Safety checks that no plugin can bypass |
//! | `tasks` | Work that spans several calls, such as sweeps and backups, and its state |
//! | [`source`], `host` | Loading plugins, and serving their calls |
//! | [`scheduler`] | When plugins tick, their requests, canaries and automatic rollback |
//! | `node`, [`plan`], [`trial`] | A running node, dry runs and plugin tests |
//!
//! # Example
//!
//! ```no_run
//! # async fn example(parts: aedile_runtime::Parts) -> Result<(), aedile_runtime::RuntimeError> {
//! use aedile_runtime::{Runtime, RuntimeOptions, Services};
//!
//! let options = RuntimeOptions {
//!     node: "rack-4".to_owned(),
//!     plugin_dir: Some("/etc/aedile/plugins".into()),
//!     ..RuntimeOptions::default()
//! };
//! let running = Runtime::start(options, parts, Services::default()).await?;
//! println!("{:?}", running.status().role);
//! running.stop().await;
//! # Ok(())
//! # }
//! ```

pub mod admission;
pub mod archive;
mod backend;
pub mod control;
pub mod guard;
mod host;
mod model;
mod node;
pub mod plan;
pub mod scheduler;
pub mod source;
mod tasks;
#[cfg(test)]
mod tests;
pub mod trial;

pub use aedile_database::{ErrorKind as DatabaseErrorKind, has_quotation, without_quotations};
pub use backend::databases::{
    DatabaseAccess, DatabaseEntry, check_databases, database_urls, listed_name, mysql_schema,
};
#[cfg(feature = "simulation")]
pub use backend::http::simulation::{Receiver, route as route_http};
pub use backend::http::{HttpAccess, HttpProxy, set_http_proxy};
pub use backend::named_secrets::{
    SecretAccess, SecretEntry, TestSecrets, check_secret_name, check_secrets,
};
pub use backend::picomq::PicomqApi;
pub use backend::services::{LOG_TRIM_WARNING, Services};
pub use control::job_health::facts::{Attempt, RunResult};
pub use control::job_health::{HealthState, JobHealth};
pub use control::lease_history::{TermStatus, terms};
#[doc(inline)]
pub use control::picomq::{compat, explain, hold, parked};
#[doc(inline)]
pub use guard::picomq::usage;
pub use guard::{OrphanOptions, StoreVerdict, verify_store};
pub use model::counted::Counted;
pub use model::entropy::nonce;
pub use model::error::RuntimeError;
pub use model::heartbeat::{ArchiveHealth, Heartbeat, Permissions, latest_leader};
pub use model::join_clauses;
pub use model::keyed_writes::RECENT_ENTRIES;
pub use model::not_exercised::{PREPARED_WRITES, shown_result};
pub use model::options::{Builtin, GcOptions, Quotas, Retries, RuntimeOptions};
pub use model::origin::Origin;
pub use model::outcome::RunOutcome;
pub use model::reclaimed::{Reclaimed, ReclaimedTotals, WithReclaimed};
pub use model::report::{Outcome, PassTotals};
pub use model::run_detail::{IdRange, RunDetail, is_run};
pub use model::run_limits::{RunLimitError, RunLimits};
pub use model::spec::JobSpec;
pub use model::status::{
    Backlog, EffectiveLimits, JobReport, JobState, LastTick, LeaseStatus, NamedLease, OrphanStatus,
    Role, RolledBack, Status, StopFile, UndeleteWindow, Wanted, WantedState,
};
pub use model::stop_progress::StopProgress;
pub use model::store_record::{KEY as STORE_KEY, confirmed_at, record_store, records_other_store};
pub use model::timetable::{Recurrence, cron_local_time, cron_zone, zone_rules};
pub use model::timetable::{check_cron, cron_warning, describe_cron, next_cron_runs};
pub use model::trigger::{Items, RunTrigger};
pub use model::wait::UNVERIFIED_ADDRESS;
pub use model::{activity, runs, status};
pub use node::observer::Observer;
pub use node::observer::{
    archive_health, are_parts_blocked, is_loaded, known_facts, own_heartbeat, own_store,
    refresh_facts,
};
pub use node::pass::PassReport;
#[cfg(feature = "bench")]
pub use node::runtime::bench;
pub use node::runtime::run_pass;
pub use node::runtime::{Parts, Runtime, RuntimeHandle};
pub use plan::{Candidate, Plan, PlanParts, PreflightError};
pub use source::Problem;
pub use tasks::picomq::orphans::describe::describe_uncatalogued;
pub use tasks::picomq::orphans::trash::OrphanDelays;
