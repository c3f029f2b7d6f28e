//! Posts a message.

use std::time::Duration;

use aedile_endpoint::retry_after;
use aedile_plugin::{Header, Host, HttpOptions, Redirects, Request};

use crate::config::{Config, Format};
use crate::message::Message;
use crate::slack;

const TIMEOUT_MS: u32 = 15_000;
const CONTENT_TOO_LARGE: u16 = 413;
/// Following a redirect could turn the POST into a GET, whose success would lose the message.
const OPTIONS: HttpOptions = HttpOptions {
    redirects: Redirects::Manual,
    decompress: false,
};

#[derive(Debug)]
pub(crate) struct Undelivered {
    pub(crate) reason: String,
    /// The pause that the receiver has asked for.
    pub(crate) pause: Duration,
}

/// Returns the message as it was accepted, which has fewer jobs if the receiver found it too large.
pub(crate) fn post<'a>(
    host: &mut impl Host,
    config: &Config,
    mut message: Message<'a>,
) -> Result<Message<'a>, Undelivered> {
    loop {
        let exchanged = host
            .http_exchange(&request(config, &message), OPTIONS)
            .map_err(|error| Undelivered {
                reason: error.message,
                pause: Duration::ZERO,
            })?;
        let status = exchanged.response.status;
        let remedy = match status {
            200..300 => return Ok(message),
            CONTENT_TOO_LARGE if message.jobs.len() > 1 => {
                message.jobs.truncate(message.jobs.len() / 2);
                continue;
            }
            300..400 => {
                "; redirects are not followed, so give the webhook's final URL in `url` or `@url`"
            }
            408 | 429 | 500.. => "",
            _ => "; check the webhook's URL and credentials, and `format`",
        };
        let now = Duration::from_millis(message.now.try_into().unwrap_or_default());
        return Err(Undelivered {
            reason: format!("POST {} answered {status}{remedy}", config.origin()),
            pause: retry_after(&exchanged.response, now).unwrap_or_default(),
        });
    }
}

fn request(config: &Config, message: &Message<'_>) -> Request {
    let body = match config.format {
        Format::Slack => slack::body(message),
        Format::Json => message.to_json(),
    };
    Request {
        method: "POST".to_owned(),
        url: config.url().to_owned(),
        headers: vec![Header {
            name: "Content-Type".to_owned(),
            value: "application/json".to_owned(),
        }],
        body: body.to_string().into(),
        timeout_ms: TIMEOUT_MS,
    }
}
