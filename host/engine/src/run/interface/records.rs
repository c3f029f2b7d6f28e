//! The `records` interface.

use super::reply::Returned;
use crate::bindings::generated::aedile::maintenance::records::{Host, RecordPage};
use crate::run::context::Context;
use crate::run::page::page_len;

impl Host for Context {
    async fn read(&mut self, id: u64, offset: u64, limit: u32) -> Returned<RecordPage> {
        self.count_storage(1)?;
        let limit = if limit == 0 { 0 } else { page_len(limit) };
        let max_bytes = self.limits.host_call_bytes;
        self.request("records.read", |host| {
            host.read_records(id, offset, limit, max_bytes)
        })
        .await
    }
}
