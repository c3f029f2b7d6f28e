//! A client for the requests of PicoMQ's HTTP API that create, read, append to, trim and delete streams.
//!
//! It never retries and never follows a redirect by itself. The caller limits its time.

pub mod append;
mod batch_start;
pub mod records;
mod route;

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use aedile_control::RuntimeError;
use aedile_control::model::error::chain;
use aedile_engine::wit::{CallError, ErrorKind};
use aedile_state::State;
use aedile_storage::with_certificate_remedy;
use reqwest::header::{AUTHORIZATION, HeaderMap, HeaderValue, LOCATION};
use reqwest::{Certificate, Client, Method, Response, StatusCode, Url};

pub use self::route::Route;

/// Lets PicoMQ expire a probe stream that could not be deleted.
const PROBE_TTL_SECONDS: u64 = 3_600;

/// The stream listener of a PicoMQ cluster. Clones share their state.
#[derive(Clone, Debug)]
pub struct PicomqApi(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    base: Url,
    client: Client,
    batch_starts: batch_start::BatchStarts,
    /// A stream created here has appeared in this database's log.
    verified: AtomicBool,
    /// A change that this API confirmed is missing from this database's log.
    foreign: AtomicBool,
}

/// Why a request had no effect.
#[derive(Debug)]
pub enum Refusal {
    /// The cause is specific to this stream or its owner.
    Stream(String),
    /// The cause affects all streams.
    Cluster(String),
}

impl From<Refusal> for CallError {
    fn from(refusal: Refusal) -> Self {
        let (Refusal::Stream(reason) | Refusal::Cluster(reason)) = refusal;
        Self::new(ErrorKind::Unavailable, reason)
    }
}

impl PicomqApi {
    /// A client for `http://host:port` or `https://host:port`, with a path if the node is behind a
    /// gateway. Sends nothing yet.
    ///
    /// # Errors
    /// The URL or the token is invalid, or TLS cannot be set up.
    pub fn new(url: &str, token: Option<&str>) -> Result<Self, RuntimeError> {
        Self::with_ca(url, token, None)
    }

    /// Like [`PicomqApi::new`]. With `ca`, only those PEM certificates are trusted.
    ///
    /// # Errors
    /// As [`PicomqApi::new`], or if `ca` has no valid certificate.
    pub fn with_ca(
        url: &str,
        token: Option<&str>,
        ca: Option<&[u8]>,
    ) -> Result<Self, RuntimeError> {
        let base = Url::parse(url)
            .ok()
            .filter(|url| matches!(url.scheme(), "http" | "https"))
            .filter(|url| {
                url.as_str() == format!("{}{}", url.origin().ascii_serialization(), url.path())
            })
            .ok_or_else(|| {
                invalid(
                    "picomq-url",
                    "expected http://host:port or https://host:port, with no login or query",
                )
            })?;
        let mut headers = HeaderMap::new();
        if let Some(token) = token {
            let mut value = HeaderValue::try_from(format!("Bearer {}", token.trim()).into_bytes())
                .map_err(|_| invalid("picomq-token", "it contains control characters"))?;
            value.set_sensitive(true);
            headers.insert(AUTHORIZATION, value);
        }
        let mut builder = crate::http::direct_client().default_headers(headers);
        if let Some(pem) = ca {
            let certificates = Certificate::from_pem_bundle(pem)
                .ok()
                .filter(|all| !all.is_empty());
            builder = builder.tls_certs_only(
                certificates
                    .ok_or_else(|| invalid("picomq-ca", "expected certificates in PEM format"))?,
            );
        }
        let client = builder
            .build()
            .map_err(|error| invalid("picomq-url", &chain(&error)))?;
        Ok(Self(Arc::new(Inner {
            base,
            client,
            batch_starts: Default::default(),
            verified: AtomicBool::new(false),
            foreign: AtomicBool::new(false),
        })))
    }

    /// The configured listener.
    pub(crate) fn url(&self) -> &Url {
        &self.0.base
    }

