//! Deletes streams by name through PicoMQ's API.

use std::collections::BTreeMap;
use std::sync::Arc;

use aedile_engine::Reply;
use aedile_engine::wit::{Answer, CallError, ErrorKind, StreamEnd};
use aedile_guard::backend::{Backend, Effect};
use aedile_guard::{Action, Guards, Item};
use aedile_log::View;
use aedile_outbound::picomq::{Refusal, Route};
use aedile_state::{Registry, State, Stream, StreamId};
use futures_util::future::try_join_all;
use reqwest::Url;

use crate::host::PluginHost;
use crate::host::picomq::destructive;
use crate::host::picomq::streams::api::{ApiSession, Stop, TIMED_OUT};

const COMMAND: &str = "DeleteNamedStream";

/// How many partitions are asked for their offsets at once.
const CONCURRENCY: usize = 32;

type Partition = (Route, Stream);

/// The end offsets that a plugin has seen.
type Ends = BTreeMap<StreamId, u64>;

impl<B: Backend> PluginHost<B> {
    pub(crate) async fn delete_named(&self, names: Vec<String>) -> Reply<Vec<Answer>> {
        self.delete_each(names, None).await
    }

    pub(crate) async fn delete_at(&self, name: String, ends: &[StreamEnd]) -> Reply<Answer> {
        let by_stream: Ends = ends
            .iter()
            .map(|end| (StreamId(end.id), end.end_offset))
            .collect();
        if by_stream.len() < ends.len() {
            return Ok(Err(CallError::new(
                ErrorKind::InvalidArgument,
                "`ends` lists a stream twice",
            )));
        }
        let answers = self.delete_each(vec![name], Some(by_stream)).await?;
        Ok(answers.map(|mut answers| answers.pop().unwrap_or(Answer::Unknown)))
    }

    async fn delete_each(&self, names: Vec<String>, ends: Option<Ends>) -> Reply<Vec<Answer>> {
        if let Err(error) = self.require_api("deleting a stream by name") {
            return Ok(Err(error));
        }
        let registry = &self.stream_names().registry;
        if let Some(problem) = registry.problem()
            && registry.has_topics()
        {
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
                ends: ends.clone(),
                name,
            };
            let session = self.api_session();
            let plugin = self.plugin.clone();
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
    /// Without these, the streams must end where they do in `seen`.
    ends: Option<Ends>,
}

impl<B: Backend> Attempt<B> {
    async fn send(&self, session: &ApiSession<B>) -> Result<(), Stop> {
        let (view, partitions) = self.recheck().await?;
        session.verify_cluster().await?;
        let Some((url, end)) = self.locate_all(session, &partitions, &view.state).await? else {
            return Err(Stop::Item(Item::Redundant));
        };
        self.recheck().await?;
        // A seal can be conditional, unlike a delete. PicoMQ refuses it for several partitions.
        if self.ends.is_some() && partitions.len() == 1 {
            let sealed = session.limited(session.api.seal(url.clone(), end)).await?;
            sealed.ok_or_else(|| Refusal::Stream(TIMED_OUT.to_owned()))??;
            self.locate_all(session, &partitions, &view.state).await?;
            self.recheck().await?;
        }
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

    /// Checks every partition's end offset at its owner. Returns the URL and the end of the first,
    /// whose owner takes the requests for a whole topic.
    async fn locate_all(
        &self,
        session: &ApiSession<B>,
        partitions: &[Partition],
        state: &State,
    ) -> Result<Option<(Url, u64)>, Stop> {
        let mut first = None;
        // Asking the owners together shortens the time in which an append goes unnoticed.
        for batch in partitions.chunks(CONCURRENCY) {
            let asked = batch
                .iter()
                .map(|partition| self.locate_unchanged(session, partition, state));
            first = first.or(try_join_all(asked).await?.into_iter().next());
        }
        Ok(first)
    }

    /// Locates a partition, unless its owner has records that the plugin has not seen. PicoMQ can
    /// keep those in its write-ahead log for days.
    async fn locate_unchanged(
        &self,
        session: &ApiSession<B>,
        (route, stream): &Partition,
        state: &State,
    ) -> Result<(Url, u64), Stop> {
        let (url, end) = session.locate(route, stream, state).await?;
        self.check_end(stream, end)?;
        Ok((url, end))
    }

    fn check_end(&self, stream: &Stream, end: u64) -> Result<(), Stop> {
        let name = &self.name;
        let id = stream.id;
        let problem = match self.stated_end(id) {
            Some(stated) if end != stated => {
                format!("stream {id} of {name:?} ends at offset {end}, not at {stated}")
            }
            None if end > stream.end_offset => format!(
                "{name:?} is in use: stream {id} ends at offset {end} in PicoMQ's write-ahead log, but \
                 at {} in the catalog",
                stream.end_offset
            ),
            _ => return Ok(()),
        };
        Err(Refusal::Stream(problem).into())
    }

    fn stated_end(&self, id: StreamId) -> Option<u64> {
        self.ends.as_ref()?.get(&id).copied()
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
        for id in &self.streams {
            let known = backend
                .dry()
                .and_then(|dry| dry.with_world(|world| Some(world.streams.get(id)?.end())));
            if let (Some(end), Some(stream)) = (known, self.seen.state.stream(*id)) {
                self.check_end(&stream, end)?;
            }
        }
        let effect = Effect::new(COMMAND, format!("{} ({})", self.name, streams.join(", ")));
        let _simulated =
            backend.begin(plugin, streams.into_iter().fold(effect, Effect::removes))?;
        // A plan lists only Aedile's own work, and not what follows from PicoMQ's.
        if let Some(dry) = backend.dry().filter(|dry| dry.is_test()) {
            let deleted = dry.with_world(|world| {
                world.remove_name(&self.name);
                (self.streams.iter()).try_for_each(|&id| world.delete_stream(id))
            });
            deleted.map_err(Refusal::Stream)?;
        }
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
        Action::RemoveRecords.check_dialect(state)?;
        let name = &self.name;
        let mut partitions = Vec::new();
        for &id in &self.streams {
            let route = Route::of(state, name, id)?;
            let stream = destructive::delete_by_owner(state, id)?;
            // Epochs cannot be compared: asking for a closed stream's offsets reopens it.
            let end = stream.end_offset;
            let seen = self.seen.state.stream(id);
            match self.stated_end(id) {
                Some(stated) if end > stated => {
                    return Err(format!(
                        "stream {id} of {name:?} ends at offset {end} or later, not at {stated}"
                    ));
                }
                None if seen.map(|seen| seen.end_offset) != Some(end) => {
                    return Err(format!("{name:?} has received data since this tick began"));
                }
                _ => {}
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
        if let Some(ends) = &self.ends
            && (ends.len() != self.streams.len()
                || self.streams.iter().any(|id| !ends.contains_key(id)))
        {
            let ids: Vec<_> = self.streams.iter().map(|id| id.0).collect();
            return Err(format!(
                "`ends` must list exactly the streams of {name:?}, which are {ids:?}"
            ));
        }
        partitions.sort_by_key(|(route, _)| route.partition());
        Ok(partitions)
    }

    fn leads_to(&self, state: &State, stream: StreamId) -> bool {
        Registry::partition(state, &self.name, stream).is_some()
    }
}
