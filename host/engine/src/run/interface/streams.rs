//! The `streams` interface. Each function requires its own grant.

use super::reply::{Returned, sanitized};
use crate::bindings::generated::aedile::maintenance::streams::{
    Extent, Host, ReadableStream, StreamDescription, StreamEnd, StreamUsage,
};
use crate::run::context::Context;
use crate::run::page::page_len;
use crate::text::sanitize;
use crate::wit::Answer;

impl Host for Context {
    async fn usage(&mut self, after: Option<u64>, limit: u32) -> Returned<Vec<StreamUsage>> {
        let limit = page_len(limit);
        let page = self.read("streams.usage", |host| host.stream_usage(after, limit))?;
        self.fit(page.map_err(sanitized), limit, |usage| {
            usage.name.as_ref().map_or(0, String::len)
        })
    }

    async fn readable(&mut self, after: Option<u64>, limit: u32) -> Returned<Vec<ReadableStream>> {
        let limit = page_len(limit);
        let page = self.read("streams.readable", |host| {
            host.readable_streams(after, limit)
        })?;
        self.fit(page.map_err(sanitized), limit, |stream| {
            size_of::<u64>() + stream.usage.name.as_ref().map_or(0, String::len)
        })
    }

    async fn describe(&mut self, name: String) -> Returned<Option<StreamDescription>> {
        let found = self.read("streams.describe", |host| host.describe_stream(&name))?;
        Ok(found.map_err(sanitized))
    }

    async fn extents(&mut self, id: u64, after: Option<u64>, limit: u32) -> Returned<Vec<Extent>> {
        let limit = page_len(limit);
        let page = self.read("streams.extents", |host| {
            host.stream_extents(id, after, limit)
        })?;
        self.fit(page.map_err(sanitized), limit, |_| 0)
    }

    async fn delete(&mut self, names: Vec<String>) -> Returned<Vec<Answer>> {
        self.request_each(
            "streams.delete",
            names.len(),
            Self::count_commands,
            |host| host.delete_named_streams(names),
        )
        .await
    }

    async fn delete_at(&mut self, name: String, ends: Vec<StreamEnd>) -> Returned<Answer> {
        self.count_commands(1)?;
        let mut answer = self
            .request("streams.delete-at", |host| host.delete_named_at(name, ends))
            .await?;
        if let Ok(Answer::Rejected(text)) = &mut answer {
            *text = sanitize(text);
        }
        Ok(answer)
    }
}
