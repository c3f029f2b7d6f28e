//! Dry runs: compute what a pass would do, without writing anything.

pub(crate) mod preflight;
pub(crate) mod run;

pub use preflight::{Candidate, PreflightError, preflight};
pub use run::{PlanParts, plan, plan_from, plan_with};

// Released names.
#[doc(no_inline)]
pub use self::{PreflightError as TrialError, preflight::preflight as try_out};

pub use crate::model::plan::{
    Plan, PlanTotals, PlannedClean, PlannedCommand, PlannedDelete, PlannedExpiry, PlannedOrphan,
    PlannedOrphans, PlannedTicks,
};
pub use crate::model::report::LeftObject;
pub use crate::model::tick_report::TickReport;

pub use crate::model::not_exercised::{DataSource, NotExercised};
