//! The `health` interface.

use super::reply::{RECORD, Returned};
use crate::bindings::generated::aedile::maintenance::health::{Host, JobHealth};
use crate::run::context::Context;
use crate::run::page::page_len;

impl Host for Context {
    async fn jobs(&mut self, after: Option<String>, limit: u32) -> Returned<Vec<JobHealth>> {
        let limit = page_len(limit);
        let page = self
            .request("health.jobs", |host| host.health_jobs(after, limit))
            .await?;
        self.fit(page, limit, nested_bytes)
    }
}

/// The size of a job's strings, and of the two records within it.
fn nested_bytes(job: &JobHealth) -> usize {
    let resolved = job
        .resolved
        .as_ref()
        .map_or(0, |incident| incident.reason.len());
    let rollback = job
        .rollback
        .as_ref()
        .map_or(0, |rollback| rollback.reason.len());
    2 * RECORD + job.name.len() + job.reason.len() + resolved + rollback
}
