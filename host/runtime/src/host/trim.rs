//! Trims, through the log or through the stream's owner.
//!
//! PicoMQ's API goes by name and has no precondition. So each request is checked against a
//! fresh view just before it is sent, is sent once, and counts only if the log then shows it.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use aedile_engine::Call;
use aedile_engine::wit::{Answer, HostError, Trim};
use aedile_log::View;
use aedile_state::{Command, Registry, Stream, StreamId};

use super::{PluginHost, destructive};
use crate::backend::picomq::{PicomqApi, Refusal, Route};
use crate::backend::services::{LOG_TRIM_WARNING, TrimRoute};
use crate::backend::{Backend, BackendError};
use crate::control::compat::require_confirmed;
use crate::guard::{Guards, Item};

const COMMAND: &str = "TrimStream";
const TIMED_OUT: &str = "timed out waiting for PicoMQ";

/// The time limit for one request.
const REQUEST: Duration = Duration::from_secs(5);

/// How long one tick keeps starting trims. Half of the default `wall` limit.
const PER_TICK: Duration = Duration::from_secs(30);

impl<B: Backend> PluginHost<B> {
    pub(super) async fn trim(&self, trims: Vec<Trim>) -> Call<Vec<Answer>> {
        match &self.guards.trims {
            TrimRoute::Log => {
                let answers = self.checked(COMMAND, trims, destructive::trim).await?;
                if answers
                    .iter()
                    .flatten()
                    .any(|answer| matches!(answer, Answer::Applied))
                {
                    tracing::warn!(plugin = &*self.plugin, "{LOG_TRIM_WARNING}");
                }
                Ok(answers)
            }
            TrimRoute::SimulatedApi => {
                let names = &self.stream_names().registry;
                self.checked(COMMAND, trims, |view, trim| Ok(check(view, names, trim)?.0))
                    .await
            }
            TrimRoute::Api(api) => self.trim_through(api, trims).await,
        }
    }

    async fn trim_through(&self, api: &PicomqApi, trims: Vec<Trim>) -> Call<Vec<Answer>> {
        const POSTPONED: &str = "this tick's time for trims is used up; the next one continues";
        let clock = self.guards.backend.clock();
        let deadline = *self.trim_deadline.get_or_init(|| clock.boot() + PER_TICK);
        if clock.boot() >= deadline {
            return Ok(Err(HostError::Unavailable(POSTPONED.to_owned())));
        }
        let names = &self.stream_names().registry;
        let mut answers = Vec::with_capacity(trims.len());
        for trim in trims {
            let item = if clock.boot() < deadline {
                let attempt = Attempt {
                    guards: self.guards.clone(),
                    api: api.clone(),
                    names: names.clone(),
                    trim,
                };
                self.tracked(attempt.run()).await?
            } else {
                Ok(Item::Rejected(POSTPONED.to_owned()))
            };
            match item {
                Ok(item) => answers.push(self.answer(COMMAND, item)),
                Err(error) => return Ok(Err(error)),
            }
        }
        Ok(Ok(answers))
    }
}

/// Checks a trim against the catalog. Returns the command that the owner would append.
fn check(view: &View, names: &Registry, trim: Trim) -> Result<(Command, Route), String> {
    require_confirmed(&view.state)?;
    let command = destructive::trim_by_owner(view, trim)?;
    let id = StreamId(trim.id);
    let name = names
        .name(id)
        .ok_or_else(|| format!("stream {id} has no name, and PicoMQ trims by name"))?;
    Ok((command, Route::of(&view.state, name, id)?))
}

/// Why an attempt ends early.
enum Stop {
    Item(Item),
    Call(BackendError),
}

impl From<BackendError> for Stop {
    fn from(error: BackendError) -> Self {
        Self::Call(error)
    }
}

impl From<Refusal> for Stop {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Stream(reason) => Self::Item(Item::Rejected(reason)),
            Refusal::Cluster(reason) => Self::Call(BackendError::Unavailable(reason)),
        }
    }
}

/// One trim through the API.
struct Attempt<B> {
    guards: Arc<Guards<B>>,
    api: PicomqApi,
    names: Arc<Registry>,
    trim: Trim,
}

