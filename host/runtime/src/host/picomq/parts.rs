//! Implements `storage.reclaim-parts`.

use std::sync::atomic::Ordering;

use aedile_engine::Reply;
use aedile_engine::wit::ReclaimedParts;
use aedile_guard::backend::Backend;

use crate::host::PluginHost;

impl<B: Backend> PluginHost<B> {
    pub(crate) async fn reclaim_leaked_parts(&self) -> Reply<ReclaimedParts> {
        let tasks = self.tasks.clone();
        let plugin = self.plugin.clone();
        let step =
            self.tracked_reply(async move { Ok(tasks.parts.step(&tasks.gc, &plugin).await?) });
        Ok(step.await?.map(|step| {
            self.advanced.fetch_or(step.more, Ordering::Relaxed);
            let (ids, deletions): (Vec<_>, Vec<_>) = step.deletions.into_iter().unzip();
            self.outcomes(&ids, deletions);
            ReclaimedParts {
                deleted: step.deleted,
                bytes: step.bytes,
                failed: step.failed,
                waiting: step.waiting,
                more: step.more,
                problem: step.problem,
            }
        }))
    }
}