    /// The stream's URL at its owner, and its offsets as the owner sees them.
    pub async fn inspect(
        &self,
        route: &Route,
        state: &State,
    ) -> Result<(Url, Range<u64>), Refusal> {
        let response = self.at_owner(Method::HEAD, route, state).await?;
        if response.status() != StatusCode::OK {
            return Err(refusal(&response));
        }
        match (
            header(&response, "Pico-Start-Seq"),
            header(&response, "Pico-Next-Seq"),
        ) {
            (Some(start), Some(next)) => Ok((response.url().clone(), start..next)),
            _ => Err(Refusal::Cluster(format!(
                "{} does not speak the Pico protocol",
                self.0.base
            ))),
        }
    }

    /// Creates the empty stream that identifies the cluster. Any node accepts this request.
    pub async fn create_probe(&self, probe: &Route) -> Result<(), Refusal> {
        let url = probe.url(&self.0.base);
        let request = self
            .0
            .client
            .put(url.clone())
            .header("Pico-TTL", PROBE_TTL_SECONDS)
            .header("Content-Length", 0);
        match request.send().await.map(|response| response.status()) {
            Ok(StatusCode::CREATED) => Ok(()),
            Ok(status) => Err(Refusal::Cluster(format!(
                "cannot identify the cluster: creating {url} returned {status}; check \
                 --picomq-url, and that --picomq-token may create and delete such streams"
            ))),
            Err(error) => Err(Refusal::Cluster(describe(&error))),
        }
    }

    /// Returns whether the probe stream was deleted.
    pub async fn delete_probe(&self, probe: &Route, state: &State) -> bool {
        let response = self.at_owner(Method::DELETE, probe, state).await;
        response.is_ok_and(|response| response.status().is_success())
    }

    /// Sends a request without a body, following one redirect to the stream's owner.
    async fn at_owner(
        &self,
        method: Method,
        route: &Route,
        state: &State,
    ) -> Result<Response, Refusal> {
        let response = self.send(method.clone(), route.url(&self.0.base)).await;
        let response = response.map_err(Refusal::Cluster)?;
        if response.status() != StatusCode::TEMPORARY_REDIRECT {
            return Ok(response);
        }
        let owner = self.redirect_target(&response, route, state)?;
        let response = self.send(method, route.url(&owner)).await;
        response.map_err(Refusal::Stream)
    }

    async fn send(&self, method: Method, url: Url) -> Result<Response, String> {
        let request = self.0.client.request(method, url);
        request.send().await.map_err(|error| describe(&error))
    }

    /// The token goes only to this cluster's nodes, and never from HTTPS to HTTP.
    fn redirect_target(
        &self,
        response: &Response,
        route: &Route,
        state: &State,
    ) -> Result<Url, Refusal> {
        let target = header::<Url>(response, LOCATION.as_str());
        let schemes = [self.0.base.scheme(), "https"];
        state
            .live_nodes()
            .filter_map(|(_, node)| Url::parse(&node.http_address).ok())
            .find(|node| {
                is_target(target.as_ref(), node, route) && schemes.contains(&node.scheme())
            })
            .ok_or_else(|| {
                Refusal::Cluster(format!(
                    "{} redirects to an address that is not a live node in this database, or \
                     drops TLS",
                    self.0.base
                ))
            })
    }

    /// Returns the new start offset, or `None` if the outcome is unknown.
    pub async fn trim(&self, url: Url, offset: u64) -> Result<Option<u64>, Refusal> {
        let request = self
            .0
            .client
            .post(url)
            .header("Pico-Trim-Seq", offset)
            .header("Content-Length", 0);
        match request.send().await {
            Ok(response) if response.status() == StatusCode::OK => {
                Ok(header(&response, "Pico-Start-Seq"))
            }
            Ok(response) if (300..500).contains(&response.status().as_u16()) => {
                Err(refusal(&response))
            }
            Ok(_) | Err(_) => Ok(None),
        }
    }

