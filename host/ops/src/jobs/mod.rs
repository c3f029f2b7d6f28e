//! A file of jobs: `aedile apply` and `aedile export`.
//!
//! [`JobsPlan::new`] drafts and checks an ordinary change for each job, and writes nothing.
//! [`JobsPlan::apply`] then writes the drafts one by one, the removals first. Each follows the revision that
//! it was drafted on, so a change that comes in between wins. Nothing records the file itself: a repeat
//! finds the written jobs unchanged, and so completes an interrupted one.

mod check;
mod deployed;
mod draft;
mod export;
mod file;
mod grants;
mod groups;
mod handover;
mod lines;
mod modules;
mod plan;
mod renames;
mod report;
mod timetable;
mod write;

pub use self::check::CheckedFile;
pub(crate) use self::export::select;
pub use self::export::{Export, Selection};
pub use self::file::{JobEntry, JobsFile};
pub use self::modules::Modules;
pub use self::plan::{ApplyOptions, JobsPlan};
pub use self::report::{Job, JobOutcome, Kept, Mistake, Removal};
pub use self::write::{Ending, Progress, WaitFor};
