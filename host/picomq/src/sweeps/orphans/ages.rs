//! Tracks how long each object has been an orphan. The records are in the key-value map, so
//! they survive a change of leader.
//!
//! Ages use a logical clock that advances by at most a quarter of the grace period per
//! sweep. A database clock jump or a long outage therefore cannot use up the grace period.
//! The store's clock and modification times are never used.

use std::time::Duration;

use aedile_control::model::orphan::{Age, Orphan};
use aedile_state::{Command, ObjectId, State};
use serde::{Deserialize, Serialize};

use super::cohort::{Cohort, MAX_IDS, fingerprint};
use super::inspection::{Candidate, Inspection};

const CLOCK: &str = "aedile/orphans/clock";
const SEEN: &str = "aedile/orphans/seen/";
/// The total size of the records, which leaves room for the sweep's other keys in 1 MiB. Orphans
/// that do not fit start to age when others have gone.
const MAX_BYTES: usize = 960 << 10;
/// Minimum interval between clock writes, so that frequent idle sweeps append nothing.
const TICK_MS: i64 = 60_000;

/// The logical clock for orphan ages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Clock {
    /// The logical time, in milliseconds.
    counted: i64,
    /// The database's time when it was set.
    at: i64,
}

impl Clock {
    fn read(state: &State) -> Option<Self> {
        serde_json::from_slice(state.kv_get(CLOCK)?).ok()
    }

    /// Decodes a record. An unparsable or future-dated one restarts its objects' ages.
    fn date(self, value: &[u8]) -> Option<(Cohort, Age)> {
        let cohort =
            Cohort::decode(value).filter(|cohort| (0..=self.counted).contains(&cohort.since))?;
        let age = Age {
            first_seen: cohort.first_seen,
            counted: millis(self.counted - cohort.since),
        };
        Some((cohort, age))
    }
}

/// The result of updating the ages.
#[derive(Debug, Default)]
pub struct Aged {
    /// The commands that update the records; empty if they are current.
    pub(crate) commands: Vec<Command>,
    /// Time that passed since the last sweep and was not counted.
    pub(crate) skipped: Duration,
}

impl Aged {
    /// Whether more time was skipped than the interval between clock writes explains.
    pub(crate) fn is_gap(&self) -> bool {
        self.skipped >= millis(TICK_MS)
    }
}

/// Sets the ages of `orphans`, which are sorted by id, after a complete sweep. Drops the records of
/// objects that are no longer orphans, and adds new ones unless the grace period is zero.
pub fn age(
    state: &State,
    orphans: &mut [Orphan],
    inspection: &Inspection,
    now: i64,
    grace: Duration,
) -> Aged {
    let mut aged = Aged::default();
    let before = Clock::read(state);
    let clock = advance(before, now, grace, &mut aged);
    // If the catalog catches up with an object, its grace period starts only then.
    let exempt = |id| inspection.uncommitted.contains_key(&id);
    let expendable = |ids: &[u64]| sized(ids, &inspection.expendable).map_or(0, fingerprint);

    let mut noted = 0;
    let mut is_recorded = vec![false; orphans.len()];
    for (key, value) in state.kv_scan(SEEN, None) {
        let updated = clock.date(value).and_then(|(mut cohort, age)| {
            cohort.ids.retain(|&id| {
                let found = orphans.binary_search_by_key(&id, |orphan| orphan.id.0);
                let at = match found {
                    Ok(at) if !exempt(ObjectId(id)) => at,
                    _ => return false,
                };
                // If two leaders recorded the object, use the shorter age.
                if !std::mem::replace(&mut is_recorded[at], true)
                    || orphans[at].age.counted > age.counted
                {
                    orphans[at].age = age;
                }
                true
            });
            cohort.expendable = expendable(&cohort.ids);
            cohort.encode_unless_empty()
        });
        noted += updated.as_ref().map_or(0, |value| key.len() + value.len());
        aged.commands.extend(replace(key, value, updated));
    }

    let mut new = Vec::new();
    for (orphan, _) in orphans
        .iter_mut()
        .zip(is_recorded)
        .filter(|(_, recorded)| !recorded)
    {
        orphan.age = Age {
            first_seen: now,
            counted: Duration::ZERO,
        };
        if !grace.is_zero() && !exempt(orphan.id) {
            new.push(orphan.id.0);
        }
    }
    for ids in new.chunks(MAX_IDS) {
        let key = format!("{SEEN}{now}-{}", ids[0]);
        let value = Cohort {
            first_seen: now,
            since: clock.counted,
            ids: ids.to_vec(),
            expendable: expendable(ids),
        }
        .encode();
        if noted + key.len() + value.len() > MAX_BYTES {
            tracing::warn!("too many orphans to record; some start their grace period later");
            break;
        }
        noted += key.len() + value.len();
        aged.commands.push(Command::PutKv { key, value });
    }

    match before {
        None if noted == 0 => {}
        Some(_) if noted == 0 => aged.commands.push(Command::DeleteKv {
            key: CLOCK.to_owned(),
        }),
        Some(before) if (0..TICK_MS).contains(&(now.saturating_sub(before.at))) => {}
        _ => aged.commands.push(put(CLOCK.to_owned(), &clock)),
    }
    aged
}

