//! Middleware for every request: authentication, origin checks and resource limits.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue, Method, Uri, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use crate::audience::Audience;
use crate::metrics;
use crate::options::AdminOptions;
use crate::program;
use crate::response::{MAX_BODY, MAX_MODULE_BODY, Problem};
use crate::state::AppState;

/// Time limit for requests that are handled in this process.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Content security policy: pages may load from and connect to this origin only.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
                      connect-src 'self'; manifest-src 'self'; base-uri 'none'; \
                      form-action 'none'; frame-ancestors 'none'";

/// Admits or rejects a request, limits its duration and adds security headers.
pub(crate) async fn handle(
    State(app): State<Arc<AppState>>,
    mut request: Request,
    next: Next,
) -> Response {
    let audience = Audience::of(&app.options, request.headers());
    request.extensions_mut().insert(audience);
    let mut response = match admit(&app, &request, audience) {
        Ok(()) => {
            let response = run_limited(&app, request, next).await;
            audience.filter(response).await
        }
        Err(refused) => refuse(refused),
    };
    finish(&mut response);
    response
}

/// Counts a response and adds security headers.
pub(crate) fn finish(response: &mut Response) {
    metrics::count_response(response.status().as_u16());
    let headers = response.headers_mut();
    for (name, value) in [
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::X_FRAME_OPTIONS, "DENY"),
        (header::REFERRER_POLICY, "no-referrer"),
        (header::CACHE_CONTROL, "no-store"),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }
}

async fn run_limited(app: &Arc<AppState>, request: Request, next: Next) -> Response {
    let permit = app.requests.try_acquire();
    if permit.is_err() && !is_unlimited(request.uri().path()) {
        metrics::count_rejection("busy");
        return Problem::busy().into_response();
    }
    let task = is_task(&request);
    let queued = task.then(|| app.tasks.try_acquire()).transpose();
    if queued.is_err() {
        metrics::count_rejection("busy");
        return Problem::busy().into_response();
    }
    let limit = if task || awaits_ticks(&request) {
        program::LIMIT
    } else {
        REQUEST_TIMEOUT
    };
    let response = async {
        // Acquired before the body is read, so queued requests do not buffer their modules.
        let _permit = if task {
            app.program.acquire().await.ok()
        } else {
            None
        };
        next.run(request).await
    };
    // Event streams return their headers immediately and are limited separately.
    match app.clock.timeout(limit, response).await {
        Ok(response) => response,
        Err(_) => Problem::new(
            504,
            "timeout",
            format!(
                "timed out after {} s; the operation may still complete, so check its result \
                 before retrying",
                limit.as_secs()
            ),
        )
        .into_response(),
    }
}

