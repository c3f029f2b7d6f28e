//! Implements the `storage` interface.

use std::sync::atomic::Ordering;

use aedile_engine::Call;
use aedile_engine::wit::{DeleteOutcome, HostError, Refusal, Stored};
use aedile_guard::backend::{Backend, metrics};
use aedile_state::ObjectId;
use aedile_storage::StorageError;

use crate::host::PluginHost;

impl<B: Backend> PluginHost<B> {
    pub(crate) async fn delete_bytes(&self, ids: Vec<u64>) -> Call<Vec<DeleteOutcome>> {
        let asked: Vec<ObjectId> = ids.iter().copied().map(ObjectId).collect();
        let gc = self.tasks.gc.clone();
        let plugin = self.plugin.clone();
        let limit = aedile_picomq::CallLimit::new(ids.len(), &self.stop);
        // The task outlives an interrupted tick, but only to join its requests.
        let _interrupted = limit.end_on_drop();
        let deletions = self
            .tracked(async move { gc.delete(&plugin, &asked, &limit).await })
            .await?;
        Ok(deletions.map(|deletions| self.outcomes(&ids, deletions)))
    }

    /// Records delete results and converts them for the plugin, preserving order.
    pub(crate) fn outcomes(
        &self,
        ids: &[u64],
        deletions: Vec<aedile_picomq::Deletion>,
    ) -> Vec<DeleteOutcome> {
        let labels: Vec<_> = ids
            .iter()
            .zip(&deletions)
            .filter_map(|(&id, deletion)| Some((id, label(deletion)?)))
            .collect();
        self.notes.deletions(&labels);
        let gone = deletions
            .iter()
            .filter(|deletion| deletion.is_gone())
            .count();
        self.effects.fetch_add(gone as u64, Ordering::Relaxed);
        deletions.into_iter().map(to_outcome).collect()
    }

    pub(crate) async fn list_keys(
        &self,
        prefix: String,
        after: Option<String>,
        limit: usize,
    ) -> Call<Vec<Stored>> {
        let guards = self.guards.clone();
        let page = self
            .tracked(async move {
                guards.authority()?;
                let read = listed(&guards.backend, &prefix, after, limit);
                guards.until_term_ends(read).await
            })
            .await?;
        Ok(page.and_then(|page| {
            let page = self.record_read("list", page.map(Some))?;
            Ok(page.into_iter().flatten().map(stored).collect())
        }))
    }

    pub(crate) async fn head_object(&self, id: u64) -> Call<Option<Stored>> {
        let guards = self.guards.clone();
        let found = self
            .tracked(async move {
                guards.authority()?;
                if guards.backend.gone(ObjectId(id)) {
                    return Ok(Ok(None));
                }
                let read = guards.backend.store().head(id);
                let found = guards.until_term_ends(read).await?;
                let earlier = || guards.backend.destroyed_since(ObjectId(id));
                Ok(found.map(|found| found.or_else(earlier)))
            })
            .await?;
        Ok(found.and_then(|found| Ok(self.record_read("head", found)?.map(stored))))
    }

    pub(crate) async fn read_object(
        &self,
        id: u64,
        offset: u64,
        length: u32,
    ) -> Call<Option<Vec<u8>>> {
        let guards = self.guards.clone();
        let bytes = self
            .tracked(async move {
                guards.authority()?;
                if guards.backend.gone(ObjectId(id)) {
                    return Ok(Ok(None));
                }
                let read = guards.backend.store().read(id, offset, length);
                guards.until_term_ends(read).await
            })
            .await?;
        Ok(
            bytes
                .and_then(|bytes| Ok(self.record_read("read", bytes)?.map(|bytes| bytes.to_vec()))),
        )
    }

    /// Counts a store read by outcome and converts its error.
    fn record_read<T>(
        &self,
        call: &'static str,
        answer: Result<Option<T>, StorageError>,
    ) -> Result<Option<T>, HostError> {
        let outcome = match &answer {
            Ok(Some(_)) => "found",
            Ok(None) => "absent",
            Err(_) => "failed",
        };
        self.notes.read(call, outcome);
        answer.map_err(|error| HostError::Unavailable(error.to_string()))
    }
}

/// The result's name in the run history, which omits postponed objects.
fn label(deletion: &aedile_picomq::Deletion) -> Option<&'static str> {
    match deletion {
        aedile_picomq::Deletion::Outcome(outcome) => Some(metrics::word(outcome)),
        aedile_picomq::Deletion::Refused(aedile_picomq::Refusal::Retained(_)) => Some("held"),
        aedile_picomq::Deletion::Refused(_) => Some("refused"),
        aedile_picomq::Deletion::Postponed => None,
    }
}

fn to_outcome(deletion: aedile_picomq::Deletion) -> DeleteOutcome {
    use aedile_storage::DeleteOutcome as Outcome;
    match deletion {
        aedile_picomq::Deletion::Outcome(outcome) => match outcome {
            Outcome::Deleted => DeleteOutcome::Deleted,
            Outcome::Absent => DeleteOutcome::Absent,
            Outcome::Throttled => DeleteOutcome::Throttled,
            Outcome::Retry(text) => DeleteOutcome::Retry(text),
            Outcome::Denied(text) => DeleteOutcome::Denied(text),
            Outcome::NotSent => DeleteOutcome::Retry(aedile_picomq::NOT_SENT.to_owned()),
        },
        aedile_picomq::Deletion::Refused(refusal) => DeleteOutcome::Refused(match refusal {
            aedile_picomq::Refusal::NotMarked => Refusal::NotMarked,
            aedile_picomq::Refusal::KeepData => Refusal::KeepData,
            aedile_picomq::Refusal::Conflict(text) => Refusal::Conflict(text),
            aedile_picomq::Refusal::Parked(text) | aedile_picomq::Refusal::Retained(text) => {
                Refusal::Parked(text)
            }
            aedile_picomq::Refusal::StoreSuspect(text) => Refusal::StoreSuspect(text),
        }),
        // Plugins match this text, because the released variant cannot gain a case.
        aedile_picomq::Deletion::Postponed => DeleteOutcome::Retry("postponed".to_owned()),
    }
}

/// Lists a page, omitting objects that a dry run has deleted. Empty only at the end.
async fn listed<B: Backend>(
    backend: &B,
    prefix: &str,
    mut after: Option<String>,
    limit: usize,
) -> Result<Vec<aedile_storage::Stored>, StorageError> {
    loop {
        let store = backend.store();
        let mut page = store.list(prefix, after.as_deref(), limit).await?;
        let Some(last) = page.last().map(|stored| stored.key.clone()) else {
            return Ok(page);
        };
        page.retain(|stored| !stored.id.is_some_and(|id| backend.gone(ObjectId(id))));
        if !page.is_empty() {
            return Ok(page);
        }
        after = Some(last);
    }
}

fn stored(stored: aedile_storage::Stored) -> Stored {
    Stored {
        key: stored.key,
        id: stored.id,
        size: stored.size,
        modified: stored.modified.0,
    }
}
