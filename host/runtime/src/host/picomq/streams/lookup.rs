//! Finds the stream of a name, and the name of a stream.

use aedile_engine::wit::{CallError, ErrorKind, StreamDescription};
use aedile_guard::backend::Backend;
use aedile_outbound::picomq::Route;
use aedile_state::{Description, Registry, State, Stream, StreamId};

use crate::host::PluginHost;
use crate::host::picomq::destructive;

/// A stream, with the name by which PicoMQ's API reaches it.
pub(super) struct NamedStream {
    pub(super) id: StreamId,
    pub(super) name: String,
}

impl NamedStream {
    /// Fails if the name no longer leads to the stream.
    pub(super) fn resolve(&self, state: &State) -> Result<(Route, Stream), CallError> {
        let stream = Registry::partition(state, &self.name, self.id).and(state.stream(self.id));
        let stream = stream.ok_or_else(|| {
            CallError::new(ErrorKind::NotFound, format!("{self} has been deleted"))
        })?;
        let route = Route::of(state, &self.name, self.id);
        let route = route.map_err(|reason| CallError::new(ErrorKind::Unsupported, reason))?;
        Ok((route, stream))
    }
}

impl std::fmt::Display for NamedStream {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} (stream {})", self.name, self.id)
    }
}

/// Whether PicoMQ reserves a canonical name.
pub(super) fn is_internal(name: &str) -> bool {
    name.starts_with("/_")
}

/// Looks up a canonical name.
pub(super) fn describe(state: &State, name: &str) -> Result<Option<Description>, CallError> {
    Description::of(state, name).map_err(|reason| {
        CallError::new(
            ErrorKind::Unsupported,
            format!("the settings of {name} are unknown: {reason}"),
        )
    })
}

impl<B: Backend> PluginHost<B> {
    pub(crate) fn description(&self, name: &str) -> Result<Option<StreamDescription>, CallError> {
        self.require_streams()?;
        let name = self.stream_names().registry.canonical(name);
        if is_internal(&name) {
            return Ok(None);
        }
        let Some(found) = describe(&self.view.state, &name)? else {
            return Ok(None);
        };
        if found
            .partitions
            .iter()
            .any(|&id| self.is_planned_for_deletion(id))
        {
            return Ok(None);
        }
        Ok(Some(StreamDescription {
            name,
            partitions: found.partitions.iter().map(|id| id.0).collect(),
            content_type: found.content_type,
            ttl_ms: found.ttl_ms,
            expires_at: found.expires_at,
            retention_ms: found.retention_ms,
            retention_bytes: found.retention_bytes,
            sealed: found.sealed,
        }))
    }

    /// Whether a plan has deleted a stream, which stays in its view. A test removes it instead.
    pub(super) fn is_planned_for_deletion(&self, id: StreamId) -> bool {
        let dry = self.guards.backend.dry();
        dry.is_some_and(|dry| !dry.is_test() && dry.is_removed(&format!("stream {id}")))
    }

    /// A stream that the tick's view has or that the tick has created, unless it is internal.
    pub(super) fn named_stream(&self, id: StreamId) -> Result<NamedStream, CallError> {
        if let Some(name) = self.created.get(&id).cloned() {
            return Ok(NamedStream { id, name });
        }
        let names = &self.stream_names().registry;
        destructive::not_internal(&self.view.state, names, id)
            .map_err(|reason| CallError::new(ErrorKind::Denied, reason))?;
        let name = names.name(id).map(str::to_owned).ok_or_else(|| {
            CallError::new(
                ErrorKind::NotFound,
                format!("stream {id} has no name, and PicoMQ's API goes by name"),
            )
        })?;
        Ok(NamedStream { id, name })
    }
}
