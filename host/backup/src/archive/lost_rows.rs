//! A database's note that the archive has had rows that it lacks. The note keeps the database refused
//! if those files vanish, or if its own log outgrows them.
//!
//! It is kept in the run history, because a row in the log would turn an outdated database into a fork.

use aedile_control::confirmed_at;
use aedile_control::model::lineage::{Lineage, Position};
use aedile_log::{Log, LogError, OF_BACKUP, Reader, RunRecord, View};
use aedile_state::State;
use serde::{Deserialize, Serialize};

use super::chain::Chain;
use super::continuity::{History, Relation};
use super::file::generation;
use super::fork_record::ArchiveId;
use crate::catalog::Catalog;

/// Everything that `restore` and `store confirm` can change about a database's history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Decisions {
    generation: u64,
    confirmed_at: Option<i64>,
    supersedes: Option<Position>,
}

impl Decisions {
    fn of(state: &State) -> Self {
        Self {
            generation: generation(state),
            confirmed_at: confirmed_at(state),
            supersedes: Lineage::of(state).supersedes,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Status {
    Lost,
    Recovered,
}

/// The newest note about an archive replaces the earlier ones.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error(
    "it ended at row {database_row} when the chain {} reached row {}",
    archive.end.chain.escape_debug(),
    archive.end.row
)]
pub struct LostRows {
    status: Status,
    archive: ArchiveId,
    database_row: u64,
    decisions: Decisions,
}

impl LostRows {
    /// A note that `view` ends before the last of `chains`.
    pub(super) fn new(view: &View, location: &str, chains: &[Chain]) -> Option<Self> {
        Some(Self {
            status: Status::Lost,
            archive: ArchiveId::of(location, chains)?,
            database_row: view.index,
            decisions: Decisions::of(&view.state),
        })
    }

    /// Where the archive ended then.
    pub fn archive_end(&self) -> Position {
        self.archive.end.clone()
    }

    /// The note that withdraws this one.
    pub(super) fn recovered(self) -> Self {
        let status = Status::Recovered;
        Self { status, ..self }
    }

    /// Whether the rows are lost, and no operator has decided what to do about it.
    pub(super) fn applies_to(&self, state: &State) -> bool {
        self.status == Status::Lost && self.decisions == Decisions::of(state)
    }

    /// Whether a replay of the archive reaches the lost rows.
    pub fn are_in(&self, archived: &History) -> bool {
        archived.index >= self.archive.end.row
    }

    /// How a database that has this note relates to the archive. Only the rows themselves show that
    /// they have been recovered.
    pub fn relation(&self, database: &History, archived: &History) -> Relation {
        let mut later_rows = database.rows.range(self.archive.end.row..);
        let are_compared = later_rows.any(|(row, _)| archived.rows.contains_key(row));
        match database.relation_to(archived) {
            Relation::Continues if self.are_in(archived) && !are_compared => {
                Relation::Forks(self.to_string())
            }
            relation => relation,
        }
    }

    /// The note that applies to `state`, given all chains of the store at `location`.
    ///
    /// # Errors
    /// The database is unavailable.
    pub async fn of_reader(
        reader: &Reader,
        state: &State,
        location: &str,
        chains: &[Chain],
    ) -> Result<Option<Self>, LogError> {
        let note = Self::read(reader, location, chains).await?;
        Ok(note.filter(|note| note.applies_to(state)))
    }

    /// The newest note about the archive that has these chains.
    pub(super) async fn read(
        catalog: &dyn Catalog,
        location: &str,
        chains: &[Chain],
    ) -> Result<Option<Self>, LogError> {
        let records = match catalog.backup_notes().await {
            Ok(records) => records,
            Err(
                error @ (LogError::Unreachable { .. }
                | LogError::Timeout { .. }
                | LogError::Locked { .. }),
            ) => {
                return Err(error);
            }
            // A role needs no access to the run history.
            Err(error) => {
                tracing::debug!(%error, "cannot read the notes about the archive");
                return Ok(None);
            }
        };
        let mut notes =
            (records.iter()).filter_map(|record| Self::deserialize(&record.detail).ok());
        Ok(notes.find(|note| note.archive.matches(location, chains)))
    }

    pub(super) async fn write(&self, log: &Log) -> Result<(), LogError> {
        let now = log.database_now().await?;
        let record = RunRecord {
            id: 0,
            plugin: format!("{OF_BACKUP}lost-rows"),
            version: String::new(),
            digest: String::new(),
            node: String::new(),
            epoch: 0,
            started: now,
            ended: now,
            outcome: "noted".to_owned(),
            summary: self.to_string(),
            detail: serde_json::json!(self),
        };
        log.records().run(&record).await
    }
}
