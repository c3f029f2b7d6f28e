//! The history of a simulated database. It prunes no row, for the simulation's checks.

use async_trait::async_trait;

use super::Simulated;
use crate::history::HistoryStore;
use crate::history::index::IndexState;
use crate::history::query::{Condition, HistoryQuery, RowKind};
use crate::{LogError, OF_BACKUP, OF_LEASE, OF_REQUEST, RunRecord};

#[async_trait]
impl HistoryStore for Simulated {
    async fn insert(&self, records: &[&RunRecord]) -> Result<(), LogError> {
        let records = records.iter().copied().cloned().collect();
        self.bounded(self.timeouts.small, self.database.add_runs(records))
            .await
    }

    async fn select(
        &self,
        query: HistoryQuery<'_>,
        limit: usize,
    ) -> Result<Vec<RunRecord>, LogError> {
        let history = self.bounded(self.timeouts.small, self.database.history());
        let matches = history.await?.into_iter().rev().filter(|row| {
            is_of_kind(&row.plugin, query.kind)
                && query.before.is_none_or(|before| row.id < before)
                && query
                    .conditions
                    .iter()
                    .all(|condition| meets(row, *condition))
        });
        Ok(matches.take(limit).collect())
    }

    async fn surplus(&self, _: &str) -> Result<Vec<i64>, LogError> {
        Ok(Vec::new())
    }

    async fn delete(&self, ids: &[i64]) -> Result<u64, LogError> {
        self.bounded(self.timeouts.small, self.database.delete_runs(ids.to_vec()))
            .await
    }

    async fn index_state(&self) -> Result<IndexState, LogError> {
        Ok(IndexState::Usable)
    }

    async fn build_index(&self) -> Result<(), LogError> {
        Ok(())
    }
}

fn is_of_kind(name: &str, kind: RowKind<'_>) -> bool {
    match kind {
        RowKind::Runs(plugin) => !name.contains(':') && plugin.is_none_or(|plugin| plugin == name),
        RowKind::Requests(None) => name.starts_with(OF_REQUEST),
        RowKind::Requests(plugin) => name.strip_prefix(OF_REQUEST) == plugin,
        RowKind::Terms => name.starts_with(OF_LEASE),
        RowKind::BackupNotes => name.starts_with(OF_BACKUP),
    }
}

fn meets(row: &RunRecord, condition: Condition<'_>) -> bool {
    match condition {
        Condition::Id(id) => row.id == id,
        Condition::After(id) => row.id > id,
        Condition::StartedAt(time) => row.started == time,
        Condition::EndedSince(time) => row.ended >= time,
        Condition::DigestIn(digests) => digests.contains(&row.digest.as_str()),
        Condition::SummaryEndsWith(text) => row.summary.ends_with(text),
        Condition::DetailContains(text) => row.detail.to_string().contains(text),
        Condition::MayHaveFailed(normal) => {
            !normal.contains(&row.outcome.as_str()) || row.detail["failed"].as_u64() > Some(0)
        }
    }
}
