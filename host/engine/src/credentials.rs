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

const MASK: &str = "***";

/// The headers that describe a request, and never authorise it.
const PLAIN_HEADERS: [&str; 3] = ["accept", "content-type", "user-agent"];

/// Masks the credentials in the value of a setting. `path` has its keys, with dots between them.
pub fn mask(path: &str, value: &mut Value) {
    mask_in(Place::of_path(path), value);
}

/// A text, such as a run's input, with its credentials masked.
pub fn masked_text(text: &str) -> String {
    let Ok(document @ (Value::Object(_) | Value::Array(_))) = serde_json::from_str(text) else {
        return masked(Place::Other, text);
    };
    let mut shown = document.clone();
    mask_in(Place::Other, &mut shown);
    if shown == document {
        return text.to_owned();
    }
    shown.to_string()
}

/// Masks each `config`, each difference between two configurations and each run's `input` in a report.
pub fn mask_report(report: &mut Value) {
    match report {
        Value::Array(items) => items.iter_mut().for_each(mask_report),
        Value::Object(fields) => {
            let key = fields.get("key").and_then(Value::as_str);
            let changed = key
                .and_then(|key| key.strip_prefix("config."))
                .map(Place::of_path);
            for (name, value) in fields {
                match (name.as_str(), changed, value) {
                    ("config", _, value) => mask_in(Place::Other, value),
                    ("before" | "after", Some(place), value) => mask_in(place, value),
                    ("input", _, Value::String(text)) => *text = masked_text(text),
                    (.., value) => mask_report(value),
                }
            }
        }
        _ => {}
    }
}

/// The parts of a value's credentials that are unlikely to occur in any other text.
pub fn tokens(value: &Value) -> BTreeSet<&str> {
    let mut found = BTreeSet::new();
    collect(Place::Other, value, &mut found);
    found
}

/// The top-level keys of a configuration that hold a token, or a header that is named like a credential.
pub fn keys_with_tokens(config: &Map<String, Value>) -> impl Iterator<Item = &str> {
    config.iter().filter_map(|(key, value)| {
        let (place, mut found) = (Place::Other.inside(key), BTreeSet::new());
        collect(place, value, &mut found);
        let mut names = value.as_object().into_iter().flat_map(Map::keys);
        let has_header = place == Place::Headers && names.any(|name| is_credential_name(name));
        (has_header || !found.is_empty()).then_some(key.as_str())
    })
}

/// The top-level key in which a new configuration repeats a credential of the old one as it is shown.
pub fn key_with_copied_mask<'a>(
    old: &Map<String, Value>,
    new: &'a Map<String, Value>,
) -> Option<&'a str> {
    let found = new.iter().find(|(key, new)| {
        old.get(*key)
            .is_some_and(|old| is_copied_mask(Place::Other.inside(key), old, new))
    });
    found.map(|(key, _)| key.as_str())
}

fn is_copied_mask(place: Place, old: &Value, new: &Value) -> bool {
    match (old, new) {
        (Value::String(old), Value::String(new)) => new != old && *new == masked(place, old),
        (Value::Array(old), Value::Array(new)) => {
            let mut pairs = old.iter().zip(new);
            pairs.any(|(old, new)| is_copied_mask(place, old, new))
        }
        (Value::Object(old), Value::Object(new)) => new.iter().any(|(key, new)| {
            old.get(key)
                .is_some_and(|old| is_copied_mask(place.inside(key), old, new))
        }),
        _ => false,
    }
}

/// Replaces the [`tokens`] of a configuration in a message about it.
pub fn conceal(message: &str, config: &Value) -> String {
    let tokens = tokens(config).into_iter();
    tokens.fold(message.to_owned(), |message, token| {
        message.replace(token, MASK)
    })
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
            _ => Vec::from_iter((!text.is_empty()).then_some(0..text.len())),
        }
    }
}

fn mask_in(place: Place, value: &mut Value) {
    match value {
        Value::String(text) => *text = masked(place, text),
        Value::Number(_) if place == Place::Header => *value = MASK.into(),
        Value::Array(items) => items.iter_mut().for_each(|item| mask_in(place, item)),
        Value::Object(fields) => {
            for (key, value) in fields {
                mask_in(place.inside(key), value);
            }
        }
        _ => {}
    }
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
