//! What a plugin's keys hold in the replicated state, which every node has in memory.

use std::collections::HashMap;

use aedile_state::State;

/// The room that a plugin's keys have, as one tick sees it. Counts keys and values,
/// in bytes.
#[derive(Debug)]
pub(crate) struct KvQuota {
    limit: u64,
    /// What the keys hold; not counted before the first put.
    held: Option<u64>,
    /// What this tick put, by key, so that writing one again counts once.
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

    /// Take the room for a value below one of `prefixes`, or give back that of a key
    /// that goes. What does not grow is never refused: too much is there already, and
    /// this does not add to it.
    ///
    /// # Errors
    /// What is wrong and what to do, for the plugin.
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
                "its keys hold {held} bytes in the replicated state, and this would make it \
                 {after}; at most {} are allowed: remove keys that are no longer needed, or have \
                 the operator raise the limit `kv-bytes`",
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
        let mut room = KvQuota::new(100);
        let mut take = |key: &str, length: usize| {
            let value = vec![0; length];
            let taken = room.take(&state, OWN, key, Some(&value));
            taken.map_err(|text| assert!(text.contains("`kv-bytes`"), "{text}"))
        };
        assert_eq!(take("own/b", 45), Ok(()));
        assert_eq!(take("own/c", 0), Err(()), "a key counts too");
        assert_eq!(take("own/b", 45), Ok(()), "the same again");
        assert_eq!(take("own/b", 46), Err(()));
        assert_eq!(take("own/a", 35), Ok(()));
        assert_eq!(take("own/c", 5), Ok(()));
        assert_eq!(take("own/c", 6), Err(()));
        assert_eq!(room.take(&state, OWN, "own/b", None), Ok(()));
        assert_eq!(room.take(&state, OWN, "own/d", Some(&[0; 45])), Ok(()));
        assert!(room.take(&state, OWN, "own/d", Some(&[0; 46])).is_err());
    }

    #[test]
    fn what_is_too_much_already_may_shrink() {
        let state = state(&[("own/a", 1000)]);
        let mut room = KvQuota::new(100);
        assert!(room.take(&state, OWN, "own/b", Some(b"")).is_err());
        assert_eq!(room.take(&state, OWN, "own/a", Some(&[0; 900])), Ok(()));
        assert!(room.take(&state, OWN, "own/a", Some(&[0; 901])).is_err());
    }
}
