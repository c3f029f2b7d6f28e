//! Posts a request, and finds the cause of a refusal.

use std::time::Duration;

use aedile_endpoint::retry_after;
use aedile_plugin::{Header, Host, HttpOptions, Redirects, Request};

use crate::delivery::{Cause, Undelivered};

pub(crate) const TIMEOUT: Duration = Duration::from_secs(15);
/// Following a redirect could turn the POST into a GET, whose success would lose the message.
const OPTIONS: HttpOptions = HttpOptions {
    redirects: Redirects::Manual,
    decompress: false,
};

/// A URL that takes messages.
#[derive(Clone, Copy, Debug)]
pub struct Webhook<'a> {
    /// It may be secret, so messages have only its origin.
    pub url: &'a str,
    /// That of the bodies.
    pub content_type: &'a str,
    /// What an operator should check if it refuses a request.
    pub settings: &'a str,
}

impl Webhook<'_> {
    /// Posts a body.
    ///
    /// # Errors
    /// There is no response, or its status is not 2xx.
    pub fn post(self, host: &mut impl Host, body: String) -> Result<(), Undelivered> {
        let request = Request {
            method: "POST".to_owned(),
            url: self.url.to_owned(),
            headers: vec![Header {
                name: "Content-Type".to_owned(),
                value: self.content_type.to_owned(),
            }],
            body: body.into(),
            timeout_ms: TIMEOUT.as_millis().try_into().unwrap_or(u32::MAX),
        };
        let response = host.http_exchange(&request, OPTIONS)?.response;
        let status = response.status;
        let remedy = match status {
            200..300 => return Ok(()),
            300..400 => {
                "; redirects are not followed, so give the final URL in `url` or `@url`".to_owned()
            }
            408 | 429 | 500.. => String::new(),
            _ => format!("; check {}", self.settings),
        };
        let origin = aedile_endpoint::origin(self.url).unwrap_or_default();
        let now = Duration::from_millis(host.now().try_into().unwrap_or_default());
        Err(Undelivered {
            reason: format!("POST {origin} answered {status}{remedy}"),
            pause: retry_after(&response, now).unwrap_or_default(),
            cause: cause(status),
        })
    }
}

fn cause(status: u16) -> Cause {
    match status {
        401 | 404 | 405 | 407 | 408 | 410 | 415 | 429 => Cause::Receiver,
        // A firewall answers 403 or 406 to text that looks like SQL, and a receiver can crash on it.
        400..=500 => Cause::PossiblyContent,
        _ => Cause::Receiver,
    }
}
