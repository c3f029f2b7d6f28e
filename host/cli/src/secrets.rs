//! Masks secrets in output.
//!
//! Each crate masks the secrets it knows about. As a second line of defence, every log line
//! and error is searched for the secrets that this process was given.

use std::borrow::Cow;
use std::io::{self, Write};
use std::sync::{PoisonError, RwLock};

/// Minimum length of a secret. Shorter ones would mask ordinary words.
const SHORTEST: usize = 4;

/// The replacement for a secret.
const MASK: &str = "***";

static SECRETS: RwLock<Vec<String>> = RwLock::new(Vec::new());

/// Registers a secret to be masked.
pub(crate) fn register(secret: &str) {
    if secret.len() < SHORTEST {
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
    aedile_sql::passwords(text).for_each(|password| register(&password));
    let query = text.split_once('?').map_or("", |(_, query)| query);
    for (key, value) in url::form_urlencoded::parse(query.as_bytes()) {
        if secret(&key) {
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
    match mask(&error.to_string()) {
        Cow::Owned(masked) if error.use_stderr() => io::stderr().write_all(masked.as_bytes()),
        _ => error.print(),
    }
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
            if secret(name) {
                register(value);
                // Without the scheme, as in `Bearer …`.
                let value = percent_decoded(value);
                register(value.rsplit(' ').next().unwrap_or_default());
            }
        }
    }
}

/// Whether a parameter or header with this name is likely to hold a secret.
fn secret(name: &str) -> bool {
    let name = name.to_lowercase();
    let words = [
        "password",
        "secret",
        "token",
        "sslkey",
        "api-key",
        "authorization",
    ];
    words.iter().any(|word| name.contains(word))
}

/// Replaces every registered secret in `text`.
pub(crate) fn mask(text: &str) -> Cow<'_, str> {
    let secrets = SECRETS.read().unwrap_or_else(PoisonError::into_inner);
    let mut masked = Cow::Borrowed(text);
    for secret in secrets.iter() {
        if masked.contains(secret.as_str()) {
            masked = Cow::Owned(masked.replace(secret.as_str(), MASK));
        }
    }
    masked
}

fn percent_decoded(text: &str) -> String {
    // Form decoding turns `+` into a space, but in a URL password it is literal.
    let pair = format!("p={}", text.replace('+', "%2B"));
    url::form_urlencoded::parse(pair.as_bytes())
        .map(|(_, value)| value.into_owned())
        .next()
        .unwrap_or_default()
}

/// Standard error with secrets masked. The logger writes whole lines, so no secret is
/// split.
///
/// Write errors are ignored: a full disk or a closed pipe must not stop the node.
#[derive(Debug)]
pub(crate) struct MaskedStderr;

impl Write for MaskedStderr {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let _ = match std::str::from_utf8(bytes) {
            Ok(text) => io::stderr().write_all(mask(text).as_bytes()),
            Err(_) => io::stderr().write_all(bytes),
        };
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        let _ = io::stderr().flush();
        Ok(())
    }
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
        assert_eq!(mask("qwertyuiop"), "***");
    }

    #[test]
    fn a_password_in_a_malformed_url_is_masked() {
        register_url("postgres://pico:broken pass@word@db:port/pico");
        assert_eq!(mask("near broken pass@word"), "near ***");
    }

    #[test]
    fn a_short_text_masks_nothing() {
        register("a");
        assert_eq!(mask("a cat"), "a cat");
    }
}