/// A rejected request: the metric's `reason` label and the error response.
type Refused = (&'static str, Problem);

/// Counts a rejection and returns its error response.
pub(crate) fn refuse((reason, problem): Refused) -> Response {
    metrics::count_rejection(reason);
    problem.into_response()
}

fn admit(app: &AppState, request: &Request, audience: Audience) -> Result<(), Refused> {
    let headers = request.headers();
    // Separate limiters keep unauthenticated traffic from starving authenticated clients.
    let rate = match audience {
        Audience::Administrator => &app.trusted,
        Audience::Local | Audience::Stranger => &app.others,
    };
    if !is_unlimited(request.uri().path()) && !rate.admits() {
        return Err(("rate", Problem::rate_limited()));
    }
    check_host_and_origin(&app.options, headers, request.uri())?;
    let length = headers
        .get(header::CONTENT_LENGTH)
        .and_then(|length| length.to_str().ok()?.parse::<u64>().ok());
    let max_bytes = if is_task(request) {
        MAX_MODULE_BODY
    } else {
        MAX_BODY
    };
    if length.is_some_and(|length| length > max_bytes as u64) {
        return Err(("size", Problem::too_large()));
    }
    check_token(&app.options, request, audience)
}

/// Whether `path` is exempt from rate and concurrency limits. A failed liveness probe
/// restarts the node, which a request flood must not be able to cause.
pub(crate) fn is_unlimited(path: &str) -> bool {
    path == "/livez"
}

/// Whether the request stops jobs, and waits for the end of their ticks.
fn awaits_ticks(request: &Request) -> bool {
    let path = request.uri().path();
    let disables = path.starts_with("/api/v1/plugins/") && path.ends_with("/disable");
    *request.method() == Method::POST && (disables || path == "/api/v1/lease/freeze")
}

/// Whether the request runs in a child process, with higher time and size limits.
fn is_task(request: &Request) -> bool {
    if *request.method() != Method::POST {
        return false;
    }
    let Some(path) = request.uri().path().strip_prefix("/api/v1/") else {
        return false;
    };
    let last = path.rsplit('/').next().unwrap_or_default();
    match path.split('/').next() {
        Some("deploy" | "import" | "plan" | "check" | "backups" | "undelete") => true,
        Some("objects") => last == "explain",
        Some("plugins") => [
            "set", "rollback", "promote", "grant", "revoke", "reset", "remove", "export",
        ]
        .contains(&last),
        _ => false,
    }
}

/// Whether `path` needs no token: the probes and the dashboard's static files.
fn is_open(path: &str) -> bool {
    matches!(path, "/livez" | "/readyz" | "/") || path.starts_with("/assets/")
}

/// Whether reading `path` needs the token on any address, if the node has one.
fn shows_configuration_or_log(path: &str) -> bool {
    let Some(path) = path.strip_prefix("/api/v1/") else {
        return false;
    };
    let segments: Vec<_> = path.split('/').collect();
    matches!(
        segments[..],
        ["plugins"] | ["plugins", _] | ["plugins", _, "history"] | ["runs", _]
    )
}

/// Rejects requests that a third-party page makes through a browser.
pub(crate) fn check_host_and_origin(
    options: &AdminOptions,
    headers: &HeaderMap,
    uri: &Uri,
) -> Result<(), Refused> {
    if !options.is_public() {
        check_host(headers, uri)?;
    }
    check_origin(headers)
}

/// Prevents DNS rebinding by accepting only `localhost` and IP addresses as the host.
fn check_host(headers: &HeaderMap, uri: &Uri) -> Result<(), Refused> {
    let host = headers
        .get(header::HOST)
        .and_then(|host| host.to_str().ok())
        .or_else(|| uri.authority().map(|authority| authority.as_str()))
        .unwrap_or_default();
    let name = name_of(host);
    let plain = name.trim_start_matches('[').trim_end_matches(']');
    if name.eq_ignore_ascii_case("localhost") || plain.parse::<IpAddr>().is_ok() {
        return Ok(());
    }
    Err((
        "host",
        Problem::new(
            403,
            "host",
            "the Host header must be localhost or an IP address; to use a host name, listen on a \
             non-loopback address and set an admin token"
                .to_owned(),
        ),
    ))
}

/// Strips the port from a `Host` header value.
fn name_of(host: &str) -> &str {
    match host.rsplit_once(':') {
        Some((name, port))
            if port.bytes().all(|byte| byte.is_ascii_digit())
                && (!name.contains(':') || name.ends_with(']')) =>
        {
            name
        }
        _ => host,
    }
}

/// Requires the `Origin` header, if present, to match the `Host` header.
fn check_origin(headers: &HeaderMap) -> Result<(), Refused> {
    let Some(origin) = headers.get(header::ORIGIN) else {
        return Ok(());
    };
    let host = headers.get(header::HOST).map(HeaderValue::as_bytes);
    let ours = ["http://", "https://"]
        .iter()
        .filter_map(|scheme| origin.as_bytes().strip_prefix(scheme.as_bytes()))
        .any(|of| Some(of) == host);
    if ours {
        return Ok(());
    }
    let text = "cross-origin requests are not allowed".to_owned();
    Err(("origin", Problem::new(403, "origin", text)))
}

fn check_token(
    options: &AdminOptions,
    request: &Request,
    audience: Audience,
) -> Result<(), Refused> {
    let changes = !matches!(*request.method(), Method::GET | Method::HEAD);
    let path = request.uri().path();
    let needs_token =
        changes || shows_configuration_or_log(path) || (options.is_public() && !is_open(path));
    match audience {
        Audience::Local if changes => {
            let text = "the API is read-only because this node has no admin token: set \
                        --admin-token-file or AEDILE_ADMIN_TOKEN, or use the command line";
            Err(("no-token", Problem::new(403, "no-token", text.to_owned())))
        }
        Audience::Stranger if request.headers().contains_key(header::AUTHORIZATION) => {
            Err(("token", Problem::unauthorised("invalid token")))
        }
        Audience::Stranger if needs_token => Err((
            "no-token",
            Problem::unauthorised("a token is required: send `Authorization: Bearer TOKEN`"),
        )),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(&'static str, &str)]) -> HeaderMap {
        pairs
            .iter()
            .map(|(name, value)| {
                let name = axum::http::HeaderName::from_static(name);
                (name, HeaderValue::from_str(value).expect("a value"))
            })
            .collect()
    }

    #[test]
    fn only_localhost_and_ip_addresses_are_accepted_as_host() {
        let uri = Uri::from_static("/");
        for (host, good) in [
            ("127.0.0.1:7460", true),
            ("localhost", true),
            ("LOCALHOST:1", true),
            ("[::1]:7460", true),
            ("[::1]", true),
            ("10.0.0.1", true),
            ("evil.example:7460", false),
            ("localhost.evil.example", false),
            ("127.0.0.1.evil.example", false),
            ("127.0.0.1:7460:evil", false),
            ("", false),
        ] {
            let found = check_host(&headers(&[("host", host)]), &uri);
            assert_eq!(found.is_ok(), good, "{host}");
        }
        assert!(check_host(&HeaderMap::new(), &uri).is_err());
    }

    #[test]
    fn the_origin_must_match_the_host() {
        for (origin, good) in [
            ("http://127.0.0.1:7460", true),
            ("https://127.0.0.1:7460", true),
            ("http://127.0.0.1:7461", false),
            ("http://evil.example", false),
            ("null", false),
        ] {
            let found = check_origin(&headers(&[("host", "127.0.0.1:7460"), ("origin", origin)]));
            assert_eq!(found.is_ok(), good, "{origin}");
        }
        assert!(check_origin(&headers(&[("host", "127.0.0.1:7460")])).is_ok());
    }
}
