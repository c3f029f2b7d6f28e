//! Implements `records.read`.

use std::ops::Range;

use aedile_engine::Reply;
use aedile_engine::wit::{CallError, ErrorKind, RecordPage};
use aedile_guard::Item;
use aedile_guard::backend::Backend;
use aedile_outbound::picomq::records::Batch;
use aedile_state::StreamId;
use reqwest::Url;

use super::api::{ApiSession, Stop, TIMED_OUT};
use super::dry::DrySession;
use super::lookup::NamedStream;
use crate::host::PluginHost;
use crate::host::effects::CallFailure;

impl From<Stop> for CallFailure {
    fn from(stop: Stop) -> Self {
        match stop {
            Stop::Call(error) => error.into(),
            Stop::Item(Item::Rejected(reason)) | Stop::Later(reason) => {
                CallError::new(ErrorKind::Unavailable, reason).into()
            }
            Stop::Item(_) => CallError::new(ErrorKind::Unavailable, TIMED_OUT).into(),
        }
    }
}

impl<B: Backend> PluginHost<B> {
    pub(crate) async fn records(
        &self,
        id: StreamId,
        offset: u64,
        limit: usize,
        max_bytes: usize,
    ) -> Reply<RecordPage> {
        let stream = match self
            .require_api("reading records")
            .and(self.named_stream(id))
        {
            Ok(stream) => stream,
            Err(error) => return Ok(Err(error)),
        };
        let read = Read {
            stream,
            offset,
            limit,
            max_bytes,
        };
        let session = self.api_session();
        let guards = self.guards.clone();
        let plugin = self.plugin.clone();
        self.tracked_reply(async move {
            match session {
                Some(session) => read.send(&session).await,
                None => DrySession::new(&guards, &plugin)?.read(&read).await,
            }
        })
        .await
    }
}

pub(super) struct Read {
    pub(super) stream: NamedStream,
    pub(super) offset: u64,
    pub(super) limit: usize,
    pub(super) max_bytes: usize,
}

impl Read {
    async fn send<B: Backend>(self, session: &ApiSession<B>) -> Result<RecordPage, CallFailure> {
        let view = session.guards.backend.fresh().await?;
        let (route, stream) = self.stream.resolve(&view.state)?;
        let (url, end) = session.locate(&route, &stream, &view.state).await?;
        self.check_offset(end)?;
        let from = self.offset.max(stream.start_offset);
        let (items, next_offset) = self.fetch(session, url, from..end).await?;
        // The name may have been given to a new stream meanwhile.
        self.stream
            .resolve(&session.guards.backend.fresh().await?.state)?;
        Ok(RecordPage {
            items,
            next_offset,
            start_offset: stream.start_offset,
            end_offset: end.max(next_offset),
        })
    }

    pub(super) fn check_offset(&self, end: u64) -> Result<(), CallError> {
        if self.offset > end {
            let message = format!(
                "offset {} is past the end of stream {}, which is {end}",
                self.offset, self.stream.id
            );
            return Err(CallError::new(ErrorKind::InvalidArgument, message));
        }
        Ok(())
    }

    /// Fetches the first page of `offsets`. It can include records that were appended since.
    pub(super) async fn fetch<B: Backend>(
        &self,
        session: &ApiSession<B>,
        url: Url,
        offsets: Range<u64>,
    ) -> Result<Batch, CallFailure> {
        if self.limit == 0 || offsets.is_empty() {
            return Ok((Vec::new(), offsets.start));
        }
        let read = session
            .api
            .read(url, offsets.start, self.limit, self.max_bytes);
        let batch = session.limited(read).await?;
        Ok(batch.ok_or_else(|| CallError::new(ErrorKind::Timeout, TIMED_OUT))??)
    }
}
