//! What a pass would do now, computed without writing anything.

mod run;
mod trial;

pub use run::{PlanParts, plan, plan_from, plan_with};
pub use trial::{Candidate, TrialError, try_out};

pub use crate::model::plan::{
    Plan, PlanTotals, PlannedClean, PlannedCommand, PlannedDelete, PlannedExpiry, PlannedOrphan,
    PlannedOrphans, PlannedTicks,
};
pub use crate::model::report::LeftObject;
