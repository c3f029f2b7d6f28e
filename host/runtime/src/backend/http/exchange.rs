//! Checks a request's destination, sends it and follows its redirects.

use std::sync::Arc;
use std::time::Duration;

use aedile_clock::SharedClock;
use aedile_engine::wit::{CallError, ErrorKind, Header, Response};
use aedile_state::State;
use reqwest::header::{self, HeaderValue};
use reqwest::{Client, Url};

use super::access::{HttpAccess, Origin, Rule, Rules};
use super::protected::Protected;
use super::request::{CheckedRequest, invalid};
use super::secret::Secrets;
use crate::model::error::chain;

const MAX_REDIRECTS: usize = 5;

/// A node's HTTP policy for one state of the catalog.
#[derive(Debug)]
pub(crate) struct Outbound {
    rules: Rules,
    protected: Protected,
}

impl Outbound {
    pub(crate) fn new(access: &HttpAccess, picomq: Option<&Url>, state: &State) -> Self {
        Self {
            rules: access.rules(),
            protected: Protected::new(picomq, access.admin, state),
        }
    }

    /// Describes the entries that cannot work. Reads their secrets.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let warning = |rule: &Arc<Rule>| {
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
        };
        self.rules.iter().filter_map(warning).collect()
    }

    /// Makes the checks that need neither the network nor the secrets. With `assume_listed`,
    /// an empty list accepts any origin; [`Outbound::send`] never does.
    pub(crate) fn check(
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
                    "plugins may not set the header `range` for {origin}, which has secret headers"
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
                        "the origin {origin} is not listed for this plugin; to allow it, set \
                     --http-allow {plugin}={origin} on every node"
                    ),
                )
            })
    }

    /// Sends a request that passed [`Outbound::check`]. `has_lease` is asked before each hop.
    pub(crate) async fn send(
        &self,
        plugin: &str,
        request: CheckedRequest,
        (timeout, max_bytes): (Duration, usize),
        clock: &SharedClock,
        has_lease: impl Fn() -> bool,
    ) -> Result<Response, CallError> {
        let origin = request.origin.clone();
        let rule = self.rule(plugin, &origin)?;
        let exchange = async {
            let secrets = blocking(move || {
                Secrets::read(&rule.secrets, &rule.origin)
                    .map_err(|reason| failed(&rule.origin, &reason))
            })
            .await?;
            let received = match self.follow(plugin, request, &secrets, has_lease).await {
                Ok((response, last)) => receive(response, &last, &secrets, max_bytes).await,
                Err(error) => Err(error),
            };
            received.map_err(|error| CallError::new(error.kind, secrets.mask_text(error.message)))
        };
        clock.timeout(timeout, exchange).await.map_err(|_| {
            CallError::new(
                ErrorKind::Timeout,
                format!(
                    "no complete response from {origin} within {} ms",
                    timeout.as_millis()
                ),
            )
        })?
    }

    /// Returns the first response that is not a redirect, and its origin.
    async fn follow(
        &self,
        plugin: &str,
        mut request: CheckedRequest,
        secrets: &Secrets,
        has_lease: impl Fn() -> bool,
    ) -> Result<(reqwest::Response, Origin), CallError> {
        let first = request.origin.clone();
        if let Some(url) = secrets.url.as_ref()
            && request.url.path() == "/"
            && request.url.query().is_none()
        {
            request.url = url.clone();
        }
        // Once another origin has chosen the URL, no hop is authenticated.
        let mut same_origin = true;
        for _ in 0..=MAX_REDIRECTS {
            let origin = request.origin.clone();
            let client = self.client(self.rule(plugin, &origin)?).await?;
            if !has_lease() {
                return Err(failed(&origin, "the lease has ended"));
            }
            let response = client
                .execute(build(&request, same_origin.then_some(secrets)))
                .await
                .map_err(|error| transport(&origin, error))?;
            let Some(location) = location(&response) else {
                return Ok((response, origin));
            };
            request.redirect(response.status(), &location)?;
            same_origin &= request.origin == first;
            if !same_origin && secrets.mask_text(&location) != location {
                return Err(CallError::new(
                    ErrorKind::Denied,
                    format!("{origin} redirects to another origin with a secret in the URL"),
                ));
            }
            self.check(plugin, &request, false).map_err(|error| {
                CallError::new(
                    error.kind,
                    format!("redirect from {origin}: {}", error.message),
                )
            })?;
        }
        Err(CallError::new(
            ErrorKind::LimitExceeded,
            format!("the request to {first} was redirected more than {MAX_REDIRECTS} times"),
        ))
    }

    /// Resolves the origin and returns a client for its addresses, unless one is protected.
    async fn client(&self, rule: Arc<Rule>) -> Result<Client, CallError> {
        let protected = self.protected.clone();
        blocking(move || {
            let addresses = rule
                .listed
                .socket_addrs(|| None)
                .map_err(|error| failed(&rule.origin, &error.to_string()))?;
            protected.check_addresses(&rule.origin, &addresses)?;
            rule.client(addresses)
                .map_err(|reason| failed(&rule.origin, &reason))
        })
        .await
    }
}

