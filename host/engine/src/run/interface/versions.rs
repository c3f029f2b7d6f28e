//! The `versions` interface. Each function requires its own grant.

use super::reply::Returned;
use crate::bindings::generated::aedile::maintenance::versions::{Host, Version, VersionPage};
use crate::run::context::Context;
use crate::wit::Answer;

impl Host for Context {
    async fn scan(&mut self, cursor: Option<String>, limit: u32) -> Returned<VersionPage> {
        self.count_storage(1)?;
        let limit = self.scan_len(limit);
        self.request("versions.scan", |host| host.scan_versions(cursor, limit))
            .await
    }

    async fn purge(&mut self, items: Vec<Version>) -> Returned<Vec<Answer>> {
        self.request_each("versions.purge", items.len(), Self::count_storage, |host| {
            host.purge_versions(items)
        })
        .await
    }
}
