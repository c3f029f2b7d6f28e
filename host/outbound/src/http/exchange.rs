//! Checks a request's destination, sends it and follows its redirects.

use std::sync::Arc;
use std::time::Duration;

use aedile_clock::{SharedClock, Workers};
use aedile_control::model::error::chain;
use aedile_engine::wit::{CallError, ErrorKind, Exchanged, HttpOptions, Redirects, Response};
use aedile_state::State;
use aedile_storage::with_certificate_remedy;
use reqwest::header::{self, HeaderValue};
use reqwest::{Client, StatusCode, Url};

use super::access::{HttpAccess, Origin, Policy, Route, Rule};
use super::delivery::Delivery;
use super::protected::Protected;
use super::proxy::HttpProxy;
use super::redirect::{LastRedirect, Redirect};
use super::request::{CheckedRequest, Chooser, invalid};
use super::response::receive;
use super::secret::Secrets;

/// The options and limits of one call.
#[derive(Debug)]
pub struct Handling {
    /// The options that the plugin has given.
    pub options: HttpOptions,
    /// How many redirects to follow.
    pub max_redirects: usize,
    /// The largest body of a response.
    pub max_bytes: usize,
    /// The time limit of the whole exchange.
    pub timeout: Duration,
    /// Learns what becomes of each request.
    pub delivery: Delivery,
}

/// A node's HTTP policy for one state of the catalog.
#[derive(Debug)]
pub struct Outbound {
    rules: Vec<Arc<Rule>>,
    proxy: Arc<HttpProxy>,
    protected: Protected,
}

impl Outbound {
    pub(crate) fn new(access: &HttpAccess, picomq: Option<&Url>, state: &State) -> Self {
        let Policy { rules, proxy } = access.policy();
        Self {
            rules,
            proxy,
            protected: Protected::new(picomq, access.admin, state),
        }
    }

    /// Describes the entries that cannot work. Reads their secrets.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let hint = (self.rules.iter()).find_map(|rule| self.proxy.hint(&rule.origin));
        let warnings = self.rules.iter().filter_map(|rule| self.warning(rule));
        warnings.chain(hint.map(str::to_owned)).collect()
    }

    fn warning(&self, rule: &Rule) -> Option<String> {
        let reason = match self.protected.check_name(&rule.origin) {
            Ok(()) => match Secrets::read(&rule.secrets, &rule.origin) {
                Ok(secrets) => secrets.warning()?,
                Err(reason) => reason,
            },
            Err(error) => error.message,
        };
        Some(format!(
            "--http-allow {}={}: {reason}",
            rule.plugin, rule.origin
        ))
    }

    /// Makes the checks that need neither the network nor the secrets. With `assume_listed`,
    /// an empty list accepts any origin; [`Outbound::send`] never does.
    pub fn check(
        &self,
        plugin: &str,
        request: &CheckedRequest,
        assume_listed: bool,
    ) -> Result<(), CallError> {
        let origin = &request.origin;
        self.protected.check_name(origin)?;
        if !(assume_listed && self.rules.is_empty()) {
            let rule = self.rule(plugin, origin)?;
            // Ranges could split an echoed secret into pieces that are not recognised.
            if !rule.secrets.is_empty() && request.headers.contains_key(header::RANGE) {
                return Err(invalid(format!(
                    "jobs may not set the header `range` for {origin}, which has secret headers"
                )));
            }
        }
        if !request.url.username().is_empty() || request.url.password().is_some() {
            return Err(invalid(format!(
                "the URL for {origin} contains a login; use a secret header in --http-allow"
            )));
        }
        Ok(())
    }

    fn rule(&self, plugin: &str, origin: &Origin) -> Result<Arc<Rule>, CallError> {
        self.rules
            .iter()
            .filter(|rule| rule.covers(plugin, origin))
            .max_by_key(|rule| rule.plugin.is_exact())
            .cloned()
            .ok_or_else(|| {
                CallError::new(
                    ErrorKind::UnlistedOrigin,
                    format!(
                        "the origin {origin} is not listed for this job; to allow it, set \
                     --http-allow {plugin}={origin} on every node"
                    ),
                )
            })
    }

    /// Sends a request that passed [`Outbound::check`]. `has_lease` is asked before each hop.
    pub async fn send(
        &self,
        plugin: &str,
        mut request: CheckedRequest,
        handling: &Handling,
        last_redirect: &LastRedirect,
        clock: &SharedClock,
        has_lease: impl Fn() -> bool,
    ) -> Result<Exchanged, CallError> {
        last_redirect.resume(&mut request);
        let timeout = handling.timeout;
        let origin = request.origin.clone();
        let rule = self.rule(plugin, &origin)?;
        let exchange = async {
            let mut secrets = blocking(clock.workers(), move || {
                Secrets::read(&rule.secrets, &rule.origin)
                    .map_err(|reason| failed(&rule.origin, &reason))
            })
            .await?;
            secrets.proxy_logins = self.proxy.logins();
            if let Some(url) = secrets.url.as_ref()
                && request.chooser == Chooser::Plugin
                && request.url.path() == "/"
                && request.url.query().is_none()
            {
                request.url = url.clone();
            }
            let exchange = Exchange {
                outbound: self,
                plugin,
                secrets: &secrets,
                handling,
                has_lease,
                clock,
            };
            let received = match handling.options.redirects {
                Redirects::Follow => exchange.follow(request).await,
                Redirects::Manual => {
                    let response = exchange.single(request, last_redirect).await;
                    response.map(|response| Exchanged {
                        response,
                        redirected_to: Vec::new(),
                    })
                }
            };
            received.map_err(|error| CallError::new(error.kind, secrets.mask_text(error.message)))
        };
        clock.timeout(timeout, exchange).await.map_err(|_| {
            CallError::new(
                ErrorKind::Timeout,
                format!(
                    "no complete response from {origin} within {} ms{}",
                    timeout.as_millis(),
                    self.route_note(&origin)
                ),
            )
        })?
    }

    /// Resolves the origin or its proxy, and returns a client for those addresses, unless one is protected.
    async fn client(&self, rule: Arc<Rule>, workers: Workers) -> Result<Client, CallError> {
        let (protected, note) = (self.protected.clone(), self.route_note(&rule.origin));
        let proxy = self.proxy.server(&rule.origin).cloned();
        blocking(workers, move || {
            let origin = &rule.origin;
            // Behind a proxy, a node may be unable to resolve outside names, or slow to find that out.
            if proxy.is_some() && protected.has_port_of(origin) {
                let addresses = rule.listed.socket_addrs(|| None).unwrap_or_default();
                protected.check_addresses(origin, &addresses)?;
            }
            let (peer, url) = (proxy.as_ref())
                .map_or((origin, &rule.listed), |proxy| (&proxy.origin, &proxy.url));
            let addresses = url
                .socket_addrs(|| None)
                .map_err(|error| unreachable(origin, &format!("{error}{note}")))?;
            protected.check_addresses(peer, &addresses)?;
            rule.client(Route { proxy, addresses })
                .map_err(|reason| failed(origin, &reason))
        })
        .await
    }

    /// Ends the error of a request that got no response.
    fn route_note(&self, origin: &Origin) -> String {
        match (self.proxy.server(origin), self.proxy.hint(origin)) {
            (Some(proxy), _) => format!(" ({})", proxy.note()),
            (None, Some(hint)) => format!("; {hint}"),
            (None, None) => String::new(),
        }
    }
}

