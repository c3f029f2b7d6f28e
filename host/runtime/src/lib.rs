//! Runs jobs, standalone or beside PicoMQ, while this node holds the lease.
//!
//! To embed Aedile, start with `aedile-ops`, whose `Node` opens and checks these parts.
//!
//! The caller supplies the log, lease keeper, object store and Wasm engine as [`Parts`].
//! The runtime loads plugins from the binary, the log and a directory, schedules their
//! ticks, and checks every call that they make. [`Runtime::start`] runs a node,
//! [`Runtime::run_until_idle`] a single pass, and [`plan()`] a dry run.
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
//! | `model` | Options, schedules, errors, status and report types |
//! | [`control`] | Revisions, holds, parked objects and lease requests |
//! | `backend` | Live and dry-run execution, and the clients of other services |
//! | `archive` | The backups' format, their replay and their comparison with a database |
//! | `admission` | Whether a standalone database and a store are the cluster |
//! | [`guard`] | Safety checks that no plugin can bypass |
//! | `tasks` | Work that spans several calls, such as sweeps and backups, and its state |
//! | [`source`], `host` | Loading plugins, and serving their calls |
//! | `scheduler` | When plugins tick, their requests, canaries and automatic rollback |
//! | `node`, [`mod@plan`], [`trial`] | A running node, dry runs and plugin tests |
//!
//! # Example
//!
//! ```no_run
//! # async fn example(parts: aedile_runtime::Parts) -> Result<(), aedile_runtime::RuntimeError> {
//! use aedile_runtime::{Runtime, RuntimeOptions};
//!
//! let options = RuntimeOptions {
//!     node: "rack-4".to_owned(),
//!     plugin_dir: Some("/etc/aedile/plugins".into()),
//!     ..RuntimeOptions::default()
//! };
//! let running = Runtime::start(options, parts).await?;
//! println!("{:?}", running.status().role);
//! running.stop().await;
//! # Ok(())
//! # }
//! ```

mod admission;
mod archive;
mod backend;
pub mod control;
pub mod guard;
mod host;
mod model;
mod node;
pub mod plan;
mod scheduler;
pub mod source;
mod tasks;
#[cfg(test)]
mod tests;
pub mod trial;

pub use backend::databases::{DatabaseAccess, DatabaseEntry};
pub use backend::http::HttpAccess;
pub use backend::named_secrets::{SecretAccess, SecretEntry};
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
pub use model::error::RuntimeError;
pub use model::options::{Builtin, Retries, RuntimeOptions};
pub use model::reclaimed::{Reclaimed, ReclaimedTotals, WithReclaimed};
pub use model::report::{Outcome, PassTotals};
pub use model::run_limits::{RunLimitError, RunLimits};
pub use model::status::{
    Backlog, EffectiveLimits, LastTick, LeaseStatus, NamedLease, OrphanStatus, PluginState,
    PluginStatus, Role, RolledBack, Status, StopFile, UndeleteWindow, Wanted, WantedState,
};
pub use model::timetable::{check_cron, cron_warning, describe_cron, next_cron_runs};
pub use model::{activity, runs, status};
pub use node::observer::Observer;
#[cfg(feature = "bench")]
pub use node::runtime::bench;
pub use node::runtime::{Parts, Runtime, RuntimeHandle};
pub use plan::{Candidate, Plan, PlanParts, PreflightError, plan, plan_with, preflight};
pub use source::{PluginSettings, Problem, ScheduleSettings};

