//! The `storage` interface. Each function requires its own grant.

use crate::bindings::generated::aedile::maintenance::storage::{
    DeleteOutcome, Host, Refusal, Stored, Sweep,
};
use crate::run::context::Context;
use crate::run::page::page_len;
use crate::text::{sanitize, sanitize_to};
use crate::wit::HostError;
use crate::wit::ReclaimedParts;

/// The size of a listing entry without its key, in bytes, rounded up.
const RECORD: usize = 64;

/// Storage requests charged for one batch of an orphan sweep.
const SWEEP_BATCH_COST: u64 = 16;

/// The text of an outcome that has one.
fn text(outcome: &mut DeleteOutcome) -> Option<&mut String> {
    match outcome {
        DeleteOutcome::Retry(text)
        | DeleteOutcome::Denied(text)
        | DeleteOutcome::Refused(
            Refusal::Conflict(text) | Refusal::Parked(text) | Refusal::StoreSuspect(text),
        ) => Some(text),
        DeleteOutcome::Deleted
        | DeleteOutcome::Absent
        | DeleteOutcome::Throttled
        | DeleteOutcome::Refused(Refusal::NotMarked | Refusal::KeepData) => None,
    }
}

impl Host for Context {
    async fn delete(
        &mut self,
        ids: Vec<u64>,
    ) -> wasmtime::Result<Result<Vec<DeleteOutcome>, HostError>> {
        if let Err(error) = self.check_list_len(ids.len()) {
            return Ok(Err(error));
        }
        self.count_storage(ids.len() as u64)?;
        let mut outcomes = self
            .call_host("storage.delete", |host| host.delete(ids))
            .await?;
        if let Ok(outcomes) = &mut outcomes {
            self.truncate_messages(outcomes.iter_mut().filter_map(text));
        }
        Ok(outcomes)
    }

    async fn list(
        &mut self,
        prefix: String,
        after: Option<String>,
        limit: u32,
    ) -> wasmtime::Result<Result<Vec<Stored>, HostError>> {
        self.count_storage(1)?;
        let limit = page_len(limit);
        let page = self
            .call_host("storage.list", |host| host.list(prefix, after, limit))
            .await?;
        match page {
            Ok(items) => Ok(Ok(self.page(
                items,
                limit,
                |stored| RECORD + stored.key.len(),
                |stored| format!("the key `{}`", sanitize_to(&stored.key, 128)),
            )?)),
            Err(error) => Ok(Err(error)),
        }
    }

    async fn head(&mut self, id: u64) -> wasmtime::Result<Result<Option<Stored>, HostError>> {
        self.count_storage(1)?;
        Ok(self.call_host("storage.head", |host| host.head(id)).await?)
    }

    async fn read(
        &mut self,
        id: u64,
        offset: u64,
        length: u32,
    ) -> wasmtime::Result<Result<Option<Vec<u8>>, HostError>> {
        let max = self.limits.host_call_bytes;
        if usize::try_from(length).map_or(true, |length| length > max) {
            // Do not clamp the length: a short read signals the end of the object.
            return Ok(Err(HostError::InvalidArgument(format!(
                "cannot read {length} bytes; at most {max} bytes are allowed in one call"
            ))));
        }
        self.count_storage(1)?;
        let mut answer = self
            .call_host("storage.read", |host| host.read(id, offset, length))
            .await?;
        if let Ok(Some(bytes)) = &mut answer {
            bytes.truncate(length as usize);
        }
        Ok(answer)
    }

    async fn find_orphans(&mut self) -> wasmtime::Result<Result<Sweep, HostError>> {
        self.count_storage(SWEEP_BATCH_COST)?;
        let mut sweep = self
            .call_host("storage.find-orphans", |host| host.find_orphans())
            .await?;
        if let Ok(sweep) = &mut sweep {
            self.truncate_messages(sweep.held.iter_mut());
        }
        Ok(sweep)
    }

    async fn reclaim_parts(&mut self) -> super::reply::Returned<ReclaimedParts> {
        self.count_storage(1)?;
        let mut reply = self
            .request("storage.reclaim-parts", |host| host.reclaim_parts())
            .await?;
        if let Ok(parts) = &mut reply {
            parts.problem = parts.problem.as_deref().map(sanitize);
            self.count_storage(parts.deleted.saturating_add(parts.failed))?;
        }
        Ok(reply)
    }

    async fn delete_orphan(
        &mut self,
        ids: Vec<u64>,
    ) -> wasmtime::Result<Result<Vec<DeleteOutcome>, HostError>> {
        if let Err(error) = self.check_list_len(ids.len()) {
            return Ok(Err(error));
        }
        self.count_storage(ids.len() as u64)?;
        let mut outcomes = self
            .call_host("storage.delete-orphan", |host| host.delete_orphan(ids))
            .await?;
        if let Ok(outcomes) = &mut outcomes {
            self.truncate_messages(outcomes.iter_mut().filter_map(text));
        }
        Ok(outcomes)
    }
}
