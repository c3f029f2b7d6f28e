//! Implements the `http` interface.

use std::time::Duration;

use aedile_engine::Reply;
use aedile_engine::wit::{CallError, ErrorKind, Request, Response};

use crate::backend::http::{CheckedRequest, HTTP_REQUEST};
use crate::backend::{Backend, BackendError, Dry};
use crate::guard::Item;
use crate::host::PluginHost;
use crate::model::not_exercised::{DataSource, NotExercised};

impl<B: Backend> PluginHost<B> {
    pub(crate) async fn send_http(&self, request: Request, max_bytes: usize) -> Reply<Response> {
        let timeout = Duration::from_millis(request.timeout_ms.into());
        let services = &self.guards.services;
        let checked = CheckedRequest::new(request).and_then(|request| {
            let outbound = services.outbound(&self.view.state);
            outbound.check(&self.plugin, &request, services.assume_configured)?;
            Ok(request)
        });
        let request = match checked {
            Ok(request) => request,
            Err(error) => {
                self.record_request(&Item::Rejected(error.message.clone()));
                return Ok(Err(error));
            }
        };
        let guards = self.guards.clone();
        let plugin = self.plugin.clone();
        let send = async move {
            let backend = &guards.backend;
            let _mode = backend.begin(&plugin, request.effect())?;
            if let Some(dry) = backend.dry() {
                return Ok(simulate(dry, &plugin, &request, max_bytes)?);
            }
            let outbound = guards.services.outbound(&backend.latest().state);
            let has_lease = || backend.authority().is_some();
            let limits = (timeout, max_bytes);
            let exchange = outbound.send(&plugin, request, limits, backend.clock(), has_lease);
            tokio::select! {
                biased;
                () = backend.over() => Err(BackendError::LeaseLost.into()),
                response = exchange => Ok(response?),
            }
        };
        let reply = self.capability(send).await;
        self.record_request(&match reply {
            Ok(Ok(_)) => Item::Applied,
            _ => Item::Unknown,
        });
        reply
    }

    /// A request does not count towards `effects`. It creates no work for other plugins, and a
    /// pass would repeat it in every round.
    fn record_request(&self, item: &Item) {
        self.notes.answers(HTTP_REQUEST, &[item.label()]);
        self.guards
            .backend
            .count(&self.plugin, HTTP_REQUEST, item.label());
    }
}

/// Answers a request of a dry run from its script, or else with an empty success.
fn simulate(
    dry: &Dry,
    plugin: &str,
    request: &CheckedRequest,
    max_bytes: usize,
) -> Result<Response, CallError> {
    let scripted = dry.with_world(|world| {
        let responses = world.responses.as_mut()?;
        Some(
            responses
                .answer(request)
                .ok_or_else(|| responses.describe(request)),
        )
    });
    match scripted {
        Some(Ok(Ok(response))) if response.body.len() > max_bytes => {
            let text = format!("the scripted response exceeds the limit of {max_bytes} bytes");
            Err(CallError::new(ErrorKind::ResponseTooLarge, text))
        }
        Some(Ok(result)) => result,
        Some(Err(request)) => {
            let text = format!("--responses has no response for {request}");
            dry.note_unscripted(request);
            Err(CallError::new(ErrorKind::Unavailable, text))
        }
        None => {
            let reason = if dry.is_test() {
                "every request got an empty 200 response; `plugin test --responses` scripts others"
            } else {
                "a dry run gives every request an empty 200 response"
            };
            let gap = NotExercised::new(DataSource::Http, reason);
            dry.note_invented(plugin, gap, request.subject());
            Ok(Response {
                status: 200,
                headers: Vec::new(),
                body: Vec::new(),
            })
        }
    }
}
