//! The `uploads` interface. Each function requires its own grant.

use super::reply::Returned;
use crate::bindings::generated::aedile::maintenance::uploads::{Host, Upload, UploadPage};
use crate::run::context::Context;
use crate::wit::Answer;

impl Host for Context {
    async fn scan(&mut self, cursor: Option<String>, limit: u32) -> Returned<UploadPage> {
        self.count_storage(1)?;
        let limit = self.scan_len(limit);
        self.request("uploads.scan", |host| host.scan_uploads(cursor, limit))
            .await
    }

    async fn abort(&mut self, items: Vec<Upload>) -> Returned<Vec<Answer>> {
        self.request_each("uploads.abort", items.len(), Self::count_storage, |host| {
            host.abort_uploads(items)
        })
        .await
    }
}
