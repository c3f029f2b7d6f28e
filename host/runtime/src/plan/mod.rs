//! Dry runs: compute what a pass would do, without writing anything.

pub(crate) mod preflight;
pub(crate) mod run;

pub use preflight::{
    Candidate, Preflight, PreflightCause, PreflightError, PreflightParts, preflight_with,
};
pub use run::{PlanParts, PlannedPass, plan_pass};

pub use crate::model::plan::{
    Plan, PlanTotals, PlannedClean, PlannedCommand, PlannedDelete, PlannedExpiry, PlannedOrphan,
    PlannedOrphans, PlannedTicks,
};
pub use crate::model::report::LeftObject;
pub use crate::model::tick_report::TickReport;

pub use crate::model::not_exercised::{DataSource, NotExercised};
