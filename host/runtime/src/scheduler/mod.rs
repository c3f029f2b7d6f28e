//! Runs plugin ticks: on their schedules during a term, or until idle in a single pass.
//!
//! `policy` decides when a plugin ticks on a node, and `job_task` carries that out. `pass` has
//! its own order. Both tick through `runner`, which records each run and settles its requests.

mod activity;
pub(crate) mod audit;
mod backoff;
pub(crate) mod backups;
mod canary;
mod catch_up;
mod cron;
mod custom_metrics;
mod drain;
mod give_up;
mod health_report;
mod housekeeping;
mod job_stats;
#[cfg(test)]
mod job_stats_tests;
mod job_task;
mod last_run;
mod metrics;
mod open_run;
mod ownership;
mod pass;
mod pass_schedule;
pub(crate) mod policy;
mod probation;
mod recorded_schedule;
mod request_sweep;
mod requests;
mod rerun;
mod revisions;
mod rollout;
mod runner;
mod runs;
pub mod status;
mod step_down;
mod tally;
mod term;
mod tick;
mod unsaved;
mod waiting;
mod wakeups;

pub use backups::BACKUP_GRANT;
pub use drain::left_over;
pub(crate) use drain::{JobPass, Ticker, drain};
pub(crate) use job_stats::JobStats;
pub(crate) use pass::Pass;
pub use policy::{
    CanaryStatus, Due, Inputs, LoadedVersions, Next, Policy, Queue, ScheduleChange, Ticked, Trigger,
};
pub(crate) use runner::Leader;
pub use status::{Settlement, TickStatus, Work};
pub(crate) use term::{TermContext, run_term};
pub(crate) use tick::tick;
pub use tick::{LeaderIdentity, TickResult, tick_on};
