//! Dry runs: compute what a pass would do, without writing anything.

pub(crate) mod preflight;
pub(crate) mod run;

pub use aedile_control::model::not_exercised::{DataSource, NotExercised};
pub use aedile_control::model::plan::{
    Plan, PlanTotals, PlannedClean, PlannedCommand, PlannedDelete, PlannedExpiry, PlannedOrphan,
    PlannedOrphans, PlannedTicks,
};
pub use aedile_control::model::report::LeftObject;
pub use aedile_control::model::tick_report::TickReport;
pub use preflight::{
    Candidate, Preflight, PreflightCause, PreflightError, PreflightParts, preflight_with,
};
pub use run::{PlanParts, PlannedPass, plan_pass};