/// Shared between Aedile's crates. Not a stable interface.
#[doc(hidden)]
pub mod internal {
    // Revisions, and their settings and grants.
    pub use crate::control::approval::requested_grants;
    pub use crate::control::archiving::{ProposedConfigs, deployment_ranks};
    pub use crate::control::confirm::write_keys;
    pub use crate::control::group::{Membership, is_pruning};
    pub use crate::control::instance::{instance_name, instance_of, is_plugin_name, module_of};
    pub use crate::control::node_config::configured_run_limits;
    pub use crate::control::probation::knows_state;
    pub use crate::control::prune::delete_keys;
    pub use crate::control::read::latest_number;
    pub use crate::control::read::not_exercised_by_canary;
    pub use crate::control::repetition::Repetition;
    pub use crate::control::rollback::{may_roll_back, withheld_rollback};
    pub use crate::control::settings::{check_declared_lease, check_scope};
    pub use crate::control::stand_in::{NO_STAND_IN, has_effects, reconfigures_effects};
    pub use crate::control::state_version::{
        key as state_version_key, read as state_version, write as put_state_version,
    };
    pub use crate::control::unproven::{awaited_promotion, why_unproven};
    pub use crate::control::versions::Versions;
    pub use crate::control::write::{WriteOptions, check_storable, write_revision};
    pub use crate::guard::keys::{MAX_KEY_BYTES, PLUGINS as PLUGIN_KEYS};
    pub use crate::model::release::predates;
    pub use crate::model::run_limits::applicable_run_limits;
    pub use crate::source::failure::{LoadFault, Persistence};
    pub use crate::source::settings::{SETTINGS_KEYS, check_keys, settings_of, warnings_of};
    pub use crate::source::settings_file::read_with_defaults;

    // Schedules and ticks.
    pub use crate::model::timetable::{Recurrence, cron_local_time, cron_zone, zone_rules};
    pub use crate::model::wait::UNVERIFIED_ADDRESS;
    pub use crate::node::pass::PassReport;
    pub use crate::node::runtime::run_pass;
    pub use crate::scheduler::policy::{
        CanaryStatus, Due, Inputs, LoadedVersions, Next, Policy, Queue, ScheduleChange, Ticked,
        Trigger,
    };
    pub use crate::scheduler::status::{Settlement, TickStatus, Work};

    // Requested runs and the history.
    pub use crate::control::cron_history::{inherit_cron_times, last_in_force};
    pub use crate::control::held::{approved_key, awaits_approval, held_key, put_approval};
    pub use crate::control::lease_history::last_pass_warnings;
    pub use crate::control::new_runs::{force_new_run, run_in_doubt};
    pub use crate::control::requested::finish::{cancel_run, record_cancellations};
    pub use crate::control::requested::lookup::{RequestFilter, Tables};
    pub use crate::control::requested::plugin_of;
    pub use crate::control::requested::queue::{Declared, RetriedRun, waiting_runs};
    pub use crate::control::requested::suspension::{resume_run, suspend_runs};
    pub use crate::control::resumable::{RunOrigin, RunStage, UnfinishedRun, continuation};
    pub use crate::control::run_now::submit_run;
    pub use crate::control::unsettled::{Doubt, UnsettledRun, retry_advice};
    pub use crate::model::join_clauses;
    pub use crate::model::keyed_writes::RECENT_ENTRIES;
    pub use crate::model::outcome::RunOutcome;
    pub use crate::model::run_detail::{IdRange, RunDetail, is_run};
    pub use crate::model::trigger::{Items, RunTrigger};

    // Health and the status of nodes.
    pub use crate::control::cluster_plugins::{ClusterPlugin, RunningSettings, cluster_plugins};
    pub use crate::control::job_health::due::{
        inherit_last_run, last_begun_time, last_run_time, unrecorded_run_time,
    };
    pub use crate::control::job_health::facts::{Attempt, RunResult};
    pub use crate::control::job_health::roster::KnownFacts;
    pub use crate::control::job_health::{HealthState, JobHealth};
    pub use crate::control::open_terms::{OpenTerm, TermWatch};
    pub use crate::model::heartbeat::{ArchiveHealth, Heartbeat, Permissions, latest_leader};
    pub use crate::model::stop_progress::StopProgress;
    pub use crate::node::observer::{
        archive_health, are_parts_blocked, is_loaded, known_facts, own_heartbeat, own_run_limits,
        own_store, refresh_facts,
    };

