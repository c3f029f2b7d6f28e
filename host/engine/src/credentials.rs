//! Finds the credentials in a job's configuration, so that whatever shows one masks the same parts.
//!
//! A credential is the value of a key that is named like one, a header, the login, path or query of a
//! URL, or a token in other text, such as SQL.

#[cfg(test)]
mod tests;
mod text;

use std::collections::BTreeSet;
use std::ops::Range;

use serde_json::{Map, Value};

/// What is shown in place of a secret.
pub const MASK: &str = "***";

/// The headers that describe a request, and never authorise it.
const PLAIN_HEADERS: [&str; 3] = ["accept", "content-type", "user-agent"];

/// Masks the credentials in the value of a setting. `path` has its keys, with dots between them.
pub fn mask(path: &str, value: &mut Value) {
    mask_in(Place::of_path(path), value);
}

/// A text, such as a run's input, with its credentials masked.
pub fn masked_text(text: &str) -> String {
    let Ok(mut document @ (Value::Object(_) | Value::Array(_))) = serde_json::from_str(text) else {
        return masked(Place::Other, text);
    };
    if mask_in(Place::Other, &mut document) {
        return document.to_string();
    }
    text.to_owned()
}

/// Masks each `config`, each difference between two configurations and each run's `input` in a report.
/// Returns whether that has changed it.
pub fn mask_report(report: &mut Value) -> bool {
    let mut has_changed = false;
    match report {
        Value::Array(items) => {
            for item in items {
                has_changed |= mask_report(item);
            }
        }
        Value::Object(fields) => {
            let difference = place_of_difference(fields);
            for (name, value) in fields {
                has_changed |= match (name.as_str(), difference, value) {
                    ("config", _, value) => mask_in(Place::Other, value),
                    ("before" | "after", Some(place), value) => mask_in(place, value),
                    ("input", _, Value::String(text)) => {
                        let shown = masked_text(text);
                        replace(text, shown)
                    }
                    (.., value) => mask_report(value),
                };
            }
        }
        _ => {}
    }
    has_changed
}

/// The place in a configuration, if these are the fields of a difference between two.
fn place_of_difference(fields: &Map<String, Value>) -> Option<Place> {
    let path = fields.get("key")?.as_str()?.strip_prefix("config.")?;
    Some(Place::of_path(path))
}

/// The parts of a value's credentials that are unlikely to occur in any other text.
pub fn tokens(value: &Value) -> BTreeSet<&str> {
    let mut found = BTreeSet::new();
    collect(Place::Other, value, &mut found);
    found
}

/// The top-level keys of a configuration that hold a token, or a header that is named like a credential.
pub fn keys_with_tokens(config: &Map<String, Value>) -> impl Iterator<Item = &str> {
    let entries = config.iter().map(|(key, value)| (key.as_str(), value));
    entries
        .filter(|(key, value)| holds_token(Place::Other.inside(key), value))
        .map(|(key, _)| key)
}

fn holds_token(place: Place, value: &Value) -> bool {
    if let (Place::Headers, Value::Object(headers)) = (place, value)
        && headers.keys().any(|name| is_credential_name(name))
    {
        return true;
    }
    let mut found = BTreeSet::new();
    collect(place, value, &mut found);
    !found.is_empty()
}

/// The top-level key in which a new configuration repeats a credential of the old one as it is shown.
pub fn key_with_copied_mask<'a>(
    old: &Map<String, Value>,
    new: &'a Map<String, Value>,
) -> Option<&'a str> {
    field_with_copied_mask(Place::Other, old, new)
}

fn field_with_copied_mask<'a>(
    place: Place,
    old: &Map<String, Value>,
    new: &'a Map<String, Value>,
) -> Option<&'a str> {
    for (key, new) in new {
        if let Some(old) = old.get(key)
            && is_copied_mask(place.inside(key), old, new)
        {
            return Some(key);
        }
    }
    None
}

