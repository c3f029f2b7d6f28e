//! The target of a redirect: where it is, and what a message may say of it.

use aedile_endpoint::{one_line, origin};
use aedile_plugin::{Request, Response};

const MAX_SHOWN_BYTES: usize = 120;
/// A part of a path up to this long, such as `v2`, is no credential.
const MAX_TRIVIAL_BYTES: usize = 3;
/// A longer word could be a token that happens to have only letters.
const MAX_WORD_BYTES: usize = 15;

/// The `Location` of a response that redirects.
pub(crate) fn of(response: &Response) -> Option<&str> {
    let mut headers = response.headers.iter();
    let location = headers.find(|header| header.name == "location")?;
    matches!(response.status, 301..=303 | 307 | 308).then_some(location.value.trim())
}

/// The absolute URL of `location`, whose dot segments the host removes. `None` unless it is an HTTP
/// URL without a login, in a spelling in which the host must find the same origin.
pub(crate) fn resolve(base: &str, location: &str) -> Option<String> {
    let (base, location) = (before(base, &['#']), before(location, &['#']));
    if before(location, &['?']).contains('\\') || location.contains(char::is_control) {
        return None;
    }
    let base_origin = origin(base).ok()?;
    let has_scheme = before(location, &['/', '?']).contains(':');
    let target = match location.as_bytes() {
        _ if has_scheme => location.to_owned(),
        [] => base.to_owned(),
        [b'/', b'/', ..] => format!("{}:{location}", before(base, &[':'])),
        [b'/', ..] => format!("{base_origin}{location}"),
        [b'?', ..] => format!("{}{location}", before(base, &['?'])),
        _ => {
            let (folder, _) = path(base).rsplit_once('/').unwrap_or_default();
            format!("{base_origin}{folder}/{location}")
        }
    };
    origin(&target).is_ok().then_some(target)
}

pub(crate) fn is_same_origin(one: &str, other: &str) -> bool {
    normal_origin(one) == normal_origin(other)
}

fn normal_origin(url: &str) -> String {
    let origin = origin(url).unwrap_or_default().to_ascii_lowercase();
    let is_tls = origin.starts_with("https:");
    let default_port = if is_tls { ":443" } else { ":80" };
    let shortest = origin.strip_suffix(default_port).unwrap_or(&origin);
    shortest.to_owned()
}

/// Names a target without its query, and without the parts of its path that could be a credential.
pub(crate) fn describe(request: &Request, target: &str) -> String {
    let parts = path(target).split('/');
    let parts = parts.map(|part| {
        if is_public(request, part) {
            part
        } else {
            "***"
        }
    });
    let origin = origin(target).unwrap_or_default();
    let shown = format!("{origin}{}", Vec::from_iter(parts).join("/"));
    let shown = one_line(&shown, MAX_SHOWN_BYTES);
    if path(target).strip_suffix('/') == Some(path(&request.url)) && path(target) != "/" {
        format!("{shown} (the same path with a final slash)")
    } else {
        shown
    }
}

/// Whether a part of a path is a plain word that the server has not taken from the request.
fn is_public(request: &Request, part: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_lowercase() || b"-_.".contains(&byte);
    let is_word = part.len() <= MAX_WORD_BYTES && part.bytes().all(is_plain);
    let body = String::from_utf8_lossy(&request.body);
    let values = request.headers.iter().map(|header| header.value.as_str());
    let mut sent = values.chain([after_origin(&request.url), &*body]);
    part.len() <= MAX_TRIVIAL_BYTES
        || (is_word && !sent.any(|text| text.to_ascii_lowercase().contains(part)))
}

/// The path and all that follows it.
pub(crate) fn after_origin(url: &str) -> &str {
    &url[origin(url).map_or(0, str::len)..]
}

fn path(url: &str) -> &str {
    before(after_origin(url), &['?', '#'])
}

fn before<'a>(text: &'a str, ends: &[char]) -> &'a str {
    text.split(ends).next().unwrap_or(text)
}
