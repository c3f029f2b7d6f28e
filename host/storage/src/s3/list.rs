//! Listing a bucket. A page may be shorter than requested, or empty, and not be the last.

use std::collections::HashSet;

use object_store::list::{PaginatedListOptions, PaginatedListStore as _};

use super::{PAGE, S3Store};
use crate::clients::Clients;
use crate::page::Page;
use crate::response::ErrorResponse;
use crate::wire::Response;
use crate::{StorageError, Stored};

/// Consecutive empty pages after which a listing is given up.
const EMPTY_PAGES: usize = 10_000;

impl S3Store {
    pub(crate) async fn list(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Vec<Stored>, StorageError> {
        if self.routes.express {
            return self.list_unordered(prefix, after, limit).await;
        }
        let mut found = Vec::new();
        self.scan(prefix, after, limit, |page| found.extend(page))
            .await?;
        if !found.is_sorted_by(|a, b| a.key < b.key) {
            return Err(self.list_error(
                "the service does not list its keys in order, so a listing cannot be continued",
            ));
        }
        Ok(found)
    }

    /// Whether the bucket is empty, and the service's clock in milliseconds.
    pub(crate) async fn check(&self) -> Result<(bool, Option<i64>), StorageError> {
        let mut empty = true;
        let date_ms = self
            .scan("", None, 1, |page| empty &= page.is_empty())
            .await?;
        Ok((empty, date_ms))
    }

    /// Pass up to `limit` keys to `visit` in the service's order. Returns the service's clock.
    pub(crate) async fn scan(
        &self,
        prefix: &str,
        after: Option<&str>,
        mut limit: usize,
        mut visit: impl FnMut(Vec<Stored>),
    ) -> Result<Option<i64>, StorageError> {
        let clients = self.clients().await?;
        // The start key and the token. Only one is sent: a service that prefers the start
        // key would return the first page for ever.
        let mut position = (after.map(str::to_owned), None);
        let mut visited = HashSet::new();
        let mut empty_pages = 0;
        let mut date_ms = None;
        while limit > 0 {
            let options = PaginatedListOptions {
                offset: position.0.clone(),
                page_token: position.1.clone(),
                max_keys: Some(limit.min(PAGE)),
                ..PaginatedListOptions::default()
            };
            visited.insert(position);
            let (mut page, date) = self
                .page(clients, prefix, options)
                .await
                .map_err(|(error, _)| error)?;
            date_ms = date;
            page.objects.truncate(limit);
            limit -= page.objects.len();
            let last = page.objects.last().map(|stored| stored.key.clone());
            empty_pages = if last.is_some() { 0 } else { empty_pages + 1 };
            visit(page.objects);
            position = match page.token {
                Some(token) => (None, Some(token)),
                None if page.truncated && self.routes.express => (None, None),
                None if page.truncated => (last, None),
                None => break,
            };
            if visited.contains(&position) || position == (None, None) || empty_pages > EMPTY_PAGES
            {
                return Err(self
                    .list_error("the listing is truncated but has no usable continuation token"));
            }
        }
        Ok(date_ms)
    }

    /// One page of keys, and the service's clock in milliseconds.
    pub(super) async fn page(
        &self,
        clients: &Clients,
        prefix: &str,
        options: PaginatedListOptions,
    ) -> Result<(Page, Option<i64>), (StorageError, Option<ErrorResponse>)> {
        let prefix = (!prefix.is_empty()).then_some(prefix);
        // The library is given an empty page; the real one is in the record (see `wire`).
        let record = match self
            .request(clients.reader.list_paginated(prefix, options))
            .await
        {
            Ok((_, record)) => record,
            // Some services report a missing bucket without a body.
            Err((_, Some(refusal))) if refusal.status == 404 && refusal.code.is_empty() => {
                return Err((self.no_bucket(), Some(refusal)));
            }
            Err(failure) => return Err(failure),
        };
        match record.response {
            Some(Response::Page(page)) => Ok((page, record.date_ms)),
            Some(Response::Malformed(reason)) => Err((self.list_error(&reason), None)),
            _ => Err((self.list_error("no response"), None)),
        }
    }

    pub(crate) fn list_error(&self, reason: &str) -> StorageError {
        StorageError::Failed {
            place: self.place(),
            reason: reason.to_owned(),
        }
    }
}
