//! An async client for the PicoMQ metadata log on SQLite, PostgreSQL, MariaDB and MySQL.
//!
//! The log is an ordered table of commands, plus a snapshot that replaces its oldest rows.
//! A [`Log`] runs two background tasks: the *tailer* applies rows in order and publishes
//! immutable [`View`]s, and the *proposer* batches all callers' commands into rows and
//! appends them, one transaction at a time. A [`Reader`] gives read-only access. The crate
//! is independent of leader election and of plugins.
//!
//! # Example
//!
//! ```no_run
//! # async fn example() -> Result<(), aedile_log::LogError> {
//! use std::sync::Arc;
//! use aedile_clock::SystemClock;
//! use aedile_log::{Log, LogOptions, MetaUrl};
//! use aedile_state::Command;
//!
//! let url: MetaUrl = "sqlite:meta.db".parse()?;
//! let log = Log::open(&url, LogOptions::default(), Arc::new(SystemClock)).await?;
//! let put = Command::PutKv { key: "greeting".into(), value: b"hello".to_vec() };
//! let answers = log.propose(vec![put]).await?;
//! println!("{answers:?} at index {}", log.view().index);
//! log.close().await;
//! # Ok(()) }
//! ```
//!
//! # Guarantees
//!
//! These hold while PicoMQ nodes write to the same log. The suites in `tests/integration/contract` test
//! them on SQLite, PostgreSQL and MariaDB.
//!
//! 1. **No gaps.** A row commits only directly after another row or the snapshot.
//! 2. **No appends at or below a snapshot.** The append's transaction checks this, even if
//!    a snapshot and a truncation commit concurrently.
//! 3. **An acknowledged command is in the log** or in a snapshot. After a lost reply, the
//!    same payload is resent, and its transaction commits only if its nonce is not already
//!    in the log.
//! 4. **No row is skipped.** An undecodable row or a rolled-back log stops the client, and
//!    [`LogHealth`] reports the index. Only a running node reloads a standalone log instead.
//! 5. **An idle client writes nothing.**
//! 6. **Divergence is detected.** Another node's snapshot of a recently applied index is
//!    compared byte for byte with the local state. A mismatch stops the client, across
//!    restarts, until an operator clears it.
//! 7. **A fenced command commits only while its term is current.** See [`Fence`].
//! 8. **Rows use the log's dialect**, which is detected. See [`DialectOptions`].
//! 9. **Busy writers do not starve a distant client.** Under contention, the database
//!    chooses the index.
//!
//! # Implementation
//!
//! `store` holds the SQL. The read path is `tailer`, `applier` and `selfcheck`. The write
//! path is `log`, `proposer` and `appender`. `pending` connects the two by matching applied
//! rows to the callers that wait for an [`Answer`]. `history` reads the run history, and
//! writes it from a task of its own.

mod activity;
mod appender;
mod applier;
pub mod bench;
mod convert;
mod error;
mod excerpt;
mod fence;
mod forecast;
mod health;
mod history;
mod journal;
mod log;
mod losses;
#[cfg(test)]
mod lossy_tests;
mod metrics;
mod options;
mod pending;
mod proposer;
mod reader;
mod records;
mod schema;
mod selfcheck;
mod sender;
mod snapshot_reads;
mod snapshots;
mod speculative;
mod store;
mod stored;
mod tailer;
mod task;
mod url;
mod verification;
mod view;

/// Runs a log client against a simulated database.
#[cfg(feature = "simulation")]
pub mod simulation {
    pub use crate::store::simulated::{
        Database, Failure, FollowUp, Reply, Statement, Term, open, open_with,
    };
}

pub use activity::{ActivityLink, activity_table};
pub use aedile_connect::{FormerFile, former_sqlite_file};
pub use convert::convert;
pub use error::{LogError, LogErrorKind};
pub use fence::Fence;
pub use health::{HealthRow, HealthRows, HealthTable, health_rows, health_table};
pub use history::index::{IndexState, index_history};
pub use history::query::{Condition, HistoryQuery, RowKind};
pub use history::read::RunHistory;
pub use history::writer::{delete_runs, record_runs};
pub use log::Log;
pub use losses::{
    Loss, LossTest, append_witness, for_term, is_void, mark_settled, pinned, reloads,
    survive_losses, unsettled_loss, until_void,
};
pub use options::{DialectOptions, LogOptions};
pub use reader::follow::following;
pub use reader::{Change, Reader, Trace, add_record, check_writable, clear_divergence};
pub use records::{
    DivergenceRecord, LeaseRecord, NODE_KEPT, NodeRecord, OF_LEASE, PICOMQ_LEASE, RUNS_KEPT,
    Records, RunRecord,
};
pub use schema::TableState;
pub use sender::write_obstacle;
pub use snapshots::{ArchiveRequest, SnapshotControl, SnapshotRole};
#[cfg(feature = "simulation")]
pub use store::simulated::route;
pub use stored::{
    OF_BACKUP, OF_REQUEST, Rows, StoredLog, drop_own_tables, is_routine, replace_log,
};
pub use url::{Backend, MetaUrl};
pub use verification::Verification;
pub use view::{Answer, LogHealth, View};
