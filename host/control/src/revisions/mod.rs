//! The numbered revisions that hold each job's module and settings.
//!
//! Revisions are stored in the control range of the replicated key-value map, so
//! every node learns of a deploy by applying the log. The log has no compare-and-set, so
//! entries are never overwritten. Each change is one `PutKvIfAbsent` of the next revision,
//! and the loser of a race is given the winning revision. Revisions are the job's
//! history, and only a [`Prune`](crate::Prune) deletes them.
//!
//! # Keys below [`PREFIX`](crate::PREFIX)
//! - `<name>/rev/NNNNNNNNNN`: a [`Record`](crate::Record) as JSON, numbered consecutively from 1. It
//!   contains the complete settings after the change.
//! - `<name>/run/…`: a [`RunRequest`](crate::RunRequest), which is deleted once its [`RequestedRun`](crate::RequestedRun) has ended.
//!
//! Plugins cannot write these keys. An unreadable entry is reported and left unchanged, and
//! the previous revision keeps running.
//!
//! To make a change, read the settings with [`current`](crate::current), edit the [`Record`](crate::Record), and call
//! [`write()`](crate::write()).

pub(crate) mod approval;
pub mod archiving;
pub(crate) mod change;
pub mod cron_history;
pub mod decisions;
pub mod earlier;
pub(crate) mod group;
pub(crate) mod instance;
pub(crate) mod local;
pub mod probation;
pub(crate) mod prune;
pub mod read;
pub(crate) mod record;
pub(crate) mod repetition;
pub mod rollback;
pub mod settings;
pub mod stand_in;
pub(crate) mod standalone;
pub mod state_version;
pub(crate) mod stored;
#[cfg(test)]
mod tests;
pub mod unchanged;
pub mod unproven;
pub mod upgrade;
pub mod versions;
pub(crate) mod write;
