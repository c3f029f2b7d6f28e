//! What the log knows about runs: requests, approvals, marks and unfinished work.

pub(crate) mod held;
pub(crate) mod new_runs;
pub mod pass_run;
pub mod requested;
pub mod resumable;
pub mod run_mark;
pub(crate) mod run_now;
pub mod unsettled;
