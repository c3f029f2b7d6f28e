//! The steps shared by reads, trims and deletes that go through PicoMQ's API.
//!
//! The API goes by name and has no precondition. So each request is checked against a fresh
//! view just before it is sent, is sent once, and counts only if the log then shows it.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use aedile_engine::Call;
use aedile_engine::wit::{Answer, CallError, ErrorKind, HostError};
use aedile_guard::backend::{Backend, BackendError};
use aedile_guard::{Guards, Item};
use aedile_outbound::PicomqApi;
use aedile_outbound::picomq::{Refusal, Route};
use aedile_state::{Mode, Registry, State, Stream};
use reqwest::Url;

use crate::host::PluginHost;

pub(super) const TIMED_OUT: &str = "timed out waiting for PicoMQ";
const POSTPONED: &str = "this tick's time for PicoMQ's API is used up; the next one continues";

/// The time limit for one request.
const REQUEST: Duration = Duration::from_secs(5);

/// How long one tick keeps starting attempts. Half of the default `wall` limit.
const PER_TICK: Duration = Duration::from_secs(30);

impl<B: Backend> PluginHost<B> {
    /// Makes one attempt per item, in order, each as a task of the term. If one can succeed only later,
    /// the others are still made, and the call then fails as unavailable.
    pub(crate) async fn attempt_each<T, F>(
        &self,
        command: &'static str,
        items: Vec<T>,
        attempt: impl Fn(T) -> F,
    ) -> Call<Vec<Answer>>
    where
        F: Future<Output = Result<(), Stop>> + Send + 'static,
    {
        let clock = self.guards.backend.clock();
        let deadline = *self.api_deadline.get_or_init(|| clock.boot() + PER_TICK);
        if clock.boot() >= deadline {
            return Ok(Err(HostError::Unavailable(POSTPONED.to_owned())));
        }
        let mut answers = Vec::with_capacity(items.len());
        let mut postponed = None;
        for item in items {
            let item = if clock.boot() < deadline {
                self.run_attempt(command, attempt(item)).await?
            } else {
                Ok(Attempted::Answered(Item::Rejected(POSTPONED.to_owned())))
            };
            match item {
                Ok(Attempted::Answered(item)) => answers.push(self.answer(command, item)),
                Ok(Attempted::Postponed(reason)) => postponed = postponed.or(Some(reason)),
                Err(error) => return Ok(Err(error)),
            }
        }
        Ok(postponed.map_or(Ok(answers), |reason| Err(HostError::Unavailable(reason))))
    }

    /// Counts the result inside the task, which finishes even if the tick is cancelled.
    async fn run_attempt(
        &self,
        command: &'static str,
        attempt: impl Future<Output = Result<(), Stop>> + Send + 'static,
    ) -> Call<Attempted> {
        let guards = self.guards.clone();
        let plugin = self.plugin.clone();
        self.tracked(async move {
            let item = match attempt.await {
                Ok(()) => {
                    guards.applied_commands.fetch_add(1, Ordering::Relaxed);
                    Item::Applied
                }
                Err(Stop::Item(item)) => item,
                Err(Stop::Later(reason)) => return Ok(Attempted::Postponed(reason)),
                Err(Stop::Call(error)) => return Err(error),
            };
            guards.backend.count(&plugin, command, item.label());
            Ok(Attempted::Answered(item))
        })
        .await
    }

    /// Fails in a cluster that can have no streams.
    pub(super) fn require_streams(&self) -> Result<(), CallError> {
        if !Mode::of(&self.view.state).has_streams() {
            return Err(CallError::new(
                ErrorKind::Unsupported,
                "a standalone cluster has no streams",
            ));
        }
        Ok(())
    }

    /// Fails if no API is configured. `task` describes what needs it.
    pub(super) fn require_api(&self, task: &str) -> Result<(), CallError> {
        self.require_streams()?;
        if self.guards.services.picomq.is_some() || self.guards.assumptions.is_configured {
            return Ok(());
        }
        let message = format!("{task} needs PicoMQ's API; set --picomq-url on every node");
        Err(CallError::new(ErrorKind::NotConfigured, message))
    }

    /// Access to the API. `None` in a dry run, or if no API is configured.
    pub(crate) fn api_session(&self) -> Option<ApiSession<B>> {
        let api = self.guards.services.picomq.clone()?;
        let guards = self.guards.clone();
        (!guards.backend.is_dry_run()).then_some(ApiSession { guards, api })
    }
}

enum Attempted {
    Answered(Item),
    Postponed(String),
}

/// Why an attempt ends early.
pub(crate) enum Stop {
    Item(Item),
    /// It is valid, but cannot succeed yet for this reason.
    Later(String),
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

/// PicoMQ's API within one term.
pub(crate) struct ApiSession<B> {
    pub(crate) guards: Arc<Guards<B>>,
    pub(crate) api: PicomqApi,
}

impl<B: Backend> ApiSession<B> {
    /// Returns the stream's URL and end offset at its owner, after checking the cluster's
    /// identity and that the owner's offsets agree with the catalog. That end offset includes
    /// the write-ahead log, so it can be beyond the catalog's.
    pub(crate) async fn locate(
        &self,
        route: &Route,
        stream: &Stream,
        state: &State,
    ) -> Result<(Url, u64), Stop> {
        self.verify_cluster().await?;
        let inspected = self.limited(self.api.inspect(route, state)).await?;
        let (url, offsets) = inspected.ok_or_else(|| Refusal::Stream(TIMED_OUT.to_owned()))??;
        compare(stream, &offsets)?;
        Ok((url, offsets.end))
    }

    /// Proves that the API writes to this database's log. It does not name its cluster, and
    /// another one, such as the original of a cloned database, can have the same streams.
    pub(crate) async fn verify_cluster(&self) -> Result<(), Stop> {
        if self.api.is_verified()? {
            return Ok(());
        }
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

    /// Runs a request within the term's authority. `None` if it timed out.
    pub(crate) async fn limited<T>(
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
