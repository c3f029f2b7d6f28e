//! Implements the `http` interface.

use std::time::Duration;

use aedile_engine::Reply;
use aedile_engine::wit::{Request, Response};

use crate::backend::http::{CheckedRequest, HTTP_REQUEST};
use crate::backend::{Backend, BackendError, Mode};
use crate::guard::Item;
use crate::host::PluginHost;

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
            if backend.begin(&plugin, request.effect())? == Mode::Simulated {
                return Ok(Response {
                    status: 200,
                    headers: Vec::new(),
                    body: Vec::new(),
                });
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
