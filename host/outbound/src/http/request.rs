//! Validates a plugin's request and rewrites it for redirects.

use aedile_engine::wit::{CallError, ErrorKind, Header, Request};
use bytes::Bytes;
use reqwest::header::{self, HeaderMap, HeaderName, HeaderValue};
use reqwest::{Method, StatusCode, Url};

use super::access::Origin;

const MAX_HEADERS: usize = 64;
const MAX_URL_BYTES: usize = 8192;

/// `TRACE` would echo the secret headers, and `CONNECT` would open a tunnel.
const METHODS: [&str; 7] = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"];

/// Whether a header controls routing, framing or the connection.
pub(super) fn is_reserved(name: &HeaderName) -> bool {
    const RESERVED: [&str; 10] = [
        "connection",
        "content-length",
        "expect",
        "forwarded",
        "host",
        "keep-alive",
        "te",
        "trailer",
        "transfer-encoding",
        "upgrade",
    ];
    // Some gateways treat underscores as hyphens.
    let name = name.as_str().replace('_', "-");
    RESERVED.contains(&&*name) || name.starts_with("proxy-") || name.starts_with("x-forwarded-")
}

/// Who chose a request's URL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Chooser {
    Plugin,
    /// Redirects within the origin that the plugin chose.
    SameOrigin,
    /// A redirect has left that origin, so no later hop is authenticated.
    OtherOrigin,
}

/// A well-formed request. It does not implement `Debug`, because any part can be a secret.
#[expect(missing_debug_implementations, reason = "its headers can hold secrets")]
pub struct CheckedRequest {
    /// Its method.
    pub method: Method,
    /// Its host is spelled as in `origin`.
    pub(super) url: Url,
    pub(super) origin: Origin,
    pub(super) chooser: Chooser,
    pub(super) headers: HeaderMap,
    pub(super) body: Bytes,
}

impl CheckedRequest {
    /// Checks a plugin's request.
    pub fn new(request: Request) -> Result<Self, CallError> {
        let method = METHODS
            .iter()
            .find(|known| known.eq_ignore_ascii_case(&request.method))
            .and_then(|known| known.parse().ok())
            .ok_or_else(|| invalid(format!("the method must be one of {}", METHODS.join(", "))))?;
        // The URL parser would silently drop line breaks.
        let (url, origin) = Some(&request.url)
            .filter(|url| !url.contains(char::is_control))
            .and_then(|url| normalize(Url::parse(url).ok()?))
            .ok_or_else(|| {
                invalid(format!(
                    "the URL must be an absolute http or https URL of at most {MAX_URL_BYTES} \
                     bytes, without control characters"
                ))
            })?;
        Ok(Self {
            method,
            url,
            origin,
            chooser: Chooser::Plugin,
            headers: parse_headers(&request.headers)?,
            body: request.body.into(),
        })
    }

    /// Whether its method is not idempotent.
    pub fn is_post_or_patch(&self) -> bool {
        matches!(self.method, Method::POST | Method::PATCH)
    }

    /// Describes the request for a dry run, without secrets.
    pub fn describe(&self) -> String {
        format!(
            "{} {} ({} bytes)",
            self.method,
            self.origin,
            self.body.len()
        )
    }

    /// All that it sends, for a comparison with another request.
    pub fn payload(&self) -> Vec<u8> {
        let head = format!("{} {:?}", self.url, self.headers);
        [head.as_bytes(), &self.body].concat()
    }

    /// What it asks for, apart from its query, headers and body.
    pub fn subject(&self) -> String {
        format!("{} {}{}", self.method, self.origin, self.url.path())
    }

    /// Resolves a `Location`, if the host could send a request there.
    pub(super) fn target(&self, location: &str) -> Option<(Url, Origin)> {
        normalize(self.url.join(location).ok()?)
    }

    /// Points the request at a redirect's target. The caller checks the new origin.
    pub(super) fn redirect(&mut self, status: StatusCode, location: &str) -> Result<(), CallError> {
        let Some((url, origin)) = self.target(location) else {
            return Err(self.refused_redirect("to an invalid URL"));
        };
        if self.origin.tls && !origin.tls {
            return Err(self.refused_redirect("from HTTPS to HTTP"));
        }
        if origin != self.origin {
            self.headers.remove(header::AUTHORIZATION);
            self.headers.remove(header::COOKIE);
            self.chooser = Chooser::OtherOrigin;
        } else if self.chooser == Chooser::Plugin {
            self.chooser = Chooser::SameOrigin;
        }
        let becomes_get = match status {
            StatusCode::MOVED_PERMANENTLY | StatusCode::FOUND => self.method == Method::POST,
            StatusCode::SEE_OTHER => self.method != Method::HEAD,
            _ => false,
        };
        if becomes_get {
            self.method = Method::GET;
            self.body = Bytes::new();
            self.headers.remove(header::CONTENT_TYPE);
            self.headers.remove(header::CONTENT_ENCODING);
        }
        self.url = url;
        self.origin = origin;
        Ok(())
    }

    fn refused_redirect(&self, reason: &str) -> CallError {
        let message = format!("{} redirects {reason}", self.origin);
        CallError::new(ErrorKind::Denied, message)
    }
}

pub(super) fn normalize(mut url: Url) -> Option<(Url, Origin)> {
    let origin = Origin::of(&url)?;
    url.set_host(Some(&origin.host)).ok()?;
    if url.as_str().len() > MAX_URL_BYTES {
        return None;
    }
    Some((url, origin))
}

fn parse_headers(given: &[Header]) -> Result<HeaderMap, CallError> {
    if given.len() > MAX_HEADERS {
        return Err(CallError::new(
            ErrorKind::LimitExceeded,
            format!(
                "the request has {} headers; the limit is {MAX_HEADERS}",
                given.len()
            ),
        ));
    }
    let mut headers = HeaderMap::new();
    for (position, header) in (1..).zip(given) {
        let name = HeaderName::try_from(&header.name)
            .map_err(|_| invalid(format!("header {position} has an invalid name")))?;
        if is_reserved(&name) {
            return Err(invalid(format!("jobs may not set the header `{name}`")));
        }
        let value = HeaderValue::from_bytes(header.value.as_bytes())
            .map_err(|_| invalid(format!("the header `{name}` contains control characters")))?;
        headers.append(name, value);
    }
    Ok(headers)
}

pub(super) fn invalid(message: String) -> CallError {
    CallError::new(ErrorKind::InvalidArgument, message)
}