fn is_copied_mask(place: Place, old: &Value, new: &Value) -> bool {
    match (old, new) {
        (Value::String(old), Value::String(new)) => new != old && *new == masked(place, old),
        (Value::Array(old), Value::Array(new)) => {
            let mut pairs = old.iter().zip(new);
            pairs.any(|(old, new)| is_copied_mask(place, old, new))
        }
        (Value::Object(old), Value::Object(new)) => {
            field_with_copied_mask(place, old, new).is_some()
        }
        _ => false,
    }
}

/// Replaces the [`tokens`] of a configuration in a message about it.
pub fn conceal(message: &str, config: &Value) -> String {
    let mut message = message.to_owned();
    for token in tokens(config) {
        message = message.replace(token, MASK);
    }
    message
}

/// Whether a key, a header or a parameter of this name holds a credential.
pub fn is_credential_name(name: &str) -> bool {
    const WORDS: [&str; 14] = [
        "password",
        "passwd",
        "passphrase",
        "secret",
        "token",
        "credential",
        "authorization",
        "cookie",
        "apikey",
        "accesskey",
        "privatekey",
        "routingkey",
        "servicekey",
        "sslkey",
    ];
    let letters = name.to_ascii_lowercase().replace(['-', '_', ' '], "");
    matches!(&*letters, "auth" | "pass" | "pwd") || WORDS.iter().any(|word| letters.contains(word))
}

/// What the keys that lead to a value say about it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    /// One of them is named like a credential.
    Credential,
    /// The table `headers`.
    Headers,
    Header,
    Other,
}

impl Place {
    fn of_path(path: &str) -> Self {
        path.split('.').fold(Self::Other, Self::inside)
    }

    fn inside(self, key: &str) -> Self {
        let is = |name: &str| key.eq_ignore_ascii_case(name);
        match self {
            _ if self == Self::Credential || is_credential_name(key) => Self::Credential,
            Self::Headers if PLAIN_HEADERS.into_iter().any(is) => Self::Other,
            Self::Headers | Self::Header => Self::Header,
            _ if is("headers") => Self::Headers,
            _ => Self::Other,
        }
    }

    /// The credentials in a text at this place, in order.
    fn find(self, text: &str) -> Vec<Range<usize>> {
        match self {
            Self::Other => text::credentials(text),
            _ if text.is_empty() => Vec::new(),
            _ => Vec::from_iter(Some(0..text.len())),
        }
    }
}

/// Returns whether it has changed the value.
fn mask_in(place: Place, value: &mut Value) -> bool {
    let mut has_changed = false;
    match value {
        Value::String(text) => {
            let shown = masked(place, text);
            return replace(text, shown);
        }
        Value::Number(_) if place == Place::Header => return replace(value, MASK.into()),
        Value::Array(items) => {
            for item in items {
                has_changed |= mask_in(place, item);
            }
        }
        Value::Object(fields) => {
            for (key, value) in fields {
                has_changed |= mask_in(place.inside(key), value);
            }
        }
        _ => {}
    }
    has_changed
}

/// Returns whether the new value differs.
fn replace<T: PartialEq>(value: &mut T, new: T) -> bool {
    std::mem::replace(value, new) != *value
}

fn masked(place: Place, text: &str) -> String {
    let (mut shown, mut done) = (String::new(), 0);
    for span in place.find(text) {
        shown.extend([&text[done..span.start], MASK]);
        done = span.end;
    }
    shown + &text[done..]
}

fn collect<'a>(place: Place, value: &'a Value, found: &mut BTreeSet<&'a str>) {
    match value {
        Value::String(text) => {
            for span in place.find(text) {
                // Most of a URL or of a header is ordinary words.
                let is_certain = place == Place::Credential
                    || (place == Place::Other && !text[..span.start].ends_with(['/', '?', '#']));
                found.extend(text::tokens_in(&text[span], is_certain));
            }
        }
        Value::Array(items) => items.iter().for_each(|item| collect(place, item, found)),
        Value::Object(fields) => {
            for (key, value) in fields {
                collect(place.inside(key), value, found);
            }
        }
        _ => {}
    }
}
