//! The keys of a plugin's metric series.
//!
//! A key is the metric's name, followed by its labels if it has any:
//! `bytes{prefix="/logs",tier="hot"}`. Labels are sorted by name, and values are JSON strings.

use serde_json::{Deserializer, Value};

/// The number of series beyond which new labeled ones are dropped.
pub const MAX_SERIES: usize = 1000;

/// Builds a key from sorted labels.
pub(crate) fn key<'a>(name: &str, labels: impl Iterator<Item = (&'a str, &'a str)>) -> String {
    let labels: Vec<_> = labels
        .map(|(label, value)| format!("{label}={}", Value::from(value)))
        .collect();
    if labels.is_empty() {
        name.to_owned()
    } else {
        format!("{name}{{{}}}", labels.join(","))
    }
}

/// The metric name in a key.
pub fn name(key: &str) -> &str {
    key.split_once('{').map_or(key, |(name, _)| name)
}

/// The label names and values in a key.
pub fn labels(key: &str) -> impl Iterator<Item = (&str, String)> {
    let mut rest = &key[name(key).len()..];
    std::iter::from_fn(move || {
        let (label, tail) = rest.strip_prefix(['{', ','])?.split_once('=')?;
        let mut values = Deserializer::from_str(tail).into_iter();
        let value = values.next()?.ok()?;
        rest = tail.get(values.byte_offset()..)?;
        Some((label, value))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_label_value_survives_a_round_trip() {
        for value in ["plain", "\"},b=\"x", "a\\", "1\n2\r\0", "{=ß}"] {
            let key = key("bytes", [("a", value), ("z", "last")].into_iter());
            assert_eq!(name(&key), "bytes");
            let expected = [("a", value.to_owned()), ("z", "last".to_owned())];
            assert_eq!(labels(&key).collect::<Vec<_>>(), expected);
        }
        assert_eq!(labels("bytes").count(), 0);
    }
}
