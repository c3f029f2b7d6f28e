//! Shared handling of the functions that fail with a [`CallError`].

use std::time::Duration;

use futures_util::TryFutureExt as _;
use futures_util::future::BoxFuture;

use crate::host::{Host, Reply};
use crate::run::abort::AbortReason;
use crate::run::context::Context;
use crate::text::sanitize;
use crate::wit::{Answer, CallError};

/// The size of a record without its strings, in bytes, rounded up.
pub(super) const RECORD: usize = 64;

/// Bytes budgeted for each upload or version in a page.
const SCAN_ITEM_BYTES: usize = 1024;

/// The longest page that S3 returns.
const SCAN_PAGE: usize = 1000;

/// The outer error ends the tick; the inner result goes to the plugin.
pub(super) type Returned<T> = wasmtime::Result<Result<T, CallError>>;

pub(super) fn sanitized(error: CallError) -> CallError {
    CallError::new(error.kind, sanitize(&error.message))
}

impl Context {
    /// Like [`Context::call_host`], for a [`Reply`].
    pub(super) async fn request<T: 'static>(
        &mut self,
        function: &'static str,
        call: impl for<'a> FnOnce(&'a mut dyn Host) -> BoxFuture<'a, Reply<T>> + Send,
    ) -> Returned<T> {
        let reply = self
            .call_host(function, |host| Box::pin(call(host).map_ok(Ok)))
            .await?;
        Ok(reply
            .map_err(CallError::from)
            .and_then(|reply| reply.map_err(sanitized)))
    }

    /// Requests an answer for each of `length` items, which `charge` counts against a limit.
    pub(super) async fn request_each(
        &mut self,
        function: &'static str,
        length: usize,
        charge: fn(&mut Self, u64) -> Result<(), AbortReason>,
        call: impl for<'a> FnOnce(&'a mut dyn Host) -> BoxFuture<'a, Reply<Vec<Answer>>> + Send,
    ) -> Returned<Vec<Answer>> {
        if let Err(error) = self.check_list_len(length) {
            return Ok(Err(error.into()));
        }
        charge(self, length as u64)?;
        let mut answers = self.request(function, call).await?;
        self.truncate_messages(
            answers
                .iter_mut()
                .flatten()
                .filter_map(|answer| match answer {
                    Answer::Rejected(text) => Some(text),
                    _ => None,
                }),
        );
        Ok(answers)
    }

    /// Fits a page into one call. `text` returns the length of an item's strings.
    pub(super) fn fit<T>(
        &self,
        page: Result<Vec<T>, CallError>,
        limit: usize,
        text: impl Fn(&T) -> usize,
    ) -> Returned<Vec<T>> {
        let size = |item: &T| RECORD + text(item);
        Ok(match page {
            Ok(items) => Ok(self.page(items, limit, size, |_| "a list item".to_owned())?),
            Err(error) => Err(error),
        })
    }

    /// Clamps the length of a page that has an opaque cursor, and so cannot be cut afterwards.
    pub(super) fn scan_len(&self, limit: u32) -> usize {
        let fits = self.limits.host_call_bytes / SCAN_ITEM_BYTES;
        (limit as usize).min(fits).clamp(1, SCAN_PAGE)
    }

    /// How long a call may take while leaving the plugin time to handle a timeout.
    pub(super) fn time_for_call(&self) -> Duration {
        self.wall_left() / 10 * 9
    }
}
