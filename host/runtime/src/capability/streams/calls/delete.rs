//! Deletes streams by name through PicoMQ's API.

use std::collections::BTreeMap;
use std::sync::Arc;

use aedile_engine::Reply;
use aedile_engine::wit::{Answer, CallError, ErrorKind};
use aedile_log::View;
use aedile_state::{Registry, State, Stream, StreamId};
use futures_util::future::try_join_all;
use reqwest::Url;

use crate::backend::{Backend, Effect};
use crate::capability::streams::calls::api::{ApiSession, Stop};
use crate::capability::streams::{Refusal, Route};
use crate::control::compat::require_confirmed;
use crate::guard::{Guards, Item};
use crate::host::{PluginHost, destructive};

const COMMAND: &str = "DeleteNamedStream";

/// How many partitions are asked for their offsets at once.
const CONCURRENCY: usize = 32;

type Partition = (Route, Stream);

impl<B: Backend> PluginHost<B> {
    pub(crate) async fn delete_named(&self, names: Vec<String>) -> Reply<Vec<Answer>> {
        let services = &self.guards.services;
        if services.picomq.is_none() && !services.assume_configured {
            return Ok(Err(CallError::new(
                ErrorKind::NotConfigured,
                "deleting a stream by name needs PicoMQ's API; set --picomq-url on every node",
            )));
        }
        let registry = &self.stream_names().registry;
        if let Some(problem) = registry.problem().filter(|_| registry.has_topics()) {
            return Ok(Err(CallError::new(
                ErrorKind::Unsupported,
                format!("cannot list a topic's partitions to check their holds: {problem}"),
            )));
        }
        let mut streams: BTreeMap<String, Vec<StreamId>> = names
            .iter()
            .map(|name| (registry.canonical(name), Vec::new()))
            .collect();
        for (id, name) in registry.iter() {
            if let Some(ids) = streams.get_mut(&registry.canonical(name)) {
                ids.push(id);
            }
        }
        let attempt = |name: String| {
            let name = registry.canonical(&name);
            let attempt = Attempt {
                guards: self.guards.clone(),
                seen: self.view.clone(),
                names: registry.clone(),
                streams: streams[&name].clone(),
                name,
            };
            let (session, plugin) = (self.api_session(), self.plugin.clone());
            async move {
                match session {
                    Some(session) => attempt.send(&session).await,
                    None => attempt.simulate(&plugin).await,
                }
            }
        };
        let answers = self.attempt_each(COMMAND, names, attempt).await?;
        Ok(answers.map_err(CallError::from))
    }
}

/// The deletion of one name.
struct Attempt<B> {
    guards: Arc<Guards<B>>,
    /// The view on which the plugin made its decision.
    seen: Arc<View>,
    /// The names in `seen`.
    names: Arc<Registry>,
    /// In its canonical form.
    name: String,
    /// The streams that have the name in `seen`.
    streams: Vec<StreamId>,
}

impl<B: Backend> Attempt<B> {
    async fn send(&self, session: &ApiSession<B>) -> Result<(), Stop> {
        let (view, partitions) = self.recheck().await?;
        session.verify_cluster().await?;
        // Asking the owners together shortens the time in which an append goes unnoticed.
        let mut located = Vec::with_capacity(partitions.len());
        for batch in partitions.chunks(CONCURRENCY) {
            let asked = batch
                .iter()
                .map(|partition| self.locate_committed(session, partition, &view.state));
            located.extend(try_join_all(asked).await?);
        }
        // PicoMQ routes requests for a whole topic to the owner of its first partition.
        let Some(url) = located.into_iter().next() else {
            return Err(Stop::Item(Item::Redundant));
        };
        self.recheck().await?;
        let confirmed = session
            .limited(session.api.delete(url))
            .await?
            .transpose()?;
        // PicoMQ removes the name before it answers, but may destroy the streams later.
        let view = self.guards.backend.fresh().await?;
        if !self
            .streams
            .iter()
            .any(|&id| self.leads_to(&view.state, id))
        {
            return Ok(());
        }
        Err(match confirmed {
            Some(true) => session.api.mark_foreign().into(),
            Some(false) | None => Stop::Item(Item::Unknown),
        })
    }

    /// Returns a partition's URL at its owner, unless the owner has records that the catalog
    /// lacks. PicoMQ can keep those in its write-ahead log for days.
    async fn locate_committed(
        &self,
        session: &ApiSession<B>,
        (route, stream): &Partition,
        state: &State,
    ) -> Result<Url, Stop> {
        let (url, end) = session.locate(route, stream, state).await?;
        if end > stream.end_offset {
            return Err(Refusal::Stream(format!(
                "{:?} is in use: stream {} ends at offset {end} in PicoMQ's write-ahead log, but \
                 at {} in the catalog",
                self.name, stream.id, stream.end_offset
            ))
            .into());
        }
        Ok(url)
    }

    async fn simulate(&self, plugin: &str) -> Result<(), Stop> {
        self.recheck().await?;
        let backend = &self.guards.backend;
        let streams: Vec<_> = self
            .streams
            .iter()
            .map(|id| format!("stream {id}"))
            .collect();
        if streams.iter().all(|stream| backend.is_removed(stream)) {
            return Err(Stop::Item(Item::Redundant));
        }
        let effect = Effect::new(COMMAND, format!("{} ({})", self.name, streams.join(", ")));
        let _simulated =
            backend.begin(plugin, streams.into_iter().fold(effect, Effect::removes))?;
        Ok(())
    }

    /// Checks the deletion against a view that has caught up.
    async fn recheck(&self) -> Result<(Arc<View>, Vec<Partition>), Stop> {
        let view = self.guards.backend.fresh().await?;
        for &id in &self.streams {
            destructive::not_internal(&self.seen.state, &self.names, id)
                .map_err(Refusal::Stream)?;
        }
        if !Registry::contains(&view.state, &self.name) {
            return Err(Stop::Item(Item::Redundant));
        }
        let partitions = self.check(&view.state).map_err(Refusal::Stream)?;
        Ok((view, partitions))
    }

    /// Returns the partitions in order. There is at least one.
    fn check(&self, state: &State) -> Result<Vec<Partition>, String> {
        require_confirmed(state)?;
        let name = &self.name;
        let mut partitions = Vec::new();
        for &id in &self.streams {
            let route = Route::of(state, name, id)?;
            let stream = destructive::delete_by_owner(state, id)?;
            // Epochs cannot be compared: asking for a closed stream's offsets reopens it.
            if self.seen.state.stream(id).map(|seen| seen.end_offset) != Some(stream.end_offset) {
                return Err(format!("{name:?} has received data since this tick began"));
            }
            partitions.push((route, stream));
        }
        let mut created = self.seen.state.next_stream_id().0..state.next_stream_id().0;
        if let Some(id) = created.find(|&id| self.leads_to(state, StreamId(id))) {
            return Err(format!(
                "{name:?} has gained stream {id} since this tick began"
            ));
        }
        if partitions.is_empty() {
            let hint = self.names.problem();
            let hint = hint.unwrap_or("use a name from streams.usage");
            return Err(format!(
                "no stream is named {name:?} in this tick's view; {hint}"
            ));
        }
        partitions.sort_by_key(|(route, _)| route.partition());
        Ok(partitions)
    }

    fn leads_to(&self, state: &State, stream: StreamId) -> bool {
        Registry::partition(state, &self.name, stream).is_some()
    }
}
