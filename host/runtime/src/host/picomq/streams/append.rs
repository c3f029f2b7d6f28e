//! Implements `records.create` and `records.append`.
//!
//! The expected offset keeps a repeated append from adding duplicates. PicoMQ checks it, so that
//! holds even if two leaders overlap.

use std::sync::atomic::Ordering;

use aedile_engine::wit::{AppendError, CallError, ErrorKind, NewRecord};
use aedile_engine::{Fatal, Reply};
use aedile_guard::Item;
use aedile_guard::backend::{Backend, Effect};
use aedile_outbound::picomq::Route;
use aedile_outbound::picomq::append::RecordFormat;
use aedile_state::{State, StreamId};
use reqwest::header::HeaderValue;

use super::api::{ApiSession, TIMED_OUT};
use super::dry::DrySession;
use super::lookup::{NamedStream, describe, is_internal};
use crate::host::PluginHost;
use crate::host::effects::CallFailure;

const CREATE: &str = "CreateNamedStream";
const APPEND: &str = "AppendRecords";
const MAX_CONTENT_TYPE: usize = 255;

/// The new end offset, or why there is none.
pub(super) type Appended = Result<u64, AppendError>;

impl<B: Backend> PluginHost<B> {
    pub(crate) async fn create(&mut self, name: &str, content_type: String) -> Reply<u64> {
        let create = match self.check_create(name, content_type) {
            Ok(create) => create,
            Err(error) => return Ok(Err(error)),
        };
        let name = create.name.clone();
        let session = self.api_session();
        let guards = self.guards.clone();
        let plugin = self.plugin.clone();
        let created = self.tracked_reply(async move {
            if let Some(id) = create.existing(&guards.backend.fresh().await?.state)?
                && !guards.backend.is_removed(&format!("stream {id}"))
            {
                return Ok((id, Item::Redundant));
            }
            let id = match session {
                Some(session) => create.send(&session, &plugin).await?,
                None => DrySession::new(&guards, &plugin)?.create(&create)?,
            };
            Ok((id, Item::Applied))
        });
        Ok(created.await?.map(|(id, item)| {
            self.record_write(CREATE, &item);
            self.created.insert(id, name);
            id.0
        }))
    }

    fn check_create(&self, name: &str, content_type: String) -> Result<Create, CallError> {
        self.require_api("creating a stream")?;
        let invalid = |reason| CallError::new(ErrorKind::InvalidArgument, reason);
        let canonical = self.stream_names().registry.canonical(name);
        self.check_scope(&canonical)?;
        let header = match HeaderValue::from_str(&content_type) {
            Ok(header)
                if content_type.is_ascii()
                    && content_type.contains('/')
                    && header.len() <= MAX_CONTENT_TYPE =>
            {
                header
            }
            _ => {
                return Err(invalid(format!(
                    "{content_type:?} is not a content type such as \"application/json\""
                )));
            }
        };
        Ok(Create {
            route: Route::new_stream(name).map_err(invalid),
            name: canonical,
            content_type,
            header,
        })
    }

    pub(crate) async fn append(
        &self,
        id: StreamId,
        offset: u64,
        records: Vec<NewRecord>,
    ) -> Result<Appended, Fatal> {
        let stream = self
            .require_api("appending records")
            .and(self.named_stream(id));
        let stream = stream.and_then(|stream| self.check_scope(&stream.name).map(|()| stream));
        let session = self.api_session();
        let guards = self.guards.clone();
        let plugin = self.plugin.clone();
        let now = self.now;
        let appended = self.tracked_reply(async move {
            let append = Append {
                stream: stream?,
                offset,
                records,
            };
            match session {
                Some(session) => append.send(&session, &plugin).await,
                None => DrySession::new(&guards, &plugin)?.append(append, now).await,
            }
        });
        let appended = appended.await?.map_err(AppendError::Failed).flatten();
        let item = match &appended {
            Ok(_) => Item::Applied,
            Err(AppendError::Unknown(_)) => Item::Unknown,
            Err(error) => Item::Rejected(error.to_string()),
        };
        self.record_write(APPEND, &item);
        Ok(appended)
    }

