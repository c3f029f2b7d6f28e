//! Limits a plugin's share of the replicated state, which every node keeps in memory.

use std::collections::HashMap;

use aedile_state::State;

/// A plugin's key-value quota during one tick, in bytes of keys and values.
#[derive(Debug)]
pub(crate) struct KvQuota {
    limit: u64,
    /// Current usage, computed on the first write.
    held: Option<u64>,
    /// The sizes written in this tick, so that rewriting a key counts once.
    put: HashMap<String, u64>,
}

impl KvQuota {
    pub(crate) fn new(limit: u64) -> Self {
        Self {
            limit,
            held: None,
            put: HashMap::new(),
        }
    }

    /// Accounts for a write, or for a delete if `value` is `None`. A change that does not
    /// increase usage is always allowed, even over the quota.
    ///
    /// # Errors
    /// Returns a message for the plugin if the write would exceed the quota.
    pub(super) fn take(
        &mut self,
        state: &State,
        prefixes: &[&str],
        key: &str,
        value: Option<&[u8]>,
    ) -> Result<(), String> {
        let size = |key: &str, value: &[u8]| (key.len() + value.len()) as u64;
        let held = self.held.unwrap_or_else(|| {
            let mut held = 0_u64;
            for prefix in prefixes {
                let entries = state.kv_scan(prefix, None);
                held += entries.map(|(key, value)| size(key, value)).sum::<u64>();
            }
            held
        });
        let before = match self.put.get(key) {
            Some(&size) => size,
            None => state.kv_get(key).map_or(0, |value| size(key, value)),
        };
        let wanted = value.map_or(0, |value| size(key, value));
        let after = (held + wanted).saturating_sub(before);
        self.held = Some(held);
        if wanted > before && after > self.limit {
            return Err(format!(
                "this write would grow the plugin's keys from {held} to {after} bytes, over the \
                 limit of {}; remove unused keys or raise the limit `kv-bytes`",
                self.limit
            ));
        }
        self.held = Some(after);
        self.put.insert(key.to_owned(), wanted);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use aedile_state::Command;

    use super::*;

    const OWN: &[&str] = &["own/"];

    fn state(entries: &[(&str, usize)]) -> State {
        let mut state = State::default();
        for &(key, length) in entries {
            let _ = state.apply(&Command::PutKv {
                key: key.to_owned(),
                value: vec![0; length],
            });
        }
        state
    }

    #[test]
    fn only_what_grows_beyond_the_limit_is_refused() {
        // 5 + 45 bytes of its own; another's do not count.
        let state = state(&[("own/a", 45), ("other", 1000)]);
        let mut quota = KvQuota::new(100);
        let mut take = |key: &str, length: usize| {
            let value = vec![0; length];
            let taken = quota.take(&state, OWN, key, Some(&value));
            taken.map_err(|text| assert!(text.contains("`kv-bytes`"), "{text}"))
        };
        assert_eq!(take("own/b", 45), Ok(()));
        assert_eq!(take("own/c", 0), Err(()), "a key counts too");
        assert_eq!(take("own/b", 45), Ok(()), "the same again");
        assert_eq!(take("own/b", 46), Err(()));
        assert_eq!(take("own/a", 35), Ok(()));
        assert_eq!(take("own/c", 5), Ok(()));
        assert_eq!(take("own/c", 6), Err(()));
        assert_eq!(quota.take(&state, OWN, "own/b", None), Ok(()));
        assert_eq!(quota.take(&state, OWN, "own/d", Some(&[0; 45])), Ok(()));
        assert!(quota.take(&state, OWN, "own/d", Some(&[0; 46])).is_err());
    }

    #[test]
    fn usage_over_the_quota_can_shrink() {
        let state = state(&[("own/a", 1000)]);
        let mut quota = KvQuota::new(100);
        assert!(quota.take(&state, OWN, "own/b", Some(b"")).is_err());
        assert_eq!(quota.take(&state, OWN, "own/a", Some(&[0; 900])), Ok(()));
        assert!(quota.take(&state, OWN, "own/a", Some(&[0; 901])).is_err());
    }
}
