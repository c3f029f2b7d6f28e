//! Compares a configuration with those that the job has had.

use std::time::Duration;

use aedile_plugin::{Failure, Host, approval, duration};
use serde_json::Value;

use crate::Keys;
use crate::rules::config::Config;

/// The keys that name the times.
const COLUMN_KEYS: [&str; 4] = ["database", "schema", "table", "column"];
/// The further keys that choose rows, besides `ttl`.
const ROW_KEYS: [&str; 5] = ["where", "unit", "zone", "children", "row-security"];
/// A job's first `ttl` below this may have the wrong unit.
const SHORT_TTL: Duration = Duration::from_hours(24);

/// How far the job's past runs vouch for its selection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Standing {
    /// A run has deleted rows under it, or under a shorter `ttl`.
    Settled,
    New,
    /// It is new, and its `ttl` looks like a slip.
    Doubtful,
}

impl Standing {
    pub(crate) fn read(host: &impl Host, config: &Config) -> Self {
        match approval::settled(host) {
            Some(settled) => Self::beside(&config.selection, &settled),
            None => Self::unproven(&config.selection, &approval::live_configs(host)),
        }
    }

    fn beside(selection: &Keys, settled: &Keys) -> Self {
        let has_same_rows =
            agree(settled, selection, &COLUMN_KEYS) && agree(settled, selection, &ROW_KEYS);
        match ttl(settled) {
            Some(longer) if ttl(selection) < Some(longer) => Self::Doubtful,
            Some(_) if has_same_rows => Self::Settled,
            _ => Self::New,
        }
    }

    /// For a job that has deleted no row under any of the configurations that it has had.
    fn unproven(selection: &Keys, configs: &[Keys]) -> Self {
        let own = ttl(selection).unwrap_or_default();
        // Zero is for a column of deadlines, and is the same in every unit.
        let is_short = !own.is_zero() && own < SHORT_TTL;
        if is_short || configs.iter().any(|config| ttl(config) > Some(own)) {
            Self::Doubtful
        } else {
            Self::New
        }
    }
}

fn ttl(keys: &Keys) -> Option<Duration> {
    duration::parse(keys.get("ttl")?.as_str()?).ok()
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
    use Standing::{Doubtful, New, Settled};
    use serde_json::json;

    use super::*;
    use crate::rules::config::tests::with;

    fn selection(ttl: &str) -> Keys {
        with(&json!({"ttl": ttl})).unwrap().selection
    }

    #[test]
    fn only_a_longer_ttl_keeps_a_selection_that_chooses_other_rows() {
        let settled = with(&json!({"ttl": "30d", "where": "done"})).unwrap();
        for (changes, standing) in [
            (json!({}), Settled),
            (json!({"ttl": "720h"}), Settled),
            (json!({"ttl": "1 month"}), Settled),
            (json!({"batch-size": 5, "max-delete": 9}), Settled),
            (json!({"archive": "old"}), Settled),
            (json!({"ttl": "29d"}), Doubtful),
            (json!({"ttl": "0d", "where": null}), Doubtful),
            (json!({"ttl": "31d", "where": null}), New),
            (json!({"column": "created"}), New),
            (json!({"database": "other"}), New),
            (json!({"unit": "ms"}), New),
            (json!({"children": ["log"]}), New),
        ] {
            let mut keys = json!({"ttl": "30d", "where": "done"});
            (keys.as_object_mut().unwrap()).extend(changes.as_object().unwrap().clone());
            let config = with(&keys).unwrap();
            let found = Standing::beside(&config.selection, &settled.selection);
            assert_eq!(found, standing, "{changes}");
        }
    }

    #[test]
    fn a_ttl_under_a_day_is_doubtful_until_the_job_has_run_with_it() {
        let first =
            ["0s", "7s", "7m", "23h", "24h"].map(|ttl| Standing::unproven(&selection(ttl), &[]));
        assert_eq!(first, [New, Doubtful, Doubtful, Doubtful, New]);
        let narrowed = with(&json!({"ttl": "7m", "where": "done"})).unwrap();
        let standing = Standing::beside(&narrowed.selection, &selection("7m"));
        assert_eq!(standing, New);
    }

    #[test]
    fn a_shortened_ttl_is_doubtful_although_the_longer_one_has_deleted_nothing() {
        let configs = ["9d", "90d", "7m"].map(selection);
        let found = ["9d", "90d"].map(|ttl| Standing::unproven(&selection(ttl), &configs));
        assert_eq!(found, [Doubtful, New]);
    }
}