/// One call in progress.
struct Exchange<'a, L> {
    outbound: &'a Outbound,
    plugin: &'a str,
    secrets: &'a Secrets,
    handling: &'a Handling,
    has_lease: L,
    clock: &'a SharedClock,
}

impl<L: Fn() -> bool> Exchange<'_, L> {
    /// Returns the first response that is not a redirect.
    async fn follow(&self, mut request: CheckedRequest) -> Result<Exchanged, CallError> {
        let (first, limit) = (request.origin.clone(), self.handling.max_redirects);
        let mut redirected_to = Vec::new();
        for _ in 0..=limit {
            let origin = request.origin.clone();
            let response = self.hop(&request).await?;
            let Some(location) = location(&response) else {
                let response = self.receive(response, &origin).await?;
                return Ok(Exchanged {
                    response,
                    redirected_to,
                });
            };
            let redirect = Redirect::new(request, response.status(), &location, self.secrets)?;
            redirected_to.push(redirect.shown.into());
            request = redirect.next;
            self.outbound
                .check(self.plugin, &request, false)
                .map_err(|error| {
                    CallError::new(
                        error.kind,
                        format!("redirect from {origin}: {}", error.message),
                    )
                })?;
        }
        Err(CallError::new(
            ErrorKind::LimitExceeded,
            format!("the request to {first} was redirected more than {limit} times"),
        ))
    }

    /// Returns the first response, and remembers it if the plugin could follow it.
    async fn single(
        &self,
        request: CheckedRequest,
        last: &LastRedirect,
    ) -> Result<Response, CallError> {
        let received = self.hop(&request).await?;
        let (status, location) = (received.status(), location(&received));
        let mut response = self.receive(received, &request.origin).await?;
        if let Some(location) = location.filter(|location| request.target(location).is_some()) {
            let redirect = Redirect::new(request, status, &location, self.secrets)?;
            for header in &mut response.headers {
                if header.name == "location" && redirect.is_hidden() {
                    header.value = redirect.shown.to_string();
                }
            }
            last.set(redirect);
        }
        Ok(response)
    }

    async fn receive(
        &self,
        response: reqwest::Response,
        origin: &Origin,
    ) -> Result<Response, CallError> {
        let status = response.status().as_u16();
        let received = receive(response, origin, self.secrets, self.handling).await;
        // A proxy that refuses a request may close the connection before its page has been read.
        received.map_err(|mut error| {
            if let Some(proxy) = self.outbound.proxy.server(origin)
                && error.kind == ErrorKind::Unavailable
            {
                error.message += &format!(" (status {status}, {})", proxy.note());
            }
            error
        })
    }

    async fn hop(&self, request: &CheckedRequest) -> Result<reqwest::Response, CallError> {
        let (outbound, origin) = (self.outbound, &request.origin);
        let rule = outbound.rule(self.plugin, origin)?;
        let client = outbound.client(rule, self.clock.workers()).await?;
        if !(self.has_lease)() {
            return Err(failed(origin, "the lease has ended"));
        }
        let pending = self.handling.delivery.begin(&request.method);
        let built = build(request, self.secrets, self.handling);
        let response = pending.during(self.execute(&client, built, origin)).await?;
        pending.answered(response.status().as_u16());
        match outbound.proxy.server(origin) {
            Some(proxy) if response.status() == StatusCode::PROXY_AUTHENTICATION_REQUIRED => {
                let reason = format!("the proxy {} needs a valid login", proxy.origin);
                Err(unreachable(origin, &reason))
            }
            _ => Ok(response),
        }
    }

    async fn execute(
        &self,
        client: &Client,
        request: reqwest::Request,
        origin: &Origin,
    ) -> Result<reqwest::Response, CallError> {
        #[cfg(feature = "simulation")]
        if let Some(response) = super::simulation::send(self.clock, &request) {
            return (response.await).ok_or_else(|| failed(origin, "the connection was closed"));
        }
        let sent = client.execute(request).await;
        sent.map_err(|error| transport(origin, error, &self.outbound.route_note(origin)))
    }
}