    // Databases, HTTP and secrets.
    pub use crate::backend::databases::{
        check_databases, database_urls, listed_name, mysql_schema,
    };
    #[cfg(feature = "simulation")]
    pub use crate::backend::http::simulation::{Receiver, route as route_http};
    pub use crate::backend::http::{HttpProxy, set_http_proxy};
    pub use crate::backend::named_secrets::{TestSecrets, check_secret_name, check_secrets};
    pub use crate::control::listings::ListedService;
    pub use aedile_database::{ErrorKind as DatabaseErrorKind, has_quotation, without_quotations};

    // Dry runs and plugin tests.
    pub use crate::model::not_exercised::{PREPARED_WRITES, shown_result};
    pub use crate::plan::preflight::{Preflight, PreflightCause, PreflightParts, preflight_with};
    pub use crate::plan::run::{PlannedPass, plan_pass};
    pub use crate::trial::measure::measure_scenario;
    pub use crate::trial::records::TestRecords;
    pub use crate::trial::responses::TestResponses;
    pub use crate::trial::runner::test_scenario;
    pub use crate::trial::scenario::{PrintedLine, Repeat, Scenario, SqlReport, TestReport};
    pub use crate::trial::scratch::ScratchDatabases;

    // Backups and restores.
    pub use crate::archive::ArchiveError;
    pub use crate::archive::chain::{Chain, File, group_below, list};
    pub use crate::archive::continuity::{Fork, History, Relation, find_fork, supersedes};
    pub use crate::archive::coverage::Coverage;
    pub use crate::archive::file::{
        GENERATION_KEY, Header, decode, encode, encode_snapshot, generation,
    };
    pub use crate::archive::fork_record::{recorded_fork, recorded_fork_from_store};
    pub use crate::archive::head::{Addition, Head};
    pub use crate::archive::lost_rows::LostRows;
    pub use crate::archive::modules::{archived_modules, named_modules};
    pub use crate::archive::replay::{Replay, ReplayStep, Unusable, replay};
    pub use crate::archive::serial::{note_failure, raise_serial};
    pub use crate::control::decisions::carried_decisions;
    pub use crate::model::lineage::{
        Abandoned, Excluded, Lineage, Position, REHEARSAL, RecordPosition, RestoreRecord,
        STALE_RESTORE, is_pending, node_epochs, why_pending,
    };
    pub use crate::scheduler::backups::BACKUP_GRANT;

    // Whether a database and a store belong together.
    pub use crate::admission::address::forget_addresses;
    pub use crate::admission::id::{assign_new_id, claim_store};
    pub use crate::admission::{
        Admission, CheckDepth, admission_with_head, check_admission, is_store_in_use,
        noted_refusal, running_rival,
    };
    pub use crate::control::lost_commits::{LossRecord, mark_edit};
    pub use crate::control::standalone::{STANDALONE_REASON, is_standalone_default};
    pub use crate::guard::store::{verify_history, verify_objects, verify_objects_with_reader};
    pub use crate::model::entropy::nonce;
    pub use crate::model::refusal::{Refusal, RefusalKind};
    pub use crate::model::store_record::{
        KEY as STORE_KEY, confirmed_at, record_store, records_other_store,
    };

    // PicoMQ's data objects.
    pub use crate::control::picomq::hold::lost::UNDELETE_HOLDER;
    pub use crate::guard::picomq::composites::{RecordedParts, recorded_parts};
    pub use crate::guard::picomq::window::undelete_time_left;
    pub use crate::tasks::picomq::orphans::describe::describe_uncatalogued;
    pub use crate::tasks::picomq::orphans::trash::OrphanDelays;
}

// Released names.
#[doc(no_inline)]
pub use plan::{TrialError, try_out};
