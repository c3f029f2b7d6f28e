//! The `bucket` interface. Each function requires its own grant.

use super::reply::Returned;
use crate::bindings::generated::aedile::maintenance::bucket::{BucketEntry, Copied, Host};
use crate::run::context::Context;
use crate::run::page::page_len;
use crate::wit::{CallError, ErrorKind};

impl Host for Context {
    async fn put(&mut self, key: String, contents: Vec<u8>) -> Returned<()> {
        self.count_storage(1)?;
        self.request("bucket.put", |host| host.bucket_put(key, contents))
            .await
    }

    async fn get(&mut self, key: String, offset: u64, length: u32) -> Returned<Option<Vec<u8>>> {
        let max = self.limits.host_call_bytes;
        if length as usize > max {
            // Do not clamp the length: a short read signals the end of the file.
            let message =
                format!("cannot read {length} bytes; at most {max} bytes are allowed in one call");
            return Ok(Err(CallError::new(ErrorKind::LimitExceeded, message)));
        }
        self.count_storage(1)?;
        self.request("bucket.get", |host| host.bucket_get(key, offset, length))
            .await
    }

    async fn entries(
        &mut self,
        prefix: String,
        after: Option<String>,
        limit: u32,
    ) -> Returned<Vec<BucketEntry>> {
        self.count_storage(1)?;
        let limit = page_len(limit);
        let page = self
            .request("bucket.entries", |host| {
                host.bucket_entries(prefix, after, limit)
            })
            .await?;
        self.fit(page, limit, |entry| entry.key.len())
    }

    async fn delete(&mut self, key: String) -> Returned<()> {
        self.count_storage(1)?;
        self.request("bucket.delete", |host| host.bucket_delete(key))
            .await
    }

    async fn copy(&mut self, source: String, target: String) -> Returned<()> {
        self.count_storage(1)?;
        self.request("bucket.copy", |host| host.bucket_copy(source, target))
            .await
    }

    async fn compose(&mut self, sources: Vec<String>, target: String) -> Returned<u64> {
        self.count_storage(sources.len() as u64 + 1)?;
        let within = self.time_for_call();
        self.request("bucket.compose", |host| {
            host.bucket_compose(sources, target, within)
        })
        .await
    }

    async fn copy_object(&mut self, id: u64, folder: String) -> Returned<Copied> {
        let allowed = self
            .limits
            .storage_operations
            .saturating_sub(self.usage.storage_operations);
        self.count_storage(1)?;
        let within = self.time_for_call();
        let copied = self
            .request("bucket.copy-object", |host| {
                host.bucket_copy_object(id, folder, allowed, within)
            })
            .await?;
        // Only the host knows how many parts a composite has.
        let copies = match &copied {
            Ok(copied) => copied.objects,
            Err(error) if error.kind == ErrorKind::LimitExceeded => allowed,
            Err(_) => 0,
        };
        self.count_storage(copies.saturating_sub(1))?;
        Ok(copied)
    }
}
