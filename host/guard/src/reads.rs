//! Which keys of the key-value map a plugin may read.

use aedile_control::keys::key_subject::PLUGINS;
use aedile_control::{JobSpec, check_prefix};
use aedile_engine::Grant;
use aedile_state::PICOMQ_PREFIXES;

use super::KeyRule;

/// The host's keys that the manual offers to every plugin.
const HOST_KEYS: [&str; 12] = [
    "aedile/archived-tables/",
    "aedile/backup/lineage",
    "aedile/cluster-id",
    "aedile/earlier-configs/",
    "aedile/hold/",
    "aedile/live-configs/",
    "aedile/lost-commits/",
    "aedile/names/",
    "aedile/parked/",
    "aedile/reclaimed/",
    "aedile/standalone",
    "aedile/usage",
];

/// The one prefix of PicoMQ's that is not its catalog.
const PICOMQ_TOKENS: &str = "auth/";

/// The readable prefixes of one plugin, in order and without overlaps.
#[derive(Clone, Debug)]
pub struct ReadRule(Vec<String>);

impl ReadRule {
    /// The rule for a job with these settings.
    pub fn new(plugin: &str, settings: &JobSpec) -> Self {
        let mut granted = settings.kv_prefixes.clone();
        granted.retain(|prefix| check_prefix(prefix).is_ok());
        let writable = KeyRule::new(plugin, granted);
        let mut all = writable.prefixes();
        all.extend(HOST_KEYS);
        all.extend(
            PICOMQ_PREFIXES
                .iter()
                .filter(|prefix| **prefix != PICOMQ_TOKENS),
        );
        all.extend(
            settings
                .scopes_of(Grant::StateRead)
                .filter(|prefix| !prefix.is_empty()),
        );
        all.sort_unstable();
        // After sorting, a prefix directly precedes those it covers.
        all.dedup_by(|next, before| next.starts_with(*before));
        Self(all.into_iter().map(str::to_owned).collect())
    }

    /// Checks that the plugin may read a key.
    pub fn check(&self, plugin: &str, key: &str) -> Result<(), String> {
        if self.0.iter().any(|readable| key.starts_with(readable)) {
            return Ok(());
        }
        Err(refusal(plugin, key))
    }

    /// The prefixes that hold the readable keys below `prefix`, in order. It is an error if there are none.
    pub fn within<'a>(&'a self, plugin: &str, prefix: &'a str) -> Result<Vec<&'a str>, String> {
        let narrower = self
            .0
            .iter()
            .filter(|readable| readable.starts_with(prefix));
        let narrower: Vec<&str> = narrower.map(String::as_str).collect();
        if narrower.is_empty() {
            return self.check(plugin, prefix).map(|()| vec![prefix]);
        }
        Ok(narrower)
    }
}

fn refusal(plugin: &str, key: &str) -> String {
    // The keys of another job are likely to be needed together.
    let owner = key
        .strip_prefix(PLUGINS)
        .and_then(|rest| rest.split_once('/'));
    let prefix = owner.map_or(key, |(_, name)| &key[..key.len() - name.len()]);
    let (key, prefix) = (key.escape_debug(), prefix.escape_debug());
    format!(
        "reading `{key}` needs the grant `{grant}:{prefix}`; if the job should see those keys, give \
         it that with `--grant` or `aedile plugin grant {plugin}`",
        grant = Grant::StateRead
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rule(kv_prefixes: &[&str], grants: &[&str]) -> ReadRule {
        let owned = |texts: &[&str]| texts.iter().map(|&text| text.to_owned()).collect();
        let settings = JobSpec {
            kv_prefixes: owned(kv_prefixes),
            grants: owned(grants),
            ..JobSpec::default()
        };
        ReadRule::new("job", &settings)
    }

    #[test]
    fn other_jobs_and_tokens_need_a_grant() {
        let plain = rule(
            &["tmp/", "aedile/", ""],
            &["state", "state.read", "state.read:"],
        );
        for key in [
            "aedile/kv/job/a",
            "tmp/a",
            "topic/a",
            "/a",
            "aedile/names/status",
        ] {
            assert_eq!(plain.check("job", key), Ok(()), "{key}");
        }
        for key in [
            "aedile/kv/job2/a",
            "aedile/plugin/job2/rev/1",
            "auth/a",
            "other/a",
        ] {
            assert!(plain.check("job", key).is_err(), "{key}");
            assert!(plain.within("job", key).is_err(), "{key}");
            let granted = rule(&[], &[&format!("state.read:{}", &key[..key.len() - 1])]);
            assert_eq!(granted.check("job", key), Ok(()), "{key}");
        }
    }

    #[test]
    fn a_wider_scan_covers_only_what_is_readable() {
        let rule = rule(&["aedile/kv/a/"], &["state.read:aedile/kv/z"]);
        let within = |prefix| rule.within("job", prefix).unwrap();
        assert_eq!(
            within("aedile/kv/"),
            ["aedile/kv/a/", "aedile/kv/job/", "aedile/kv/z"]
        );
        assert_eq!(within("aedile/kv/job"), ["aedile/kv/job/"]);
        assert_eq!(within("aedile/kv/job/x"), ["aedile/kv/job/x"]);
    }
}
