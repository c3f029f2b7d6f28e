//! Implements `records.read`.

use aedile_engine::Reply;
use aedile_engine::wit::{CallError, ErrorKind, RecordPage};
use aedile_state::{Registry, State, Stream, StreamId};

use crate::backend::picomq::Route;
use crate::backend::{Backend, Effect};
use crate::guard::Item;
use crate::host::effects::CapabilityError;
use crate::host::streams::api::{ApiSession, Stop, TIMED_OUT};
use crate::host::{PluginHost, destructive};

/// The name of a read in plans. Reading reopens a closed stream and extends a topic's TTL, so a dry
/// run must not send it.
const COMMAND: &str = "ReadRecords";

impl From<Stop> for CapabilityError {
    fn from(stop: Stop) -> Self {
        match stop {
            Stop::Call(error) => error.into(),
            Stop::Item(Item::Rejected(reason)) => {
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
        let checked = self
            .require_api("reading records")
            .and_then(|()| self.name_for_reading(id));
        let name = match checked {
            Ok(name) => name,
            Err(error) => return Ok(Err(error)),
        };
        let read = Read {
            id,
            name,
            offset,
            limit,
            max_bytes,
        };
        let (session, guards, plugin) =
            (self.api_session(), self.guards.clone(), self.plugin.clone());
        self.capability(async move {
            match session {
                Some(session) => read.send(&session).await,
                None => read.simulate(&guards.backend, &plugin),
            }
        })
        .await
    }

    fn name_for_reading(&self, id: StreamId) -> Result<String, CallError> {
        let names = &self.stream_names().registry;
        destructive::not_internal(&self.view.state, names, id).map_err(|_| {
            CallError::new(
                ErrorKind::Denied,
                format!("stream {id} is internal to PicoMQ and cannot be read"),
            )
        })?;
        let name = names.name(id).ok_or_else(|| {
            CallError::new(
                ErrorKind::NotFound,
                format!("stream {id} has no name, and PicoMQ reads by name"),
            )
        })?;
        Ok(name.to_owned())
    }
}

struct Read {
    id: StreamId,
    name: String,
    offset: u64,
    limit: usize,
    max_bytes: usize,
}

impl Read {
    async fn send<B: Backend>(
        self,
        session: &ApiSession<B>,
    ) -> Result<RecordPage, CapabilityError> {
        let view = session.guards.backend.fresh().await?;
        let (route, stream) = self.resolve(&view.state)?;
        let (url, end) = session.locate(&route, &stream, &view.state).await?;
        if self.offset > end {
            let message = format!(
                "offset {} is past the end of stream {}, which is {end}",
                self.offset, self.id
            );
            return Err(CallError::new(ErrorKind::InvalidArgument, message).into());
        }
        let from = self.offset.max(stream.start_offset);
        let (items, next_offset) = if self.limit == 0 || from >= end {
            (Vec::new(), from)
        } else {
            let read = session.limited(session.api.read(url, from, self.limit, self.max_bytes));
            read.await?
                .ok_or_else(|| CallError::new(ErrorKind::Timeout, TIMED_OUT))??
        };
        // The name may have been given to a new stream meanwhile.
        self.resolve(&session.guards.backend.fresh().await?.state)?;
        Ok(RecordPage {
            items,
            next_offset,
            start_offset: stream.start_offset,
            end_offset: end.max(next_offset),
        })
    }

    fn simulate(self, backend: &impl Backend, plugin: &str) -> Result<RecordPage, CapabilityError> {
        let (_, stream) = self.resolve(&backend.latest().state)?;
        let from = self.offset.max(stream.start_offset);
        let detail = format!("{} (stream {}) from offset {from}", self.name, self.id);
        let _simulated = backend.begin(plugin, Effect::new(COMMAND, detail))?;
        // The plugin may have read past the catalog's end in an earlier, live tick.
        let end_offset = stream.end_offset.max(from);
        Ok(RecordPage {
            items: Vec::new(),
            next_offset: if self.limit == 0 { from } else { end_offset },
            start_offset: stream.start_offset,
            end_offset,
        })
    }

    fn resolve(&self, state: &State) -> Result<(Route, Stream), CallError> {
        let stream = Registry::partition(state, &self.name, self.id).and(state.stream(self.id));
        let stream = stream.ok_or_else(|| {
            CallError::new(
                ErrorKind::NotFound,
                format!("stream {} ({:?}) has been deleted", self.id, self.name),
            )
        })?;
        let route = Route::of(state, &self.name, self.id);
        Ok((
            route.map_err(|reason| CallError::new(ErrorKind::Unsupported, reason))?,
            stream,
        ))
    }
}