fn build(request: &CheckedRequest, secrets: Option<&Secrets>) -> reqwest::Request {
    let mut built = reqwest::Request::new(request.method.clone(), request.url.clone());
    let headers = built.headers_mut();
    headers.clone_from(&request.headers);
    if let Some(secrets) = secrets.filter(|secrets| !secrets.is_empty()) {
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
    matches!(response.status().as_u16(), 301..=303 | 307 | 308)
        .then(|| String::from_utf8_lossy(location.as_bytes()).into_owned())
}

/// Reads at most `max_bytes` of headers and body, and masks the secrets in both.
async fn receive(
    mut response: reqwest::Response,
    origin: &Origin,
    secrets: &Secrets,
    max_bytes: usize,
) -> Result<Response, CallError> {
    let encodings = response.headers().get_all(header::CONTENT_ENCODING);
    if !secrets.is_empty() && encodings.iter().any(|encoding| encoding != "identity") {
        return Err(CallError::new(
            ErrorKind::Denied,
            format!("{origin} sent a compressed response, which cannot be checked for secrets"),
        ));
    }
    let too_large = || {
        CallError::new(
            ErrorKind::ResponseTooLarge,
            format!(
                "the response from {origin} exceeds the plugin's host-call-bytes limit of \
                 {max_bytes} bytes"
            ),
        )
    };
    let headers: Vec<Header> = response
        .headers()
        .iter()
        .map(|(name, value)| Header {
            name: secrets.mask_text(name),
            value: secrets.mask_text(value),
        })
        .collect();
    let header_bytes = headers
        .iter()
        .map(|header| header.name.len() + header.value.len());
    let max_body = max_bytes
        .checked_sub(header_bytes.sum())
        .ok_or_else(too_large)?;
    if response.content_length() > Some(max_body as u64) {
        return Err(too_large());
    }
    let mut body = Vec::new();
    while let Some(chunk) = response
        .chunk()
        .await
        .map_err(|error| transport(origin, error))?
    {
        if body.len() + chunk.len() > max_body {
            return Err(too_large());
        }
        body.extend_from_slice(&chunk);
    }
    Ok(Response {
        status: response.status().as_u16(),
        headers,
        body: secrets.mask(&body),
    })
}

/// Runs a lookup or a file read. It changes nothing, so it may outlive a cancelled request.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, CallError> + Send + 'static,
) -> Result<T, CallError> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|error| CallError::new(ErrorKind::Unavailable, error.to_string()))?
}

fn transport(origin: &Origin, error: reqwest::Error) -> CallError {
    failed(origin, &chain(&error.without_url()))
}

fn failed(origin: &Origin, reason: &str) -> CallError {
    CallError::new(
        ErrorKind::Unavailable,
        format!("the request to {origin} failed: {reason}"),
    )
}
