//! Sends a request, and follows only the redirects that keep its method.
//!
//! The host would repeat a redirected POST as a GET, whose success says nothing about the work.

use std::time::Duration;

use aedile_endpoint::origin;
use aedile_plugin::{CallError, ErrorKind, Host, HttpOptions, Redirects, Request, Response};

use crate::location;

/// As many as the host follows.
const MAX_REDIRECTS: usize = 20;
const CREDENTIALS: [&str; 2] = ["Authorization", "Cookie"];

/// How an exchange has ended.
pub(crate) enum Ending {
    Answered {
        response: Response,
        /// The target of a redirect that would change the method.
        declined: Option<String>,
    },
    /// The host is stopping, and nothing has been carried out.
    Postponed,
}

/// The request's timeout covers all hops. The host checks each, and decides which get its secrets.
pub(crate) fn exchange(
    host: &mut impl Host,
    first: &Request,
    decompress: bool,
) -> Result<Ending, CallError> {
    let redirects = match &*first.method {
        "GET" | "HEAD" => Redirects::Follow,
        _ => Redirects::Manual,
    };
    let options = HttpOptions {
        redirects,
        decompress,
    };
    let (mut request, wall) = (first.clone(), host.wall_left());
    for _ in 0..=MAX_REDIRECTS {
        let response = host.http_exchange(&request, options)?.response;
        let Some(location) = location::of(&response).filter(|_| redirects == Redirects::Manual)
        else {
            let declined = None;
            return Ok(Ending::Answered { response, declined });
        };
        let target = location::resolve(&request.url, location);
        if changes_method(&request.method, response.status) {
            let declined = target;
            return Ok(Ending::Answered { response, declined });
        }
        let target = target.ok_or_else(|| refusal(&request, "redirects to an invalid URL"))?;
        // A stopping host lets a request finish, but not its next hop.
        let attempt = host.current_attempt();
        if attempt.is_stopping && !attempt.has_sent {
            return Ok(Ending::Postponed);
        }
        request.timeout_ms = time_left(first, wall.saturating_sub(host.wall_left()));
        point_at(&mut request, target);
    }
    let reason = format!("redirects more than {MAX_REDIRECTS} times");
    Err(refusal(first, &reason))
}

/// The rule of the Fetch standard, which the host applies too.
fn changes_method(method: &str, status: u16) -> bool {
    match status {
        301 | 302 => method == "POST",
        303 => !matches!(method, "GET" | "HEAD"),
        _ => false,
    }
}

/// In milliseconds. It is never 0, which selects the host's default.
fn time_left(first: &Request, spent: Duration) -> u32 {
    let spent = spent.as_millis().try_into().unwrap_or(u32::MAX);
    first.timeout_ms.saturating_sub(spent).max(1)
}

fn point_at(request: &mut Request, target: String) {
    if !location::is_same_origin(&request.url, &target) {
        request.headers.retain(|header| {
            let is_named = |name: &&str| header.name.eq_ignore_ascii_case(name);
            !CREDENTIALS.iter().any(is_named)
        });
    }
    request.url = target;
}

fn refusal(request: &Request, reason: &str) -> CallError {
    let origin = origin(&request.url).unwrap_or_default();
    CallError::new(ErrorKind::Denied, format!("{origin} {reason}"))
}