/// The age that a sweep at `now` would give an orphan, if an earlier one has recorded it.
pub fn age_of(state: &State, id: ObjectId, now: i64, grace: Duration) -> Option<Age> {
    let clock = advance(Clock::read(state), now, grace, &mut Aged::default());
    let cohorts = state.kv_scan(SEEN, None);
    let cohorts = cohorts.filter_map(|(_, value)| clock.date(value));
    let own = cohorts.filter(|(cohort, _)| cohort.ids.binary_search(&id.0).is_ok());
    own.map(|(_, age)| age).min_by_key(|age| age.counted)
}

/// Those of the sorted `candidates` that a sweep of any term has found expendable, sorted. If
/// one object of a record is missing or has another size, none of that record's is included.
pub(super) fn expendable(state: &State, candidates: &[Candidate]) -> Vec<Candidate> {
    let mut all = Vec::new();
    for (_, value) in state.kv_scan(SEEN, None) {
        if let Some(cohort) = Cohort::decode(value)
            && cohort.expendable != 0
            && let Some(objects) = sized(&cohort.ids, candidates)
            && fingerprint(objects.iter().copied()) == cohort.expendable
        {
            all.extend(objects);
        }
    }
    all.sort_unstable();
    all
}

/// Looks up all `ids` in the sorted `objects`.
fn sized(ids: &[u64], objects: &[Candidate]) -> Option<Vec<Candidate>> {
    let find = |id| Some(objects[objects.binary_search_by_key(id, |(id, _)| id.0).ok()?]);
    ids.iter().map(find).collect()
}

/// Advances the logical clock.
fn advance(before: Option<Clock>, now: i64, grace: Duration, aged: &mut Aged) -> Clock {
    let Some(before) = before else {
        return Clock {
            counted: 0,
            at: now,
        };
    };
    let most = i64::try_from(grace.as_millis() / 4)
        .unwrap_or(i64::MAX)
        .max(TICK_MS);
    // A clock that went back counts nothing.
    let passed = now.saturating_sub(before.at).max(0);
    let counted = passed.min(most);
    aged.skipped = millis(passed - counted);
    Clock {
        counted: before.counted.saturating_add(counted),
        at: now,
    }
}

/// Returns the commands that remove deleted objects from the records. `gone` gives their sizes.
pub(super) fn forget(state: &State, gone: impl Fn(ObjectId) -> Option<u64>) -> Vec<Command> {
    let mut commands = Vec::new();
    let mut left = false;
    for (key, value) in state.kv_scan(SEEN, None) {
        let Some(mut cohort) = Cohort::decode(value) else {
            continue;
        };
        let deleted = |&id: &u64| Some((ObjectId(id), gone(ObjectId(id))?));
        if cohort.expendable != 0 {
            let share = fingerprint(cohort.ids.iter().filter_map(deleted));
            cohort.expendable = cohort.expendable.wrapping_sub(share);
        }
        cohort.ids.retain(|id| deleted(id).is_none());
        left |= !cohort.ids.is_empty();
        commands.extend(replace(key, value, cohort.encode_unless_empty()));
    }
    if !left && state.kv_get(CLOCK).is_some() {
        commands.push(Command::DeleteKv {
            key: CLOCK.to_owned(),
        });
    }
    commands
}

/// The command that changes or removes a record, unless it stays the same.
fn replace(key: &str, old: &[u8], new: Option<Vec<u8>>) -> Option<Command> {
    let key = key.to_owned();
    match new {
        Some(value) if value == old => None,
        Some(value) => Some(Command::PutKv { key, value }),
        None => Some(Command::DeleteKv { key }),
    }
}

fn put(key: String, value: &impl Serialize) -> Command {
    Command::PutKv {
        key,
        // Numbers: this cannot fail.
        value: serde_json::to_vec(value).unwrap_or_default(),
    }
}

fn millis(count: i64) -> Duration {
    Duration::from_millis(u64::try_from(count).unwrap_or(0))
}

