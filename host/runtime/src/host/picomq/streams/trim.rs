//! Trims, through the log or through the stream's owner.

use std::sync::{Arc, OnceLock};

use aedile_engine::Call;
use aedile_engine::wit::{Answer, Trim};
use aedile_guard::backend::Backend;
use aedile_guard::{Action, Guards, Item, item};
use aedile_log::View;
use aedile_outbound::LOG_TRIM_WARNING;
use aedile_outbound::picomq::{Refusal, Route};
use aedile_state::{Command, Registry, Stream, StreamId, StreamState};

use crate::host::PluginHost;
use crate::host::picomq::destructive;
use crate::host::picomq::streams::api::{ApiSession, Stop};

const COMMAND: &str = "TrimStream";

impl<B: Backend> PluginHost<B> {
    pub(crate) async fn trim(&self, trims: Vec<Trim>) -> Call<Vec<Answer>> {
        // Records exist only with the API, so a dry run that simulates them assumes it.
        let has_simulated_records = |trim: &Trim| {
            let dry = self.guards.backend.dry();
            dry.is_some_and(|dry| {
                dry.with_world(|world| world.streams.contains_key(&StreamId(trim.id)))
            })
        };
        if self.guards.services.picomq.is_none() && !trims.iter().any(has_simulated_records) {
            return self.trim_through_log(trims).await;
        }
        let attempt = |trim| {
            let attempt = Attempt {
                guards: self.guards.clone(),
                names: self.stream_names().registry.clone(),
                trim,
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
        self.attempt_each(COMMAND, trims, attempt).await
    }

    async fn trim_through_log(&self, trims: Vec<Trim>) -> Call<Vec<Answer>> {
        let seen = &*self.stream_names().registry;
        let current = OnceLock::new();
        let check = |view: &View, trim: Trim| {
            let id = StreamId(trim.id);
            // A stream is created before its name, which the tick's view may therefore lack.
            let names = match seen.name(id) {
                Some(_) => seen,
                None => current.get_or_init(|| Registry::of(&view.state)),
            };
            destructive::not_internal(&view.state, names, id)?;
            destructive::trim(view, trim)
        };
        let answers = self.checked(COMMAND, trims, check).await?;
        if answers
            .iter()
            .flatten()
            .any(|answer| matches!(answer, Answer::Applied))
        {
            tracing::warn!(plugin = &*self.plugin, "{LOG_TRIM_WARNING}");
        }
        Ok(answers)
    }
}

/// One trim through the API.
struct Attempt<B> {
    guards: Arc<Guards<B>>,
    names: Arc<Registry>,
    trim: Trim,
}

/// A trim that has passed the checks against `view`.
struct Approved {
    view: Arc<View>,
    stream: Stream,
    route: Route,
    /// The command that the owner would append.
    command: Command,
}

impl<B: Backend> Attempt<B> {
    async fn send(mut self, session: &ApiSession<B>) -> Result<(), Stop> {
        self.check_uploaded(session).await?;
        let first = self.recheck().await?;
        let (url, _) = session
            .locate(&first.route, &first.stream, &first.view.state)
            .await?;
        if first.stream.state != StreamState::Opened {
            // Asking for a closed stream's offsets reopens it at a new epoch.
            let view = self.guards.backend.fresh().await?;
            let reopened = view.state.stream(first.stream.id);
            self.trim.epoch = reopened.map_or(self.trim.epoch, |stream| stream.epoch);
        }
        if self.recheck().await?.route != first.route {
            return Err(Refusal::Stream("the stream's partition has changed".to_owned()).into());
        }
        let target = self.trim.start_offset;
        let confirmed = session
            .limited(session.api.trim(url, target))
            .await?
            .transpose()?
            .flatten();
        let view = self.guards.backend.fresh().await?;
        let logged = view.state.stream(first.stream.id);
        let logged = logged.map(|stream| stream.start_offset);
        // PicoMQ answers only after the trim is in its log.
        if logged.is_some() && logged < confirmed.min(Some(target)) {
            return Err(session.api.mark_foreign().into());
        }
        if logged < Some(target) {
            return Err(Stop::Item(Item::Unknown));
        }
        Ok(())
    }

    /// Postpones a valid trim of records that only the owner's write-ahead log has. PicoMQ trims only
    /// what it has uploaded.
    async fn check_uploaded(&self, session: &ApiSession<B>) -> Result<(), Stop> {
        let target = self.trim.start_offset;
        let view = self.guards.backend.latest();
        let stream = view.state.stream(StreamId(self.trim.id));
        let Some(stream) = stream.filter(|stream| stream.end_offset < target) else {
            return Ok(());
        };
        let uploaded = Trim {
            start_offset: stream.end_offset,
            ..self.trim
        };
        let Approved { route, view, .. } = self.check(view, uploaded).map_err(Refusal::Stream)?;
        let (_, end) = session.locate(&route, &stream, &view.state).await?;
        let id = stream.id;
        if target > end {
            let start = stream.start_offset;
            return Err(Refusal::Stream(format!(
                "offset {target} is outside stream {id}, which has {start} to {end}"
            ))
            .into());
        }
        Err(Stop::Later(format!(
            "stream {id} cannot be trimmed to offset {target} yet: its records from offset {} are only \
             in PicoMQ's write-ahead log; see its --wal-upload-interval-ms",
            stream.end_offset
        )))
    }

    /// Applies the commands that the owner would append to a dry run's state, once it has uploaded
    /// the records.
    async fn simulate(self, plugin: &str) -> Result<(), Stop> {
        if let Some(dry) = self.guards.backend.dry() {
            dry.with_world(|world| world.commit_records(StreamId(self.trim.id)));
        }
        let Approved {
            stream,
            mut command,
            ..
        } = self.recheck().await?;
        let mut commands = Vec::new();
        if let Command::TrimStream {
            node,
            node_epoch,
            epoch,
            ..
        } = &mut command
            && stream.state != StreamState::Opened
        {
            *epoch = epoch.saturating_add(1);
            commands.push(Command::OpenStream {
                node: *node,
                node_epoch: *node_epoch,
                stream: stream.id,
                epoch: *epoch,
            });
        }
        commands.push(command);
        let answers = self.guards.propose(plugin, commands).await?;
        match answers.last().map_or(Item::Unknown, item) {
            Item::Applied => Ok(()),
            other => Err(Stop::Item(other)),
        }
    }

    /// Checks name, stream id, epoch and holds against a view that has caught up.
    async fn recheck(&self) -> Result<Approved, Stop> {
        let view = self.guards.backend.fresh().await?;
        let approved = self.check(view, self.trim).map_err(Refusal::Stream)?;
        if approved.stream.start_offset == self.trim.start_offset {
            return Err(Stop::Item(Item::Redundant));
        }
        Ok(approved)
    }

    fn check(&self, view: Arc<View>, trim: Trim) -> Result<Approved, String> {
        let state = &view.state;
        let id = StreamId(trim.id);
        Action::RemoveRecords.check_dialect(state)?;
        destructive::not_internal(state, &self.names, id)?;
        let command = destructive::trim_by_owner(&view, trim)?;
        let name = self
            .names
            .name(id)
            .ok_or_else(|| format!("stream {id} has no name, and PicoMQ trims by name"))?;
        Ok(Approved {
            route: Route::of(state, name, id)?,
            stream: destructive::at_epoch(state, id.0, trim.epoch)?,
            command,
            view,
        })
    }
}