fn build(request: &CheckedRequest, secrets: &Secrets, handling: &Handling) -> reqwest::Request {
    let mut built = reqwest::Request::new(request.method.clone(), request.url.clone());
    let headers = built.headers_mut();
    headers.clone_from(&request.headers);
    // A part of a compressed body cannot be decompressed.
    if handling.options.decompress && !headers.contains_key(header::RANGE) {
        let accepted = HeaderValue::from_static("gzip, deflate");
        headers.entry(header::ACCEPT_ENCODING).or_insert(accepted);
    }
    if request.chooser != Chooser::OtherOrigin && !secrets.is_empty() {
        // This replaces the plugin's headers of the same names.
        headers.extend(secrets.headers.clone());
        headers.insert(
            header::ACCEPT_ENCODING,
            HeaderValue::from_static("identity"),
        );
    }
    if !request.method.is_safe() || !request.body.is_empty() {
        // Many servers require a length even for an empty body.
        headers.insert(header::CONTENT_LENGTH, request.body.len().into());
        *built.body_mut() = Some(request.body.clone().into());
    }
    built
}

/// The target of a redirect.
fn location(response: &reqwest::Response) -> Option<String> {
    let location = response.headers().get(header::LOCATION)?;
    match response.status().as_u16() {
        301..=303 | 307 | 308 => Some(String::from_utf8_lossy(location.as_bytes()).into_owned()),
        _ => None,
    }
}

/// Runs work that changes nothing, so it may outlive a cancelled request.
pub(super) async fn blocking<T: Send + 'static>(
    workers: Workers,
    work: impl FnOnce() -> Result<T, CallError> + Send + 'static,
) -> Result<T, CallError> {
    workers
        .run(work)
        .await
        .map_err(|error| CallError::new(ErrorKind::Unavailable, error.to_string()))?
}

fn transport(origin: &Origin, error: reqwest::Error, note: &str) -> CallError {
    let describe = if error.is_connect() {
        unreachable
    } else {
        failed
    };
    let reason = with_certificate_remedy(chain(&error.without_url()), "SSL_CERT_FILE");
    describe(origin, &(reason + note))
}

/// Nothing was sent, so a library may retry with any method.
fn unreachable(origin: &Origin, reason: &str) -> CallError {
    failed(origin, &format!("cannot connect: {reason}"))
}

/// The Python SDK chooses an exception by the first words of `reason`, such as `cannot connect`.
pub(super) fn failed(origin: &Origin, reason: &str) -> CallError {
    CallError::new(
        ErrorKind::Unavailable,
        format!("the request to {origin} failed: {reason}"),
    )
}
