//! Which keys of the key-value map a plugin may write.

use aedile_clock::{Mutant, mutant};
pub use aedile_control::keys::key_subject::PLUGINS;

/// The control range: Aedile's own keys.
const CONTROL: &str = "aedile/";
/// Longest key that is proposed, in bytes.
pub const MAX_KEY_BYTES: usize = 1024;

/// The rule for one plugin.
#[derive(Clone, Debug)]
pub struct KeyRule {
    own: String,
    granted: Vec<String>,
}

impl KeyRule {
    /// The plugin's own prefix, and those that the operator granted.
    pub fn new(plugin: &str, granted: Vec<String>) -> Self {
        Self {
            own: format!("{PLUGINS}{plugin}/"),
            granted,
        }
    }

    /// The writable prefixes, without overlaps.
    pub fn prefixes(&self) -> Vec<&str> {
        let granted = self.granted.iter().filter(|prefix| !prefix.is_empty());
        let mut all: Vec<&str> = granted.chain([&self.own]).map(String::as_str).collect();
        all.sort_unstable();
        // After sorting, a prefix directly precedes those it covers.
        all.dedup_by(|next, before| next.starts_with(*before));
        all
    }

    /// Checks that the plugin may write `key`.
    pub fn check(&self, key: &str) -> Result<(), String> {
        if key.len() > MAX_KEY_BYTES {
            return Err(format!(
                "a key can be at most {MAX_KEY_BYTES} bytes, got {}",
                key.len()
            ));
        }
        if below(key, &self.own) || mutant(Mutant::WritesForeignKeys) {
            return Ok(());
        }
        // Whatever was granted, the control range outside the plugins' part is
        // never writable: deployments live there.
        let control = key.starts_with(CONTROL) && !key.starts_with(PLUGINS);
        let granted = self
            .granted
            .iter()
            .filter(|prefix| !key.starts_with(CONTROL) || prefix.starts_with(PLUGINS))
            .any(|prefix| below(key, prefix));
        if granted && !control {
            return Ok(());
        }
        Err(format!(
            "the key `{}` is neither below `{}` nor below a granted prefix (`kv-prefixes`)",
            key.escape_debug(),
            self.own
        ))
    }
}

fn below(key: &str, prefix: &str) -> bool {
    !prefix.is_empty() && key.len() > prefix.len() && key.starts_with(prefix)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_and_granted_prefixes_only() {
        let rule = KeyRule::new(
            "ttl",
            vec![
                "tmp/".to_owned(),
                "a".to_owned(),
                "aedile/kv/other/".to_owned(),
                String::new(),
            ],
        );
        for allowed in ["aedile/kv/ttl/x", "tmp/x", "abc", "aedile/kv/other/x"] {
            assert_eq!(rule.check(allowed), Ok(()), "{allowed}");
        }
        for refused in [
            "aedile/kv/ttl/",
            "aedile/kv/ttl",
            "aedile/kv/ttl2/x",
            "aedile/kv/third/x",
            "aedile/plugins/x",
            "aedile/",
            "/stream",
            "tmp/",
            "",
            "z",
        ] {
            assert!(rule.check(refused).is_err(), "{refused}");
        }
        assert!(
            rule.check(&format!("tmp/{}", "x".repeat(MAX_KEY_BYTES)))
                .is_err()
        );
    }

    #[test]
    fn of_prefixes_that_overlap_the_widest_counts() {
        let granted = ["tmp/a/", "tmp/", "tmp/b", "aedile/kv/", "", "x", "tmp/"];
        let rule = KeyRule::new("ttl", granted.map(str::to_owned).to_vec());
        assert_eq!(rule.prefixes(), ["aedile/kv/", "tmp/", "x"]);
        assert_eq!(
            KeyRule::new("ttl", Vec::new()).prefixes(),
            ["aedile/kv/ttl/"]
        );
    }

    proptest::proptest! {
        /// Holds for any grant and any key.
        #[test]
        fn the_control_range_is_never_writable(
            parts in proptest::collection::vec(proptest::sample::select(PARTS), 0..6),
            prefixes in proptest::collection::vec(
                proptest::collection::vec(proptest::sample::select(PARTS), 0..4), 0..4),
        ) {
            let granted = prefixes.iter().map(|parts| parts.concat()).collect();
            let key = parts.concat();
            let rule = KeyRule::new("ttl", granted);
            if rule.check(&key).is_ok() && key.starts_with("aedile/") {
                proptest::prop_assert!(key.starts_with("aedile/kv/"), "{key:?}");
            }
        }
    }

    /// Fragments for generated keys.
    const PARTS: &[&str] = &[
        "a", "aedile", "/", "aedile/", "kv", "kv/", "ttl", "ttl/", "plugin/", "..", ".", "rev/",
        "\0", "%2f", "AEDILE/", "\u{2215}",
    ];

    #[test]
    fn no_job_may_write_the_parked_list() {
        let rule = KeyRule::new(
            "cleaner",
            vec!["aedile/parked/".to_owned(), "aedile/".to_owned()],
        );
        for key in ["aedile/parked/chunk/00000000", "aedile/parked/request/1"] {
            assert!(rule.check(key).is_err(), "{key}");
        }
    }
}
