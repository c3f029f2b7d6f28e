//! Compares a configuration with those that the job has had.

use aedile_plugin::{Failure, Host, approval, duration};
use serde_json::Value;

use crate::Keys;
use crate::config::Config;

/// The keys that name the times.
const COLUMN_KEYS: [&str; 4] = ["database", "schema", "table", "column"];
/// The further keys that choose rows, besides `ttl`.
const ROW_KEYS: [&str; 5] = ["where", "unit", "zone", "children", "row-security"];

/// Whether the job has yet to show that it does not empty its table.
pub(crate) fn is_new(host: &impl Host, config: &Config) -> bool {
    !approval::settled(host).is_some_and(|settled| covers(&settled, &config.selection))
}

/// Whether a configuration chooses no row that the settled one would not.
fn covers(settled: &Keys, config: &Keys) -> bool {
    let ttl = |keys: &Keys| duration::parse(keys.get("ttl")?.as_str()?).ok();
    let is_as_long = ttl(settled).is_some_and(|settled| Some(settled) <= ttl(config));
    is_as_long && agree(settled, config, &COLUMN_KEYS) && agree(settled, config, &ROW_KEYS)
}

fn agree(one: &Keys, other: &Keys, keys: &[&str]) -> bool {
    keys.iter().all(|&key| one.get(key) == other.get(key))
}

/// Refuses an ambiguous `ttl`, unless the job had it before that was checked.
pub(crate) fn check_ttl(host: &impl Host, config: &Config) -> Result<(), Failure> {
    let text = config.selection.get("ttl").and_then(Value::as_str);
    match text.and_then(duration::ambiguity) {
        Some(problem) if !had_earlier(host, config, &["ttl"]) => {
            Err(Failure::Reject(format!("`ttl`: {problem}")))
        }
        _ => Ok(()),
    }
}

/// Whether the job read this column with the same `zone` before that was checked.
pub(crate) fn had_zone_earlier(host: &impl Host, config: &Config) -> bool {
    had_earlier(host, config, &[&COLUMN_KEYS[..], &["zone"]].concat())
}

fn had_earlier(host: &impl Host, config: &Config, keys: &[&str]) -> bool {
    let earlier = approval::earlier_configs(host);
    (earlier.iter()).any(|earlier| agree(earlier, &config.selection, keys))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::config::tests::with;

    #[test]
    fn only_a_longer_ttl_keeps_a_selection_that_chooses_other_rows() {
        let settled = with(&json!({"ttl": "30d", "where": "done"})).unwrap();
        for (changes, is_covered) in [
            (json!({}), true),
            (json!({"ttl": "720h"}), true),
            (json!({"ttl": "1 month"}), true),
            (json!({"batch-size": 5, "max-delete": 9}), true),
            (json!({"archive": "old"}), true),
            (json!({"ttl": "29d"}), false),
            (json!({"ttl": "31d", "where": null}), false),
            (json!({"column": "created"}), false),
            (json!({"database": "other"}), false),
            (json!({"unit": "ms"}), false),
            (json!({"children": ["log"]}), false),
        ] {
            let mut keys = json!({"ttl": "30d", "where": "done"});
            (keys.as_object_mut().unwrap()).extend(changes.as_object().unwrap().clone());
            let config = with(&keys).unwrap();
            let found = covers(&settled.selection, &config.selection);
            assert_eq!(found, is_covered, "{changes}");
        }
    }
}
