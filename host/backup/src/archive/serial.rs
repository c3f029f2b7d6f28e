//! The serial number of a standalone database's last backup.
//!
//! Such a database has no catalog that could contradict the archive, and its rows are soon truncated.
//! The number shows that it is outdated however much it has grown since, because only a database that
//! continues the archive raises it.

use aedile_state::{Command, Mode, State};

use super::file::generation;

/// The number is in the key, so that a delayed write cannot lower it.
const PREFIX: &str = "aedile/backup/serial/";

/// The first and the last number of the latest series of backups that could not be written.
const FAILED_KEY: &str = "aedile/backup/failed";

/// How many backups the database has counted.
pub fn serial(state: &State) -> u64 {
    let keys = state.kv_scan(PREFIX, None);
    let numbers = keys.filter_map(|(key, _)| key[PREFIX.len()..].parse().ok());
    numbers.max().unwrap_or(0)
}

fn failed_series(state: &State) -> Option<(u64, u64)> {
    serde_json::from_slice(state.kv_get(FAILED_KEY)?).ok()
}

/// The number of the last backup that is not known to have failed.
pub fn last_written(state: &State) -> u64 {
    match (serial(state), failed_series(state)) {
        (number, Some((first, last))) if last == number => first.saturating_sub(1),
        (number, _) => number,
    }
}

/// The command that notes that the backup of `state` could not be written, if it is standalone.
pub fn note_failure(state: &State) -> Option<Command> {
    let number = serial(state);
    let series = failed_series(state).filter(|(_, last)| last.saturating_add(1) >= number);
    let first = series.map_or(number, |(first, _)| first);
    Mode::of(state).pairs_with_store().then(|| Command::PutKv {
        key: FAILED_KEY.to_owned(),
        value: format!("[{first},{number}]").into(),
    })
}

/// The commands that must precede a backup of `state`, if it is standalone.
pub fn raise_serial(state: &State) -> Option<Vec<Command>> {
    (!Mode::of(state).has_streams()).then(|| {
        let next = Command::PutKv {
            key: format!("{PREFIX}{}", serial(state).saturating_add(1)),
            value: Vec::new(),
        };
        let former = state.kv_scan(PREFIX, None).map(|(key, _)| key.to_owned());
        let deletes = former.map(|key| Command::DeleteKv { key });
        [next].into_iter().chain(deletes).collect()
    })
}

/// Evidence that `later` has missed a backup or a restore of `earlier`.
pub(super) fn regression(earlier: &State, later: &State) -> Option<String> {
    let number = serial(earlier);
    let has_missed = serial(later) < number || generation(later) < generation(earlier);
    (number > 0 && has_missed).then(|| format!("the longer history lacks backup {number}"))
}

#[cfg(test)]
mod tests {
    use aedile_state::STANDALONE_KEY;

    use super::super::file::GENERATION_KEY;
    use super::*;

    fn applied(state: &State, commands: &[Command]) -> State {
        let mut state = state.clone();
        for command in commands {
            state.apply(command).unwrap();
        }
        state
    }

    fn with_key(state: &State, key: &str) -> State {
        let (key, value) = (key.to_owned(), b"1".to_vec());
        applied(state, &[Command::PutKv { key, value }])
    }

    #[test]
    fn failed_backups_are_not_expected_in_the_store() {
        let mut state = with_key(&State::new(), STANDALONE_KEY);
        for (fails, written) in [
            (true, 0),
            (false, 2),
            (true, 2),
            (true, 2),
            (false, 5),
            (true, 5),
        ] {
            state = applied(&state, &raise_serial(&state).unwrap());
            if fails {
                state = applied(&state, &[note_failure(&state).unwrap()]);
            }
            assert_eq!(last_written(&state), written);
        }
    }

    #[test]
    fn only_a_missed_backup_or_restore_is_a_regression() {
        assert_eq!(raise_serial(&State::new()), None);
        let new = with_key(&State::new(), STANDALONE_KEY);
        let raise = raise_serial(&new).unwrap();
        let first = applied(&new, &raise);
        let second = applied(&first, &raise_serial(&first).unwrap());
        assert_eq!(second.kv_scan(PREFIX, None).count(), 1);
        assert_eq!(regression(&first, &second), None);
        assert!(regression(&second, &first).is_some());

        let after_delayed_write = applied(&second, &raise);
        assert_eq!(regression(&second, &after_delayed_write), None);
        let restored = with_key(&first, GENERATION_KEY);
        assert!(regression(&restored, &second).is_some());
    }
}
