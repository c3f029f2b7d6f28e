//! Implements the `http` interface.

use std::time::Duration;

use aedile_control::model::not_exercised::{DataSource, NotExercised};
use aedile_engine::wit::{
    CallError, ErrorKind, Exchanged, HttpOptions, Redirects, Request, Response,
};
use aedile_engine::{Fatal, Reply};
use aedile_guard::Item;
use aedile_guard::backend::{Backend, Dry, Effect, Evidence, fingerprint};
pub(super) use aedile_outbound::http::LastRedirect;
use aedile_outbound::http::{CheckedRequest, Delivery, HTTP_REQUEST, Handling, decode_scripted};

use super::PluginHost;
use super::notes::{CallRecord, Impact};
use super::outside::{DryAnswer, Needs, Returned, Service};

const SEND_REDIRECTS: usize = 5;
/// The limit of the standard `fetch`.
const EXCHANGE_REDIRECTS: usize = 20;

/// One request.
struct Http {
    handling: Handling,
    is_accepted: bool,
}

impl Http {
    fn new(
        request: &Request,
        options: HttpOptions,
        max_redirects: usize,
        max_bytes: usize,
        delivery: &Delivery,
    ) -> Self {
        let timeout = Duration::from_millis(request.timeout_ms.into());
        Self {
            handling: Handling {
                options,
                max_redirects,
                max_bytes,
                timeout,
                delivery: delivery.clone(),
            },
            is_accepted: false,
        }
    }
}

impl<B: Backend> PluginHost<B> {
    pub(crate) async fn send_http(&self, request: Request, max_bytes: usize) -> Reply<Response> {
        let options = HttpOptions {
            redirects: Redirects::Follow,
            decompress: false,
        };
        let mut http = Http::new(
            &request,
            options,
            SEND_REDIRECTS,
            max_bytes,
            &self.notes.delivery,
        );
        let result = self.call_service(&mut http, request).await?;
        Ok(result.map(|exchanged| exchanged.response))
    }

    pub(crate) async fn exchange_http(
        &self,
        request: Request,
        options: HttpOptions,
        max_bytes: usize,
    ) -> Reply<Exchanged> {
        let mut http = Http::new(
            &request,
            options,
            EXCHANGE_REDIRECTS,
            max_bytes,
            &self.notes.delivery,
        );
        self.call_service(&mut http, request).await
    }
}

impl Service for Http {
    type Request = Request;
    type Checked = CheckedRequest;
    type Response = Exchanged;
    type Error = CallError;

    fn check<B: Backend>(
        &mut self,
        host: &PluginHost<B>,
        request: Request,
    ) -> Result<CheckedRequest, CallError> {
        let (request, services) = (CheckedRequest::new(request)?, &host.guards.services);
        let outbound = services.outbound(&host.view.state);
        outbound.check(
            &host.plugin,
            &request,
            host.guards.assumptions.is_configured,
        )?;
        self.is_accepted = true;
        Ok(request)
    }

    fn needs(_: &CheckedRequest) -> Needs {
        Needs::MetadataInUse
    }

    fn is_unrepeatable(request: &CheckedRequest) -> bool {
        request.is_post_or_patch()
    }

    async fn send<B: Backend>(
        &mut self,
        host: &PluginHost<B>,
        request: CheckedRequest,
    ) -> Reply<Exchanged> {
        let backend = &host.guards.backend;
        let outbound = host.guards.services.outbound(&backend.latest().state);
        let has_lease = || backend.authority().is_some();
        let exchange = outbound.send(
            &host.plugin,
            request,
            &self.handling,
            &host.redirect,
            backend.clock(),
            has_lease,
        );
        Ok(exchange.await)
    }

    /// Answers from the script, or else with an empty success.
    async fn simulate<B: Backend>(
        &mut self,
        _: &PluginHost<B>,
        dry: &Dry,
        request: CheckedRequest,
    ) -> Result<DryAnswer<Returned<Self>>, Fatal> {
        let effect =
            Some(Effect::new(HTTP_REQUEST, request.describe()).content(&request.payload()));
        if let Some(result) = scripted(dry, &request, &self.handling) {
            let evidence = Evidence::None;
            return Ok(DryAnswer {
                result,
                effect,
                evidence,
            });
        }
        let reason = if dry.is_test() {
            "every request got an empty 200 response; `plugin test --responses` scripts others"
        } else {
            "a dry run gives every request an empty 200 response"
        };
        let gap = NotExercised::new(DataSource::Http, reason);
        Ok(DryAnswer {
            result: Ok(direct(Response {
                status: 200,
                headers: Vec::new(),
                body: Vec::new(),
            })),
            effect,
            evidence: Evidence::Invented(gap, fingerprint(request.subject().as_bytes())),
        })
    }

    async fn refuse(&mut self, reason: String) -> CallError {
        CallError::new(ErrorKind::Unavailable, reason)
    }

    fn entries(&mut self, result: Option<&Returned<Self>>) -> impl Iterator<Item = CallRecord> {
        let (answer, impact) = match result {
            Some(Ok(_)) => (Item::APPLIED, Impact::Change),
            _ if self.is_accepted => (Item::UNKNOWN, Impact::Attempt),
            _ => (Item::REJECTED, Impact::Attempt),
        };
        std::iter::once(CallRecord::new(HTTP_REQUEST, answer, impact))
    }
}

/// A dry run follows no redirect.
fn direct(response: Response) -> Exchanged {
    Exchanged {
        response,
        redirected_to: Vec::new(),
    }
}

/// The result of a request in a plugin test that has a script.
fn scripted(dry: &Dry, request: &CheckedRequest, handling: &Handling) -> Option<Returned<Http>> {
    let max_bytes = handling.max_bytes;
    let scripted = dry.with_world(|world| {
        let responses = world.responses.as_mut()?;
        let result = responses.answer(request);
        Some(result.ok_or_else(|| responses.describe(request)))
    });
    let scripted = scripted?;
    match &scripted {
        Ok(Ok(response)) => handling
            .delivery
            .begin(&request.method)
            .answered(response.status),
        Ok(Err(error)) if error.kind == ErrorKind::Timeout => {
            handling.delivery.begin(&request.method);
        }
        _ => {}
    }
    Some(match scripted {
        Ok(Ok(response)) if response.body.len() > max_bytes => {
            let text = format!("the scripted response exceeds the limit of {max_bytes} bytes");
            Err(CallError::new(ErrorKind::ResponseTooLarge, text))
        }
        Ok(Ok(response)) => decode_scripted(response, request, handling).map(direct),
        Ok(Err(error)) => Err(error),
        Err(request) => {
            let text = format!("--responses has no response for {request}");
            dry.note_unscripted(request);
            Err(CallError::new(ErrorKind::Unavailable, text))
        }
    })
}