impl<B: Backend> Attempt<B> {
    async fn run(self) -> Result<Item, BackendError> {
        match self.steps().await {
            Ok(()) => {
                self.guards
                    .counters
                    .commands
                    .fetch_add(1, Ordering::Relaxed);
                Ok(Item::Applied)
            }
            Err(Stop::Item(item)) => Ok(item),
            Err(Stop::Call(error)) => Err(error),
        }
    }

    async fn steps(&self) -> Result<(), Stop> {
        let verified = self.api.is_verified()?;
        let (view, route, stream) = self.recheck().await?;
        let target = self.trim.start_offset;
        if stream.start_offset == target {
            return Err(Stop::Item(Item::Redundant));
        }
        if !verified {
            self.verify_cluster().await?;
        }
        let inspected = self.limited(self.api.inspect(&route, &view.state)).await?;
        let (url, offsets) = inspected.ok_or_else(|| Refusal::Stream(TIMED_OUT.to_owned()))??;
        compare(&stream, &offsets)?;
        if self.send(&route, &url, target).await? < Some(target) {
            return Err(Stop::Item(Item::Unknown));
        }
        Ok(())
    }

    /// Proves that the API writes to this database's log. It does not name its cluster, and
    /// another one, such as the original of a cloned database, can have the same streams.
    async fn verify_cluster(&self) -> Result<(), Stop> {
        let mut nonce = [0; 16];
        self.guards.backend.clock().random(&mut nonce);
        let probe = Route::probe(nonce);
        self.limited(self.api.create_probe(&probe))
            .await?
            .ok_or_else(|| Refusal::Cluster(TIMED_OUT.to_owned()))??;
        let view = self.guards.backend.fresh().await?;
        let delete = self.api.delete_probe(&probe, &view.state);
        if self.limited(delete).await? != Some(true) {
            tracing::warn!(
                stream = probe.name(),
                "could not delete the empty probe stream"
            );
        }
        if !Registry::contains(&view.state, probe.name()) {
            return Err(self.api.mark_foreign().into());
        }
        self.api.mark_verified();
        Ok(())
    }

    /// Checks name, stream id, epoch and holds against a view that has caught up.
    async fn recheck(&self) -> Result<(Arc<View>, Route, Stream), Stop> {
        let view = self.guards.backend.fresh().await?;
        let (_, route) = check(&view, &self.names, self.trim).map_err(Refusal::Stream)?;
        let stream = destructive::at_epoch(&view.state, self.trim.id, self.trim.epoch)
            .map_err(Refusal::Stream)?;
        Ok((view, route, stream))
    }

    /// Sends one request. Returns the start offset in the log afterwards, if the stream exists.
    async fn send(
        &self,
        route: &Route,
        url: &reqwest::Url,
        offset: u64,
    ) -> Result<Option<u64>, Stop> {
        if self.recheck().await?.1 != *route {
            return Err(Refusal::Stream("the stream's partition has changed".to_owned()).into());
        }
        let confirmed = self
            .limited(self.api.trim(url.clone(), offset))
            .await?
            .transpose()?
            .flatten();
        let view = self.guards.backend.fresh().await?;
        let logged = view
            .state
            .stream(StreamId(self.trim.id))
            .map(|stream| stream.start_offset);
        // PicoMQ answers only after the trim is in its log.
        if logged.is_some() && logged < confirmed.min(Some(offset)) {
            return Err(self.api.mark_foreign().into());
        }
        Ok(logged)
    }

    /// Runs a request within the term's authority. `None` if it timed out.
    async fn limited<T>(
        &self,
        request: impl Future<Output = T>,
    ) -> Result<Option<T>, BackendError> {
        let backend = &self.guards.backend;
        let limit = backend
            .authority()
            .ok_or(BackendError::LeaseLost)?
            .min(REQUEST);
        Ok(backend.clock().timeout(limit, request).await.ok())
    }
}

/// Refuses a stream whose offsets at the owner contradict the catalog.
fn compare(stream: &Stream, owner: &Range<u64>) -> Result<(), Refusal> {
    if owner.start > stream.start_offset || owner.end < stream.end_offset {
        return Err(Refusal::Stream(format!(
            "PicoMQ has offsets {owner:?} for stream {}, but the catalog has {:?}",
            stream.id,
            stream.start_offset..stream.end_offset
        )));
    }
    Ok(())
}
