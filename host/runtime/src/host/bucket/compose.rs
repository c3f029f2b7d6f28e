//! Implements `bucket.compose`.

use std::time::Duration;

use aedile_engine::wit::{CallError, ErrorKind};
use aedile_guard::Item;
use aedile_guard::backend::{Backend, Effect, Simulated, effect};
use aedile_storage::{FileError, FileKey};
use futures_util::future::try_join_all;

use super::{Bucket, LOOKUPS, Result, fail};

const COMMAND: &str = "ComposeFile";

impl<B: Backend> Bucket<B> {
    pub(crate) async fn compose(
        self,
        sources: Vec<String>,
        target: String,
        within: Duration,
    ) -> Result<u64> {
        let backend = &self.guards.backend;
        let target = self.key(&target)?;
        let deadline = backend.clock().boot() + within;
        let mut sized = Vec::with_capacity(sources.len());
        for chunk in sources.chunks(LOOKUPS) {
            let lookups: Vec<_> = chunk.iter().map(|source| self.with_size(source)).collect();
            sized.extend(try_join_all(lookups).await?);
        }
        let total = sized
            .iter()
            .map(|(_, size)| *size)
            .fold(0, u64::saturating_add);
        self.reserve("bucket.compose", &target, total).await?;
        if backend.is_dry_run() {
            self.simulate(sized, &target, total).await?;
            return Ok(total);
        }
        self.check_store(&target).await?;
        let effect = Effect::new(COMMAND, target.as_str());
        let _live = backend.begin(&self.plugin, effect)?;
        // Closing the gate, unlike cancelling the call, lets the store abort its upload.
        let in_time = || backend.clock().boot() < deadline;
        let gate = || if in_time() { backend.authority() } else { None };
        let composed = async {
            match backend.store().compose_file(&sized, &target, &gate).await {
                Err(FileError::NotSent) if !in_time() => fail(
                    ErrorKind::Timeout,
                    format!(
                        "`bucket.compose` cannot write {total} bytes within the job's wall limit"
                    ),
                ),
                other => Ok(other?),
            }
        };
        self.request(composed)
            .await
            .inspect_err(|_| self.record(COMMAND, Item::UNKNOWN))?;
        self.applied(COMMAND);
        Ok(total)
    }

    async fn with_size(&self, source: &str) -> Result<(FileKey, u64)> {
        let key = self.key(source)?;
        match self.size(&key).await? {
            Some(size) => Ok((key, size)),
            None => Err(FileError::NotFound(key.as_str().to_owned()).into()),
        }
    }

    async fn simulate(
        &self,
        sources: Vec<(FileKey, u64)>,
        target: &FileKey,
        total: u64,
    ) -> Result<()> {
        effect::check_capacity(usize::try_from(total).unwrap_or(usize::MAX))?;
        let mut contents = Vec::new();
        for (key, size) in sources {
            let missing = CallError::new(
                ErrorKind::NotFound,
                format!("`{}` has disappeared", key.as_str()),
            );
            contents.extend(self.read(key, 0, size as u32).await?.ok_or(missing)?);
        }
        self.write(COMMAND, target, Simulated::Written(contents.into()))
            .await
    }
}
