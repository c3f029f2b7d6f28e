//! The start of a response's body, for an error message.
//!
//! The host has masked the node's secrets. A server may also quote the request, whose URL, headers
//! and body no message may reveal.

use aedile_endpoint::one_line;
use aedile_plugin::Request;

use crate::location::after_origin;

const MAX_BYTES: usize = 300;
/// Shorter words would also match ordinary text.
const MIN_WORD_BYTES: usize = 8;
const PUBLIC_HEADERS: [&str; 3] = ["Accept", "Content-Type", "Idempotency-Key"];

/// The words that follow the rest of the error.
pub(crate) fn describe(request: &Request, body: &[u8]) -> String {
    let sent = String::from_utf8_lossy(&request.body);
    let private = private_words(request, &sent);
    // A word that the final cut would split must still be recognised.
    let longest = private.iter().map(|word| word.len()).max();
    let room = MAX_BYTES + longest.unwrap_or(0) + '…'.len_utf8();
    let mut text = one_line(&String::from_utf8_lossy(body), room);
    for word in private {
        text = text.replace(word, &"*".repeat(word.len()));
    }
    if text.is_empty() {
        "; the response is empty".to_owned()
    } else {
        format!("; the response is \"{}\"", one_line(&text, MAX_BYTES))
    }
}

/// The longest first, because one can contain another.
fn private_words<'a>(request: &'a Request, body: &'a str) -> Vec<&'a str> {
    let target = after_origin(&request.url);
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let headers = request.headers.iter().filter(|header| {
        let is_public = |name: &&str| header.name.eq_ignore_ascii_case(name);
        !PUBLIC_HEADERS.iter().any(is_public)
    });
    let values = headers.map(|header| header.value.as_str()).chain([query]);
    // In a path or a body, a word such as `products` is no credential, and may explain the error.
    let tokens = (words(path).chain(words(body)))
        .filter(|word| !word.bytes().all(|byte| byte.is_ascii_lowercase()));
    let mut all: Vec<_> = values
        .flat_map(|value| words(value).chain([value]))
        .chain(tokens)
        .filter(|word| word.len() >= MIN_WORD_BYTES)
        .collect();
    all.sort_by_key(|word| std::cmp::Reverse(word.len()));
    all
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| c.is_whitespace() || "/&=:;,\"{}[]".contains(c))
}