    /// Checks that the plugin may write to a canonical name.
    fn check_scope(&self, name: &str) -> Result<(), CallError> {
        let registry = &self.stream_names().registry;
        let covers = |prefix: &String| name.starts_with(&registry.canonical(prefix));
        let reason = if is_internal(name) {
            format!("{name} is reserved for PicoMQ's internal streams")
        } else if !self.append_prefixes.iter().any(covers) {
            format!("the job may not write to {name}; that needs the grant `records.append:{name}`")
        } else {
            return Ok(());
        };
        Err(CallError::new(ErrorKind::Denied, reason))
    }

    /// A write is progress, but does not count towards `effects`: a pass would repeat it in every round.
    fn record_write(&self, command: &'static str, item: &Item) {
        self.notes.answers(command, &[item.label()]);
        self.guards
            .backend
            .count(&self.plugin, command, item.label());
        if *item == Item::Applied {
            self.advanced.store(true, Ordering::Relaxed);
            self.guards.applied_commands.fetch_add(1, Ordering::Relaxed);
        }
    }
}

pub(super) struct Create {
    /// In its canonical form.
    pub(super) name: String,
    /// An error if a new stream cannot have the name. An existing one may.
    pub(super) route: Result<Route, CallError>,
    pub(super) content_type: String,
    header: HeaderValue,
}

impl Create {
    fn existing(&self, state: &State) -> Result<Option<StreamId>, CallError> {
        Ok(describe(state, &self.name)?.and_then(|found| found.partitions.first().copied()))
    }

    pub(super) fn effect(&self) -> Effect {
        Effect::new(CREATE, format!("{} ({})", self.name, self.content_type))
    }

    async fn send<B: Backend>(
        &self,
        session: &ApiSession<B>,
        plugin: &str,
    ) -> Result<StreamId, CallFailure> {
        let backend = &session.guards.backend;
        let route = self.route.clone()?;
        session.verify_cluster().await?;
        let _live = backend.begin(plugin, self.effect())?;
        let created = session
            .limited(session.api.create(&route, self.header.clone()))
            .await?;
        created.ok_or_else(|| CallError::new(ErrorKind::Timeout, TIMED_OUT))??;
        let found = self.existing(&backend.fresh().await?.state)?;
        let missing = || {
            format!(
                "{} is not in the log after the request to create it",
                self.name
            )
        };
        Ok(found.ok_or_else(|| CallError::new(ErrorKind::Unavailable, missing()))?)
    }
}

pub(super) struct Append {
    pub(super) stream: NamedStream,
    pub(super) offset: u64,
    pub(super) records: Vec<NewRecord>,
}

impl Append {
    pub(super) fn effect(&self) -> Effect {
        let end = self.offset.saturating_add(self.records.len() as u64);
        Effect::new(
            APPEND,
            format!("{} from offset {} to {end}", self.stream, self.offset),
        )
    }

    /// The outer error means that no request was sent.
    async fn send<B: Backend>(
        self,
        session: &ApiSession<B>,
        plugin: &str,
    ) -> Result<Appended, CallFailure> {
        let backend = &session.guards.backend;
        session.verify_cluster().await?;
        let view = backend.fresh().await?;
        let (route, _) = self.stream.resolve(&view.state)?;
        let batch = RecordFormat::of(&view.state, &self.stream.name).encode(&self.records)?;
        let _live = backend.begin(plugin, self.effect())?;
        let request = session.api.append(&route, &view.state, self.offset, batch);
        let unknown = |reason: &str| Ok(Err(AppendError::Unknown(reason.to_owned())));
        let end = match session.limited(request).await? {
            Some(Ok(end)) => end,
            Some(Err(error)) => return Ok(Err(error)),
            None => return unknown(TIMED_OUT),
        };
        // The name may have been given to a new stream meanwhile.
        match backend.fresh().await {
            Ok(view) if self.stream.resolve(&view.state).is_ok() => Ok(Ok(end)),
            Ok(_) => unknown("the stream was deleted during the append"),
            Err(_) => unknown("the log cannot confirm which stream received the records"),
        }
    }
}
