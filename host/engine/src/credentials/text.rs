//! Recognises credentials in free text, such as SQL or the body of a request.

use std::ops::Range;

use super::is_credential_name;

/// How the tokens of common services begin. The first is that of every JSON Web Token.
const ISSUERS: [&str; 11] = [
    "eyJ",
    "sk_live_",
    "sk_test_",
    "sk-",
    "sb_secret_",
    "ghp_",
    "github_pat_",
    "glpat-",
    "xoxb-",
    "xoxp-",
    "AKIA",
];
const ISSUED_BYTES: usize = 20;

/// A shorter word could be an ordinary value.
const TOKEN_BYTES: usize = 8;
/// No name has so long a run of letters and digits with a digit or both cases in it.
const RANDOM_BYTES: usize = 12;

/// The credentials in a text, in order and without overlaps.
pub(super) fn credentials(text: &str) -> Vec<Range<usize>> {
    let is_connection_string = text.contains("host=") || text.contains("dbname=");
    let (mut found, mut done) = (Vec::new(), 0);
    let mut earlier = [0..0, 0..0];
    for word in words(text) {
        if word.start >= done {
            let spans = if text[word.end..].starts_with("://") {
                in_url(text, &word)
            } else {
                let names = earlier.clone().map(|name| text[name].to_ascii_lowercase());
                let gap = &text[earlier[1].end..word.start];
                let length = token_length(
                    &names,
                    gap,
                    &text[word.start..],
                    word.len(),
                    is_connection_string,
                );
                Vec::from_iter(length.map(|length| word.start..word.start + length))
            };
            done = spans.last().map_or(done, |span| span.end);
            found.extend(spans);
        }
        earlier = [earlier[1].clone(), word];
    }
    found
}

/// The words of a credential that no other text is likely to have. Unless it `is_certain` to be one,
/// they must look random.
pub(super) fn tokens_in(credential: &str, is_certain: bool) -> impl Iterator<Item = &str> {
    let all = words(credential).map(|word| &credential[word]);
    all.filter(move |word| is_random(word) || (is_certain && is_mixed(word, TOKEN_BYTES)))
}

/// The length of the credential with which `rest` starts, after two `names` and a `gap`. Its first word
/// has the length `word`.
fn token_length(
    [first, name]: &[String; 2],
    gap: &str,
    rest: &str,
    word: usize,
    is_connection_string: bool,
) -> Option<usize> {
    let is_password = name == "password" || (first == "identified" && name == "by");
    if is_password && gap.trim_start() == "'" && gap.starts_with(char::is_whitespace) {
        return Some(length_before(rest, &['\'']));
    }
    if is_password && gap == "=" && is_connection_string {
        return Some(length_before(rest, &['\'', ' ', '\n']));
    }
    // Base64 has these characters too.
    let end = rest.find(|c| !is_in_word(c) && !"+/=".contains(c));
    let token = &rest[..end.unwrap_or(rest.len())];
    if is_issued(&rest[..word]) || is_announced(name, gap, token) {
        return Some(token.len());
    }
    None
}

fn length_before(text: &str, ends: &[char]) -> usize {
    text.find(ends).unwrap_or(text.len())
}

fn is_issued(word: &str) -> bool {
    word.len() >= ISSUED_BYTES && ISSUERS.iter().any(|start| word.starts_with(start))
}

/// Whether the name before a token makes it a credential.
fn is_announced(name: &str, gap: &str, token: &str) -> bool {
    match (name, gap) {
        ("bearer", " ") => token.len() >= TOKEN_BYTES,
        ("basic" | "token", " ") => is_random(token),
        _ => is_assignment(gap) && names_value(name) && is_mixed(token, TOKEN_BYTES),
    }
}

/// Whether this can stand between a name and its value in a form, in JSON or in SQL.
fn is_assignment(gap: &str) -> bool {
    let mut signs = gap.chars().filter(|c| !c.is_whitespace());
    gap == "=" || (gap.contains(['\'', '"']) && signs.all(|c| "'\"\\:=>,".contains(c)))
}

/// Columns such as `token_expires_at` describe a credential, and do not hold one.
fn names_value(name: &str) -> bool {
    let last = name.rsplit(['_', '-', '.']).next().unwrap_or_default();
    is_credential_name(last) || (last == "key" && is_credential_name(name))
}

/// The password of the URL with this scheme, and what follows its host. Other schemes than HTTP's name a
/// database or a bucket in their path, which stays.
fn in_url(text: &str, scheme: &Range<usize>) -> Vec<Range<usize>> {
    let start = scheme.end + "://".len();
    let rest = &text[start..];
    // A text that is one URL can have any character in it.
    let is_whole = text[..scheme.start].trim().is_empty();
    let length = rest.find(|c| !is_whole && ends_url(c));
    let url = rest[..length.unwrap_or(rest.len())].trim_end();
    let is_http = text[scheme.clone()]
        .to_ascii_lowercase()
        .starts_with("http");
    let host_end = length_before(url, &['/', '?', '#']);
    let public_end = if is_http {
        host_end
    } else {
        length_before(url, &['?', '#'])
    };
    let spans = [
        in_login(&url[..host_end], is_http),
        public_end + 1..url.len(),
    ];
    spans
        .into_iter()
        .filter(|span| !span.is_empty())
        .map(|span| start + span.start..start + span.end)
        .collect()
}

/// The password before a URL's host, which may be empty. In HTTP, a user without one is a token.
fn in_login(authority: &str, is_http: bool) -> Range<usize> {
    let end = authority.rfind('@').unwrap_or(0);
    match authority[..end].find(':') {
        Some(colon) => colon + 1..end,
        None if is_http => 0..end,
        None => end..end,
    }
}

fn ends_url(c: char) -> bool {
    c.is_whitespace() || "'\"`<>\\".contains(c)
}

fn is_in_word(c: char) -> bool {
    c.is_ascii_alphanumeric() || "_-.~%".contains(c)
}

fn words(text: &str) -> impl Iterator<Item = Range<usize>> {
    let mut position = 0;
    std::iter::from_fn(move || {
        let start = position + text[position..].find(is_in_word)?;
        let length = text[start..].find(|c| !is_in_word(c));
        position = length.map_or(text.len(), |length| start + length);
        Some(start..position)
    })
}

/// Whether the word is this long, and has a letter and a digit, or a capital after a small letter.
fn is_mixed(word: &str, length: usize) -> bool {
    let has = |class: fn(&u8) -> bool| word.as_bytes().iter().any(class);
    let mut pairs = word.as_bytes().array_windows();
    word.len() >= length
        && ((has(u8::is_ascii_digit) && has(u8::is_ascii_alphabetic))
            || pairs.any(|[one, next]| one.is_ascii_lowercase() && next.is_ascii_uppercase()))
}

fn is_random(word: &str) -> bool {
    let mut runs = word.split(|c: char| !c.is_ascii_alphanumeric());
    runs.any(|run| is_mixed(run, RANDOM_BYTES))
}