/// The stored records.
#[cfg(test)]
pub(crate) fn noted(state: &State) -> std::collections::BTreeMap<String, Vec<u8>> {
    state
        .kv_scan(aedile_control::model::orphan::PREFIX, None)
        .map(|(key, value)| (key.to_owned(), value.to_vec()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3_600_000;
    const DAY: Duration = Duration::from_secs(86_400);
    const START: i64 = 1_800_000_000_000;

    /// A catalog whose notes are brought up to date by sweeps.
    #[derive(Default)]
    struct Notes(State);

    struct Swept {
        ages: std::collections::BTreeMap<ObjectId, Age>,
        commands: Vec<Command>,
        skipped: Duration,
    }

    impl Notes {
        fn sweep(&mut self, ids: &[u64], now: i64, grace: Duration) -> Swept {
            let mut orphans: Vec<_> = ids.iter().map(|&id| Orphan::new(ObjectId(id), 1)).collect();
            let mut inspection = Inspection::default();
            inspection.expendable = listed(ids);
            let Aged { commands, skipped } = age(&self.0, &mut orphans, &inspection, now, grace);
            self.apply(&commands);
            let ages = orphans
                .iter()
                .map(|orphan| (orphan.id, orphan.age))
                .collect();
            Swept {
                ages,
                commands,
                skipped,
            }
        }

        fn apply(&mut self, commands: &[Command]) {
            for command in commands {
                self.0.apply(command).expect("accepted");
            }
        }
    }

    fn listed(ids: &[u64]) -> Vec<Candidate> {
        ids.iter().map(|&id| (ObjectId(id), 1)).collect()
    }

    #[test]
    fn verdicts_are_kept_while_ids_and_sizes_stay_the_same() {
        let mut notes = Notes::default();
        notes.sweep(&[1, 2, 3], START, DAY);
        notes.sweep(&[1, 2, 3, 7], START + HOUR, DAY);
        let known = |notes: &Notes, objects: &[Candidate]| expendable(&notes.0, objects);
        let mut all = listed(&[1, 2, 3, 7, 8]);
        assert_eq!(known(&notes, &all), listed(&[1, 2, 3, 7]));
        assert_eq!(known(&notes, &listed(&[1, 3, 7])), listed(&[7]));
        all[1].1 = 2;
        assert_eq!(known(&notes, &all), listed(&[7]));

        notes.apply(&forget(&notes.0, |id| (id.0 == 2).then_some(1)));
        assert_eq!(known(&notes, &listed(&[1, 3, 7])), listed(&[1, 3, 7]));
        let hours = |id| age_of(&notes.0, ObjectId(id), START + HOUR, DAY).map(|age| age.counted);
        assert_eq!(
            [1, 7, 2].map(hours),
            [Some(millis(HOUR)), Some(millis(0)), None]
        );
    }

    #[test]
    fn an_unread_orphan_ages_without_a_verdict() {
        let mut notes = Notes::default();
        let mut orphans = [Orphan::new(ObjectId(1), 1)];
        notes.apply(&age(&notes.0, &mut orphans, &Inspection::default(), START, DAY).commands);
        assert_eq!(expendable(&notes.0, &listed(&[1])), []);
        assert_eq!(hours(&notes.sweep(&[1], START + HOUR, DAY), 1), 1);
        assert_eq!(expendable(&notes.0, &listed(&[1])), listed(&[1]));
    }

    fn hours(aged: &Swept, id: u64) -> u64 {
        aged.ages[&ObjectId(id)].counted.as_secs() / 3600
    }

    #[test]
    fn ages_run_from_the_first_sweep_and_a_known_object_starts_again() {
        let mut notes = Notes::default();
        let first = notes.sweep(&[1, 2], START, DAY);
        assert_eq!((hours(&first, 1), first.commands.len()), (0, 2));
        for hour in 1..=24 {
            let aged = notes.sweep(&[1, 2, 3], START + hour * HOUR, DAY);
            assert_eq!(hours(&aged, 1), hour as u64);
            assert_eq!(hours(&aged, 3), hour as u64 - 1);
            assert_eq!(aged.ages[&ObjectId(3)].first_seen, START + HOUR);
        }
        // Being referenced during one sweep resets the age.
        notes.sweep(&[2, 3], START + 25 * HOUR, DAY);
        let aged = notes.sweep(&[1, 2, 3], START + 26 * HOUR, DAY);
        assert_eq!((hours(&aged, 1), hours(&aged, 2)), (0, 26));
        // The last record is removed with the last orphan.
        notes.sweep(&[], START + 27 * HOUR, DAY);
        assert!(noted(&notes.0).is_empty());
    }

    // quickwit#5848, icechunk#2310, icechunk#2368, datahike#885: clocks that were
    // wrong made data old.
    #[test]
    fn quickwit_5848_a_clock_that_leaps_a_month_makes_nothing_old() {
        let mut notes = Notes::default();
        notes.sweep(&[1], START, DAY);
        let month = START + 30 * 24 * HOUR;
        let aged = notes.sweep(&[1, 2], month, DAY);
        assert_eq!((hours(&aged, 1), hours(&aged, 2)), (6, 0));
        assert_eq!(aged.skipped, millis(30 * 24 * HOUR - 6 * HOUR));
        // After a backward jump the logical clock pauses, then resumes.
        let back = notes.sweep(&[1, 2], START + HOUR, DAY);
        assert_eq!(hours(&back, 1), 6);
        let on = notes.sweep(&[1, 2], START + 2 * HOUR, DAY);
        assert_eq!((hours(&on, 1), hours(&on, 2)), (7, 1));
    }

    #[test]
    fn a_sweep_that_finds_the_same_appends_nothing() {
        let mut notes = Notes::default();
        notes.sweep(&[1, 2], START, DAY);
        for ms in [0, 1, 59_999] {
            let again = notes.sweep(&[1, 2], START + ms, DAY);
            assert!(again.commands.is_empty(), "after {ms} ms");
        }
        let later = notes.sweep(&[1, 2], START + 60_000, DAY);
        assert_eq!(later.commands.len(), 1, "the clock alone");
        assert!(notes.sweep(&[], START, DAY).commands.len() == 2);
        assert!(notes.sweep(&[], START, DAY).commands.is_empty());
    }

    #[test]
    fn without_a_grace_nothing_is_noted() {
        let mut notes = Notes::default();
        let aged = notes.sweep(&[1, 2], START, Duration::ZERO);
        assert_eq!((aged.ages.len(), aged.commands.len()), (2, 0));
    }

    #[test]
    fn notes_are_chunked_and_only_the_changed_chunk_is_written_again() {
        let mut notes = Notes::default();
        let all: Vec<u64> = (0..125_000).collect();
        assert_eq!(notes.sweep(&all, START, DAY).commands.len(), 4);
        let without: Vec<u64> = all.iter().copied().filter(|&id| id != 75_000).collect();
        let aged = notes.sweep(&without, START, DAY);
        assert_eq!(aged.commands.len(), 1);
        let commands = forget(&notes.0, |id| (id.0 < 100_000).then_some(1));
        assert_eq!(commands.len(), 2);
        notes.apply(&commands);
        assert_eq!(noted(&notes.0).len(), 2, "a chunk and the clock");
        let commands = forget(&notes.0, |_| Some(1));
        notes.apply(&commands);
        assert!(noted(&notes.0).is_empty());
    }

    #[test]
    fn a_note_that_cannot_be_read_or_lies_ahead_makes_nothing_old() {
        let mut notes = Notes::default();
        notes.sweep(&[1], START, DAY);
        let ahead = Cohort {
            first_seen: 0,
            since: HOUR,
            ids: vec![2],
            expendable: 0,
        };
        let garbled = Command::PutKv {
            key: format!("{SEEN}x"),
            value: b"{\"first_seen\":0".to_vec(),
        };
        notes.apply(&[
            Command::PutKv {
                key: format!("{SEEN}y"),
                value: ahead.encode(),
            },
            garbled,
        ]);
        let aged = notes.sweep(&[1, 2, 3], START, DAY);
        for id in [1, 2, 3] {
            assert_eq!(hours(&aged, id), 0, "{id}");
        }
        assert_eq!(
            noted(&notes.0).len(),
            3,
            "both are gone, a new one is there"
        );
        // Two holders noted it: the shorter age counts.
        let twice = Cohort {
            first_seen: 5,
            since: -10 * HOUR,
            ids: vec![1],
            expendable: 0,
        };
        notes.apply(&[Command::PutKv {
            key: format!("{SEEN}z"),
            value: twice.encode(),
        }]);
        assert_eq!(hours(&notes.sweep(&[1, 2, 3], START, DAY), 1), 0);
    }

    #[test]
    fn a_million_scattered_orphans_age_together_in_a_mebibyte() {
        // One object in ten, and then one in a billion, is an orphan.
        for (spread, count, all_fit) in [(20, 1_000_000, true), (2_000_000_000, 300_000, false)] {
            let mut notes = Notes::default();
            let mut id = 0;
            let mut random = 1_u64;
            let next = |_| {
                random = random
                    .wrapping_mul(6_364_136_223_846_793_005)
                    .wrapping_add(1);
                id += 1 + (random >> 33) % spread;
                id
            };
            let ids: Vec<u64> = (0..count).map(next).collect();
            notes.sweep(&ids, START, DAY);
            let aged = notes.sweep(&ids, START + HOUR, DAY);
            assert_eq!(
                (hours(&aged, ids[0]), hours(&aged, ids[count - 1])),
                (1, all_fit.into())
            );
            let bytes: usize = noted(&notes.0)
                .iter()
                .map(|(key, value)| key.len() + value.len())
                .sum();
            assert!(bytes <= 1 << 20, "{bytes}");
        }
    }
}
