//! The configurations that a job has had.

use aedile_state::State;
use serde::Deserialize;
use serde_json::{Map, Value};

use super::read::first_number;
use crate::{latest_number, revision_key};

/// The releases whose revisions count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Releases {
    /// Every release.
    All,
    /// Those before 0.2.0, whose configurations that release's checks do not bind.
    Earlier,
}

#[derive(Deserialize)]
struct Stored {
    release: Option<String>,
    config: Map<String, Value>,
    canary: u32,
    removed: bool,
}

/// The configurations that have been live, newest first.
pub fn configs(state: &State, name: &str, releases: Releases) -> Vec<Map<String, Value>> {
    let numbers = first_number(state, name)..=latest_number(state, name);
    let values = numbers.filter_map(|number| state.kv_get(&revision_key(name, number)));
    let revisions = values.filter_map(|value| serde_json::from_slice(value).ok());
    select(revisions, releases)
}

/// `revisions` are oldest first. What an older command writes after a newer one is not earlier.
fn select(revisions: impl Iterator<Item = Stored>, releases: Releases) -> Vec<Map<String, Value>> {
    let mut configs: Vec<_> = revisions
        .take_while(|revision| releases == Releases::All || revision.release.is_none())
        .filter(|revision| revision.canary == 0 && !revision.removed)
        .map(|revision| revision.config)
        .collect();
    configs.dedup();
    configs.reverse();
    configs
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each word is a configuration's only key, with `c` for a canary, `x` for a removal and `n`
    /// for a newer release.
    fn keys(history: &str, releases: Releases) -> String {
        let revisions = history.split_whitespace().map(|word| Stored {
            release: word.ends_with('n').then(String::new),
            config: Map::from_iter([(word[..1].to_owned(), Value::Null)]),
            canary: word.ends_with('c').into(),
            removed: word.ends_with('x'),
        });
        let configs = select(revisions, releases);
        configs.iter().flat_map(Map::keys).cloned().collect()
    }

    #[test]
    fn only_what_was_live_before_the_first_newer_revision_is_earlier() {
        for (history, expected) in [
            ("", ""),
            ("1n", ""),
            ("1 1 2", "21"),
            ("1 2c 3x", "1"),
            ("1 2n 3", "1"),
        ] {
            assert_eq!(keys(history, Releases::Earlier), expected, "{history}");
        }
        assert_eq!(keys("1 2n 3c 4x 5", Releases::All), "521");
    }
}
