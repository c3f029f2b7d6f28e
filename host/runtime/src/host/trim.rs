//! Trims, through the log or through the stream's owner.

use std::sync::Arc;

use aedile_engine::Call;
use aedile_engine::wit::{Answer, Trim};
use aedile_log::View;
use aedile_state::{Command, Registry, Stream, StreamId};

use super::picomq::{ApiSession, Stop};
use super::{PluginHost, destructive};
use crate::backend::Backend;
use crate::backend::picomq::{Refusal, Route};
use crate::backend::services::LOG_TRIM_WARNING;
use crate::control::compat::require_confirmed;
use crate::guard::Item;

const COMMAND: &str = "TrimStream";

impl<B: Backend> PluginHost<B> {
    pub(super) async fn trim(&self, trims: Vec<Trim>) -> Call<Vec<Answer>> {
        if self.guards.services.picomq.is_none() {
            let answers = self.checked(COMMAND, trims, destructive::trim).await?;
            if answers
                .iter()
                .flatten()
                .any(|answer| matches!(answer, Answer::Applied))
            {
                tracing::warn!(plugin = &*self.plugin, "{LOG_TRIM_WARNING}");
            }
            return Ok(answers);
        }
        let names = &self.stream_names().registry;
        let Some(session) = self.api_session().map(Arc::new) else {
            // A dry run makes the same checks of the catalog, and sends no requests.
            return self
                .checked(COMMAND, trims, |view, trim| Ok(check(view, names, trim)?.0))
                .await;
        };
        let attempt = |trim| Attempt {
            session: session.clone(),
            names: names.clone(),
            trim,
        };
        self.attempt_each(COMMAND, trims, |trim| attempt(trim).run())
            .await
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

/// One trim through the API.
struct Attempt<B> {
    session: Arc<ApiSession<B>>,
    names: Arc<Registry>,
    trim: Trim,
}

impl<B: Backend> Attempt<B> {
    async fn run(self) -> Result<(), Stop> {
        let (view, route, stream) = self.recheck().await?;
        let target = self.trim.start_offset;
        if stream.start_offset == target {
            return Err(Stop::Item(Item::Redundant));
        }
        let url = self.session.locate(&route, &stream, &view.state).await?;
        if self.send(&route, &url, target).await? < Some(target) {
            return Err(Stop::Item(Item::Unknown));
        }
        Ok(())
    }

    /// Checks name, stream id, epoch and holds against a view that has caught up.
    async fn recheck(&self) -> Result<(Arc<View>, Route, Stream), Stop> {
        let view = self.session.guards.backend.fresh().await?;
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
            .session
            .limited(self.session.api.trim(url.clone(), offset))
            .await?
            .transpose()?
            .flatten();
        let view = self.session.guards.backend.fresh().await?;
        let logged = view
            .state
            .stream(StreamId(self.trim.id))
            .map(|stream| stream.start_offset);
        // PicoMQ answers only after the trim is in its log.
        if logged.is_some() && logged < confirmed.min(Some(offset)) {
            return Err(self.session.api.mark_foreign().into());
        }
        Ok(logged)
    }
}
