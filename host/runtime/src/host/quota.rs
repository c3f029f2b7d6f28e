//! Limits a plugin's share of the replicated state, which every node keeps in memory.

use std::collections::HashMap;

use aedile_state::State;

/// A plugin's key-value quota during one tick, in bytes of keys and values.
///
/// Writes are [taken](Self::take) before they are proposed, and [settled](Self::settle) once
/// their result is known.
#[derive(Debug)]
pub(crate) struct KvQuota {
    limit: u64,
    /// An upper bound on the current usage, computed on the first write.
    held: Option<u64>,
    /// The size that `held` includes for each key written in this tick.
    sizes: HashMap<String, u64>,
    /// The largest size that each key can have after any part of the unsettled writes.
    unsettled: HashMap<String, u64>,
}

/// A change to a key.
#[derive(Clone, Copy, Debug)]
pub(super) enum Write<'a> {
    Put(&'a [u8]),
    PutIfAbsent(&'a [u8]),
    Delete,
}

fn size(key: &str, value: &[u8]) -> u64 {
    (key.len() + value.len()) as u64
}

fn stored_size(state: &State, key: &str) -> u64 {
    state.kv_get(key).map_or(0, |value| size(key, value))
}

impl KvQuota {
    pub(crate) fn new(limit: u64) -> Self {
        Self {
            limit,
            held: None,
            sizes: HashMap::new(),
            unsettled: HashMap::new(),
        }
    }

    /// Accounts for a write. `state` is the tick's view. A change that cannot increase usage is
    /// always allowed, even over the quota.
    ///
    /// # Errors
    /// Returns a message for the plugin if the write could exceed the quota.
    pub(super) fn take(
        &mut self,
        state: &State,
        prefixes: &[&str],
        key: &str,
        write: Write<'_>,
    ) -> Result<(), String> {
        let held = *self.held.get_or_insert_with(|| {
            let entries = prefixes
                .iter()
                .flat_map(|prefix| state.kv_scan(prefix, None));
            entries.map(|(key, value)| size(key, value)).sum()
        });
        let before = self.sizes.get(key).copied();
        let before = before.unwrap_or_else(|| stored_size(state, key));
        let wanted = match write {
            Write::Put(value) => size(key, value),
            // Only the log decides whether the key is absent.
            Write::PutIfAbsent(value) => size(key, value).max(before),
            Write::Delete => 0,
        };
        let after = (held + wanted).saturating_sub(before);
        if wanted > before && after > self.limit {
            return Err(format!(
                "this write would grow the job's keys from {held} to {after} bytes, over the \
                 limit of {}; remove unused keys or raise the limit `kv-bytes`",
                self.limit
            ));
        }
        self.held = Some(after);
        self.sizes.insert(key.to_owned(), wanted);
        let largest = self.unsettled.entry(key.to_owned()).or_insert(before);
        *largest = wanted.max(*largest);
        Ok(())
    }

    /// Corrects the writes taken since the last call. `result` is a state that includes them
    /// all. Without one, any of them may be lost or still commit.
    pub(super) fn settle(&mut self, result: Option<&State>) {
        for (key, largest) in self.unsettled.drain() {
            let size = result.map_or(largest, |state| stored_size(state, &key));
            let assumed = self.sizes.insert(key, size).unwrap_or(0);
            self.held = self.held.map(|held| (held + size).saturating_sub(assumed));
        }
    }
}

#[cfg(test)]
mod tests {
    use aedile_state::Command;

    use super::Write::{Delete, Put, PutIfAbsent};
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
            let taken = quota.take(&state, OWN, key, Put(&value));
            taken.map_err(|text| assert!(text.contains("`kv-bytes`"), "{text}"))
        };
        assert_eq!(take("own/b", 45), Ok(()));
        assert_eq!(take("own/c", 0), Err(()), "a key counts too");
        assert_eq!(take("own/b", 45), Ok(()), "the same again");
        assert_eq!(take("own/b", 46), Err(()));
        assert_eq!(take("own/a", 35), Ok(()));
        assert_eq!(take("own/c", 5), Ok(()));
        assert_eq!(take("own/c", 6), Err(()));
        assert_eq!(quota.take(&state, OWN, "own/b", Delete), Ok(()));
        assert_eq!(quota.take(&state, OWN, "own/d", Put(&[0; 45])), Ok(()));
        assert!(quota.take(&state, OWN, "own/d", Put(&[0; 46])).is_err());
    }

    #[test]
    fn usage_over_the_quota_can_shrink() {
        let state = state(&[("own/a", 1000)]);
        let mut quota = KvQuota::new(100);
        assert!(quota.take(&state, OWN, "own/b", Put(b"")).is_err());
        assert_eq!(quota.take(&state, OWN, "own/a", Put(&[0; 900])), Ok(()));
        assert!(quota.take(&state, OWN, "own/a", Put(&[0; 901])).is_err());
    }

    #[test]
    fn a_conditional_put_counts_even_if_the_view_has_the_key() {
        let view = state(&[("own/a", 0), ("own/b", 0)]);
        let mut quota = KvQuota::new(100);
        for (key, fits) in [("own/a", true), ("own/b", false)] {
            assert_eq!(quota.take(&view, OWN, key, Delete), Ok(()));
            let taken = quota.take(&view, OWN, key, PutIfAbsent(&[0; 60]));
            assert_eq!(taken.is_ok(), fits, "{key}");
        }
    }

    #[test]
    fn a_conditional_put_frees_nothing_and_is_refunded_if_it_is_redundant() {
        let view = state(&[("own/a", 55)]);
        let mut quota = KvQuota::new(100);
        assert_eq!(quota.take(&view, OWN, "own/a", PutIfAbsent(b"")), Ok(()));
        assert!(quota.take(&view, OWN, "own/b", Put(&[0; 36])).is_err());
        let larger = PutIfAbsent(&[0; 95]);
        assert_eq!(quota.take(&view, OWN, "own/a", larger), Ok(()));
        quota.settle(Some(&view));
        assert_eq!(quota.take(&view, OWN, "own/b", Put(&[0; 35])), Ok(()));
    }

    #[test]
    fn a_delete_frees_space_only_if_it_is_known_to_have_committed() {
        let view = state(&[("own/a", 55)]);
        for (result, fits) in [
            (None, false),
            (Some(&view), false),
            (Some(&state(&[])), true),
        ] {
            let mut quota = KvQuota::new(100);
            assert_eq!(quota.take(&view, OWN, "own/a", Delete), Ok(()));
            quota.settle(result);
            let taken = quota.take(&view, OWN, "own/b", Put(&[0; 55]));
            assert_eq!(taken.is_ok(), fits);
        }
    }
}