    /// Makes the name in `url` refuse further appends, if its stream there ends at `end`.
    pub async fn seal(&self, url: Url, end: u64) -> Result<(), Refusal> {
        let request = self
            .0
            .client
            .post(url)
            .header("Pico-Closed", "true")
            .header("Pico-Match-Seq", end)
            .header("Content-Length", 0);
        match request.send().await {
            Ok(response) if response.status().is_success() => Ok(()),
            Ok(response) if response.status() == StatusCode::PRECONDITION_FAILED => {
                Err(Refusal::Stream(format!(
                    "{} has received data after offset {end}",
                    response.url()
                )))
            }
            Ok(response) => Err(refusal(&response)),
            Err(error) => Err(Refusal::Stream(describe(&error))),
        }
    }

    /// Deletes the name in `url`, with all partitions if it is a topic's. Returns whether
    /// PicoMQ confirmed it; otherwise the outcome is unknown.
    pub async fn delete(&self, mut url: Url) -> Result<bool, Refusal> {
        url.set_query(None);
        match self.0.client.delete(url).send().await {
            Ok(response) if (300..500).contains(&response.status().as_u16()) => {
                Err(refusal(&response))
            }
            Ok(response) => Ok(response.status() == StatusCode::NO_CONTENT),
            Err(_) => Ok(false),
        }
    }

    /// Whether the URL is known to lead to this database's cluster.
    ///
    /// # Errors
    /// Fails if the URL is known to lead to another cluster.
    pub fn is_verified(&self) -> Result<bool, Refusal> {
        if self.0.foreign.load(Ordering::Relaxed) {
            return Err(self.mark_foreign());
        }
        Ok(self.0.verified.load(Ordering::Relaxed))
    }

    /// Notes that the API has been seen to serve this cluster.
    pub fn mark_verified(&self) {
        self.0.verified.store(true, Ordering::Relaxed);
    }

    /// Stop using this URL for the life of the process.
    pub fn mark_foreign(&self) -> Refusal {
        self.0.foreign.store(true, Ordering::Relaxed);
        Refusal::Cluster(format!(
            "{} confirmed a change that is not in this database's log, so it is another \
             cluster, or the token adds a prefix to names; nothing is sent until you check \
             --picomq-url and --picomq-token and restart",
            self.0.base
        ))
    }
}

fn invalid(option: &'static str, reason: &str) -> RuntimeError {
    let reason = reason.to_owned();
    RuntimeError::Option { option, reason }
}

/// Whether a redirect leads to this node. Nodes behind one gateway differ only in their paths.
fn is_target(target: Option<&Url>, node: &Url, route: &Route) -> bool {
    target.is_some_and(|target| {
        target.origin() == node.origin() && target.path() == route.url(node).path()
    })
}

fn header<T: std::str::FromStr>(response: &Response, name: &str) -> Option<T> {
    response.headers().get(name)?.to_str().ok()?.parse().ok()
}

fn refusal(response: &Response) -> Refusal {
    let text = format!("{} answered {}", response.url(), response.status());
    match response.status() {
        StatusCode::UNAUTHORIZED => Refusal::Cluster(format!("{text}; check --picomq-token")),
        _ => Refusal::Stream(text),
    }
}

/// Describes a request's failure.
fn describe(error: &reqwest::Error) -> String {
    with_certificate_remedy(chain(error), "--picomq-ca")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_base_url_is_accepted_and_no_secret_is_shown() {
        for (url, valid) in [
            ("http://localhost:4437", true),
            ("localhost:4437", false),
            ("https://gateway/node-1/", true),
            ("http://localhost/?partition=1", false),
            ("http://u:hunter2@localhost", false),
        ] {
            let api = PicomqApi::new(url, Some("hunter2"));
            assert_eq!(api.is_ok(), valid, "{url}");
            assert!(!format!("{api:?}").contains("hunter2"));
        }
    }

    #[test]
    fn a_file_without_certificates_is_refused() {
        for pem in ["", "text", "-----BEGIN CERTIFICATE-----\nAAAA\n"] {
            let refused = PicomqApi::with_ca("https://pico", None, Some(pem.as_bytes()));
            assert!(
                matches!(
                    refused,
                    Err(RuntimeError::Option {
                        option: "picomq-ca",
                        ..
                    })
                ),
                "{pem}"
            );
        }
    }
}
