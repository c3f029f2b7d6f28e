//! What the jobs that call a URL share.

use std::time::{Duration, UNIX_EPOCH};

use aedile_plugin::Response;

/// The id of every dry run.
pub const DRY_RUN: &str = "dry-run";

/// The scheme, host and port of the setting `url`.
///
/// # Errors
/// It is no absolute HTTP URL, or has a login. The message does not quote it, because it may be secret.
pub fn origin(url: &str) -> Result<&str, &'static str> {
    let (scheme, rest) = url.split_once("://").unwrap_or_default();
    let is_http = matches!(&*scheme.to_ascii_lowercase(), "http" | "https");
    let authority = rest.split(['/', '\\', '?', '#']).next().unwrap_or_default();
    if !is_http || authority.is_empty() {
        return Err("`url` must start with http:// or https:// and a host");
    }
    if authority.contains('@') {
        return Err(
            "`url` cannot have a login; give the origin a secret Authorization header in `http-allow`",
        );
    }
    Ok(&url[..url.len() - rest.len() + authority.len()])
}

/// The longest pause that a response asks for. It arrived at `now`, which counts from the Unix epoch.
pub fn retry_after(response: &Response, now: Duration) -> Option<Duration> {
    let values = |name| {
        let headers = response.headers.iter();
        let named = headers.filter(move |header| header.name == name);
        named.map(|header| header.value.trim())
    };
    // A date is not reached before it has come on both clocks.
    let now = values("date").filter_map(date).fold(now, Duration::min);
    let pause = |text| seconds(text).or_else(|| Some(date(text)?.saturating_sub(now)));
    values("retry-after").filter_map(pause).max()
}

/// The standard has only whole seconds, but some servers send a fraction.
fn seconds(text: &str) -> Option<Duration> {
    let is_number = text.chars().all(|c| c.is_ascii_digit() || c == '.');
    let seconds: f64 = text.parse().ok().filter(|_| is_number)?;
    Some(Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX))
}

fn date(text: &str) -> Option<Duration> {
    let time = httpdate::parse_http_date(text).ok()?;
    time.duration_since(UNIX_EPOCH).ok()
}

/// The start of a text from elsewhere, in at most `max_bytes`. A line break would let it pass for
/// something else, such as the report of another job.
pub fn one_line(text: &str, max_bytes: usize) -> String {
    let is_directional = |c| matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    let words = text.split(|c: char| c.is_whitespace() || c.is_control() || is_directional(c));
    let mut line = String::new();
    for word in words.filter(|word| !word.is_empty()) {
        if !line.is_empty() {
            line.push(' ');
        }
        line.push_str(word);
        if line.len() > max_bytes {
            line.truncate(line.floor_char_boundary(max_bytes - '…'.len_utf8()));
            line.push('…');
            break;
        }
    }
    line
}
