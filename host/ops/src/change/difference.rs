//! Compares the settings of two revisions.

use std::collections::{BTreeMap, BTreeSet};

use aedile_control::Record;
use serde::Serialize;
use serde_json::{Map, Value, json};

/// Fields that describe the change rather than the settings.
const AUDIT_FIELDS: [&str; 5] = ["action", "who", "why", "at_ms", "of"];

/// A table with a longer path is one value, because each of its keys would repeat the path.
const MAX_TABLE_PATH: usize = 256;

/// A setting that differs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Difference {
    /// Its path, such as `config.rules`. A list is one value.
    pub key: String,
    /// The earlier value; null if it was unset.
    pub before: Value,
    /// The later value; null if it is unset.
    pub after: Value,
}

/// Every setting that differs between two versions, in the order of their paths. Either may be absent.
pub fn differences(before: Option<&Record>, after: Option<&Record>) -> Vec<Difference> {
    let before = before.map(settings).unwrap_or_default();
    let after = after.map(settings).unwrap_or_default();
    let keys: BTreeSet<&String> = before.keys().chain(after.keys()).collect();
    let differences = keys.into_iter().map(|key| Difference {
        key: key.clone(),
        before: before.get(key).cloned().unwrap_or_default(),
        after: after.get(key).cloned().unwrap_or_default(),
    });
    differences
        .filter(|change| change.before != change.after)
        .collect()
}

/// The printable paths of the keys that have a value in one configuration, and none in the next.
pub(crate) fn dropped_keys(before: &Map<String, Value>, after: &Map<String, Value>) -> Vec<String> {
    let mut dropped = Vec::new();
    for (key, old) in before.iter().filter(|(_, old)| !old.is_null()) {
        let path = key.escape_debug();
        match (old, after.get(key)) {
            (_, None | Some(Value::Null)) => dropped.push(path.to_string()),
            (Value::Object(old), Some(Value::Object(new))) => {
                let inner = dropped_keys(old, new).into_iter();
                dropped.extend(inner.map(|inner| format!("{path}.{inner}")));
            }
            _ => {}
        }
    }
    dropped
}

/// A version's settings by path.
fn settings(record: &Record) -> BTreeMap<String, Value> {
    let mut map = BTreeMap::new();
    if let Ok(Value::Object(fields)) = serde_json::to_value(record) {
        for (key, value) in fields {
            if !AUDIT_FIELDS.contains(&key.as_str()) {
                flatten(key, value, &mut map);
            }
        }
    }
    flatten(
        "schedule".to_owned(),
        json!(record.spec.run_limits),
        &mut map,
    );
    if let Some(idempotent) = map.remove("schedule.idempotent") {
        map.insert("idempotent".to_owned(), idempotent);
    }
    map
}

fn flatten(path: String, value: Value, map: &mut BTreeMap<String, Value>) {
    match value {
        Value::Object(fields) if path.len() <= MAX_TABLE_PATH => {
            for (key, value) in fields {
                flatten(format!("{path}.{key}"), value, map);
            }
        }
        Value::Null => {}
        other => {
            map.insert(path, other);
        }
    }
}

#[cfg(test)]
mod tests {
    use aedile_control::{Action, ModuleRef, Record};

    use super::*;

    fn differences(before: Option<&Record>, after: &Record) -> Vec<Difference> {
        super::differences(before, Some(after))
    }

    #[test]
    fn a_key_is_dropped_if_it_loses_its_value() {
        let before = json!({"a": 1, "b": {"c": [1]}, "unset": null});
        for (after, dropped) in [
            (json!({"a": {"new": 2}, "b": {"c": []}, "d": 1}), &[][..]),
            (json!({"a": 1, "b": 2}), &[]),
            (json!({"a": null, "b": {"d": [1]}}), &["a", "b.c"]),
            (json!({}), &["a", "b"]),
        ] {
            let [before, after] =
                [&before, &after].map(|config| config.as_object().expect("an object"));
            assert_eq!(dropped_keys(before, after), dropped, "{after:?}");
        }
    }

    #[test]
    fn only_changed_settings_are_listed() {
        let one = Record::new(Action::Deploy, ModuleRef::Embedded, "1.0.0".to_owned());
        let mut other = one.clone().by(Action::Set, "bob", "why");
        assert_eq!(differences(Some(&one), &other), []);
        other
            .spec
            .config
            .insert("rules".to_owned(), json!({"deep": [1]}));
        other.spec.limits.memory = Some(5);
        other.spec.grants.push("storage.head".to_owned());
        let keys = differences(Some(&one), &other)
            .into_iter()
            .map(|change| change.key);
        assert_eq!(
            Vec::from_iter(keys),
            ["config.rules.deep", "grants", "limits.memory"]
        );
        assert!(
            differences(None, &one)
                .iter()
                .all(|change| change.before.is_null())
        );
    }
}
