//! Masks secrets in output.
//!
//! Each crate masks the secrets it knows about. As a second line of defence, every log line
//! and error is searched for the secrets that this process was given. A secret that could be an
//! ordinary word is masked only where a secret stands: replacing it elsewhere would garble the
//! text, and reveal the word.

use std::borrow::Cow;
use std::io;
use std::sync::{PoisonError, RwLock};

use aedile_engine::credentials::{MASK, is_credential_name};

use crate::output::style::Style;
use crate::output::{diagnostic, escape, stderr};

static SECRETS: RwLock<Vec<String>> = RwLock::new(Vec::new());

/// Registers a secret to be masked.
pub(crate) fn register(secret: &str) {
    if secret.is_empty() {
        return;
    }
    let mut secrets = SECRETS.write().unwrap_or_else(PoisonError::into_inner);
    if !secrets.iter().any(|known| known == secret) {
        secrets.push(secret.to_owned());
    }
}

/// Registers the password of a URL or `key=value` string, in encoded and decoded form.
pub(crate) fn register_url(text: &str) {
    // A string that the URL parser rejects may still contain a password.
    if let Some((_, rest)) = text.split_once("://")
        && let Some((user, _)) = rest.rsplit_once('@')
        && let Some((_, password)) = user.split_once(':')
    {
        register(password);
        let decoded = percent_decoded(password);
        register(&decoded);
    }
    aedile_connect::passwords(text).for_each(|password| register(&password));
    let query = text.split_once('?').map_or("", |(_, query)| query);
    for (key, value) in url::form_urlencoded::parse(query.as_bytes()) {
        if is_credential_name(&key) {
            register(&value);
        }
    }
}

/// Registers a variable's value if it is a credential.
pub(crate) fn register_variable(name: &str, value: &str) {
    match name {
        "AWS_SECRET_ACCESS_KEY" | "AWS_SESSION_TOKEN" | "PGPASSWORD" => register(value),
        "AWS_PROXY_URL" => register_url(value),
        _ => {}
    }
}

/// Print a command-line error. It quotes unexpected arguments, which include the password
/// when a connection string lacks its shell quotes.
pub(crate) fn print_usage_error(error: &clap::Error) -> io::Result<()> {
    for argument in std::env::args_os() {
        register_url(&argument.to_string_lossy());
    }
    let plain = error.to_string();
    let is_clean = diagnostic(&plain) == plain && arguments_are_printable();
    if is_clean || !error.use_stderr() {
        return error.print();
    }
    stderr::line(plain.trim_end());
    Ok(())
}

fn arguments_are_printable() -> bool {
    std::env::args_os().all(|argument| {
        let argument = argument.to_string_lossy();
        escape::controls(&argument, Style::default) == argument
    })
}

/// Registers the credentials in the environment.
pub(crate) fn register_environment() {
    for (name, value) in std::env::vars_os() {
        register_variable(&name.to_string_lossy(), &value.to_string_lossy());
    }
    // Headers as `name=value`, with commas between them.
    for name in [
        "OTEL_EXPORTER_OTLP_HEADERS",
        "OTEL_EXPORTER_OTLP_TRACES_HEADERS",
    ] {
        let headers = std::env::var(name).unwrap_or_default();
        for (name, value) in headers.split(',').filter_map(|pair| pair.split_once('=')) {
            if is_credential_name(name) {
                register(value);
                // Without the scheme, as in `Bearer …`.
                let value = percent_decoded(value);
                register(value.rsplit(' ').next().unwrap_or_default());
            }
        }
    }
}

/// Replaces the registered secrets in `text`.
pub(crate) fn mask(text: &str) -> Cow<'_, str> {
    let secrets = SECRETS.read().unwrap_or_else(PoisonError::into_inner);
    let mut spans = Vec::new();
    for secret in secrets.iter() {
        let anywhere = is_distinctive(secret);
        let found = text.match_indices(secret.as_str());
        spans.extend(
            found
                .map(|(at, _)| (at, at + secret.len()))
                .filter(|&(start, end)| {
                    anywhere || is_secret_position(&text[..start], &text[end..])
                }),
        );
    }
    if spans.is_empty() {
        return Cow::Borrowed(text);
    }
    spans.sort_unstable();
    let mut masked = String::new();
    let mut done = 0;
    for (start, end) in spans {
        if start >= done {
            masked.extend([&text[done..start], MASK]);
        }
        done = done.max(end);
    }
    Cow::Owned(masked + &text[done..])
}

/// Whether the secret is unlikely to occur by chance, unlike a word, a name or a number.
fn is_distinctive(secret: &str) -> bool {
    let has_letter = secret.contains(char::is_alphabetic);
    let is_word = secret.chars().all(char::is_alphabetic);
    let is_name = secret
        .chars()
        .all(|c| c.is_alphabetic() || "-_. ".contains(c));
    match secret.len() {
        16.. => true,
        12.. => !is_word,
        6.. => has_letter && !is_name,
        _ => false,
    }
}

/// Whether the text between these two is the password in a URL, the value of a secret parameter
/// or header, or a bearer token.
fn is_secret_position(before: &str, after: &str) -> bool {
    let head = before.trim_end_matches([' ', '\'', '"', '\\']);
    let key = head.strip_suffix(['=', ':']).and_then(|head| {
        let head = head.trim_end_matches([' ', '"', '\\']);
        head.rsplit(|c: char| !c.is_alphanumeric() && !"-_".contains(c))
            .next()
    });
    (before.ends_with(':') && after.starts_with('@'))
        || (key.is_some_and(is_credential_name) && !after.starts_with(char::is_alphanumeric))
        || head.ends_with("Bearer")
}

fn percent_decoded(text: &str) -> String {
    // Form decoding turns `+` into a space, but in a URL password it is literal.
    let pair = format!("p={}", text.replace('+', "%2B"));
    url::form_urlencoded::parse(pair.as_bytes())
        .map(|(_, value)| value.into_owned())
        .next()
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_masked_as_written_and_as_meant() {
        register_url("postgres://pico:hun%2Fter2@db/pico");
        assert_eq!(mask("bad: hun%2Fter2"), "bad: ***");
        assert_eq!(mask("bad: hun/ter2"), "bad: ***");
        register_url("postgres://db/pico?password=s3cr3t-query");
        assert_eq!(mask("x s3cr3t-query y"), "x *** y");
        register_url("-2@s3://b?secret_access_key=qwertyuiop");
        assert_eq!(mask("SECRET_KEY=qwertyuiop"), "SECRET_KEY=***");
    }

    #[test]
    fn a_password_in_a_malformed_url_is_masked() {
        register_url("postgres://pico:broken pass@word@db:port/pico");
        assert_eq!(mask("near broken pass@word"), "near ***");
    }

    #[test]
    fn a_password_that_is_a_word_is_masked_by_position() {
        for word in ["pico", "postgres", "picomq-url", "5432", "x"] {
            register_url(&format!("postgres://pico:{word}@db/pico"));
            let text = "--picomq-url: postgres://pico:PW@db:5432/pico, password='PW', Bearer PW";
            assert_eq!(mask(&text.replace("PW", word)), text.replace("PW", MASK));
        }
    }

    #[test]
    fn a_short_text_masks_nothing() {
        register("a");
        assert_eq!(mask("a cat"), "a cat");
    }
}
