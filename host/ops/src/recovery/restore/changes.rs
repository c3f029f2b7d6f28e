//! How a restored state differs from the current one. This module does no I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use aedile_control as control;
use aedile_control::{Builtin, Versions, hold};
use aedile_engine::Manifest;
use aedile_guard::PLUGIN_KEYS;
use aedile_state::{Registry, State, StreamId};
use serde::Serialize;

use super::plugins::{self, PluginChange};
use super::report::RestoredStream;
use super::revived::Revived;
use super::sources::{SetAside, Sources};
use crate::inspect::in_force;
use crate::recovery::offsets;

/// The grants with which a plugin can repeat what `--at` undoes.
const REMOVING_GRANTS: [&str; 5] = [
    "commands.trim-stream",
    "commands.delete-stream",
    "commands.delete-kv",
    "streams.delete",
    "streams.delete-at",
];

/// How a restore changes the current state.
#[derive(Debug, Default, Serialize)]
pub struct Changes {
    /// The records that can no longer be read afterwards.
    pub dropped: Vec<StreamRecords>,
    /// The records that clients wrote to a fork, by its own stream ids. They are set aside. Without
    /// versions of the write-ahead log, this can include copies of restored records.
    pub dropped_from_fork: Vec<StreamRecords>,
    /// The offsets that get fillers.
    pub filled: Vec<StreamRecords>,
    /// The records that had been trimmed or deleted.
    pub returned: Vec<StreamRecords>,
    /// The streams that get another name.
    pub names: Vec<NameChange>,
    /// The plugins whose module or settings change.
    pub plugins: Vec<PluginChange>,
    /// For each plugin, how many of its keys are set back, added or removed.
    pub plugin_keys: BTreeMap<String, u64>,
    /// The same for the keys that belong neither to PicoMQ nor to one plugin.
    pub other_keys: u64,
    /// The streams whose idempotent HTTP producers must start a new epoch.
    pub producers: Vec<ProducerReset>,
    /// The plugins whose last change was made on a fork, and is undone.
    pub reverted_plugins: Vec<String>,
    /// The targets of the holds that only a fork has.
    pub released_holds: Vec<String>,
    /// The ids of the requested runs that wait for an operator afterwards.
    pub suspended_runs: Vec<String>,
    /// After going back in time: the enabled plugins that could trim or delete again.
    pub may_repeat: Vec<String>,
}

/// A number of records of one stream.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct StreamRecords {
    /// The stream's id.
    pub stream: u64,
    /// Its name, if that is known.
    pub name: Option<String>,
    /// The number of records.
    pub records: u64,
}

/// A stream's name in the current state and in the restored one.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct NameChange {
    /// The stream's id.
    pub stream: u64,
    /// Its name now.
    pub before: Option<String>,
    /// Its name afterwards.
    pub after: Option<String>,
}

impl NameChange {
    fn new(id: StreamId, before: Option<&str>, after: Option<&str>) -> Self {
        Self {
            stream: id.0,
            before: before.map(str::to_owned),
            after: after.map(str::to_owned),
        }
    }
}

/// A stream with records that its producers' stored state may not include.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct ProducerReset {
    /// The stream's id.
    pub stream: u64,
    /// Its name.
    pub name: Option<String>,
    /// The affected producers that are known. Any that began later are affected too.
    pub producers: Vec<String>,
}

/// The states that are compared.
pub(super) struct States<'a> {
    /// The database's or, without one, the last backup's.
    pub(super) current: &'a State,
    /// The newest of the restored history.
    pub(super) newest: &'a State,
    /// A fork's, if that is known.
    pub(super) fork: Option<&'a State>,
    pub(super) restored: &'a State,
}

/// The number of offsets in `ranges` that are not in `except`.
fn count(ranges: &[Range<u64>], except: &[Range<u64>]) -> u64 {
    uncovered(except.iter()) - uncovered(ranges.iter().chain(except))
}

fn uncovered<'a>(ranges: impl Iterator<Item = &'a Range<u64>>) -> u64 {
    let gaps = offsets::gaps(0..u64::MAX, ranges.cloned());
    gaps.iter().map(|gap| gap.end - gap.start).sum()
}

impl StreamRecords {
    /// `None` without records.
    fn new(stream: u64, name: Option<&str>, records: u64) -> Option<Self> {
        if records == 0 {
            return None;
        }
        Some(Self {
            stream,
            name: name.map(str::to_owned),
            records,
        })
    }
}

impl Changes {
    /// Compares records, names and keys. Returns the number of records that are set aside.
    pub(super) fn compare(
        &mut self,
        states: &States<'_>,
        streams: &[RestoredStream],
        set_aside: &SetAside,
    ) -> u64 {
        let fork_names = states.fork.map(Registry::of).unwrap_or_default();
        for (&id, ranges) in &set_aside.foreign {
            let records = StreamRecords::new(id.0, fork_names.name(id), count(ranges, &[]));
            self.dropped_from_fork.extend(records);
        }
        let mut total = self
            .dropped_from_fork
            .iter()
            .map(|dropped| dropped.records)
            .sum();
        for stream in streams {
            let late = set_aside.own.get(&StreamId(stream.id));
            total += self.compare_records(stream, states.newest, late.map_or(&[], Vec::as_slice));
        }
        self.compare_names(states);
        self.compare_keys(states);
        self.plugins = plugins::compare(states.current, states.restored);
        if let Some(fork) = states.fork {
            self.compare_decisions(fork, states.restored);
        }
        total
    }

    /// Lists the records of streams that are deleted again. Returns how many are newer than the deletion.
    pub(super) fn drop_revived(&mut self, revived: &[Revived], streams: &Sources) -> u64 {
        let mut new = 0;
        for Revived {
            row,
            name,
            first_new,
        } in revived
        {
            let stored_end = streams.get(row.id).map_or(0, |sources| sources.end);
            let end = row.end_offset.max(stored_end);
            let records = end.saturating_sub(row.start_offset);
            self.dropped
                .extend(StreamRecords::new(row.id.0, name.as_deref(), records));
            new += end.saturating_sub(*first_new);
        }
        new
    }

    /// Returns how many of the `late` offsets are dropped.
    fn compare_records(
        &mut self,
        stream: &RestoredStream,
        newest: &State,
        late: &[Range<u64>],
    ) -> u64 {
        let (id, name) = (StreamId(stream.id), stream.name.as_deref());
        let readable = stream.readable.start..stream.readable.end;
        let gaps: Vec<_> = stream.gaps.iter().map(|gap| gap.start..gap.end).collect();
        let kept = offsets::gaps(readable.clone(), gaps.iter().cloned());
        let kept: Vec<_> = kept.iter().map(|range| range.start..range.end).collect();
        let removed_end = match newest.stream(id) {
            Some(row) => row.start_offset,
            None if id < newest.next_stream_id() => u64::MAX,
            None => 0,
        };
        let (removed, remaining) = (0..removed_end, removed_end..u64::MAX);
        let trimmed = newest
            .stream(id)
            .map(|row| row.start_offset..readable.start);
        let accounted: Vec<_> = kept.iter().cloned().chain([removed]).collect();
        let dropped: Vec<_> = late.iter().cloned().chain(trimmed).collect();
        let records = |number| StreamRecords::new(id.0, name, number);
        self.dropped.extend(records(count(&dropped, &accounted)));
        self.filled.extend(records(count(&[readable], &kept)));
        self.returned.extend(records(count(&kept, &[remaining])));
        count(late, &accounted)
    }

    fn compare_names(&mut self, states: &States<'_>) {
        let (before, after) = (Registry::of(states.current), Registry::of(states.restored));
        let ids = BTreeSet::from_iter(before.iter().chain(after.iter()).map(|(id, _)| id));
        let is_fork = states
            .fork
            .is_some_and(|fork| std::ptr::eq(fork, states.current));
        for id in ids {
            let (old, new) = (before.name(id), after.name(id));
            if is_fork {
                // A fork has given the same ids to other streams.
                let removed = old.filter(|stream| !Registry::contains(states.restored, stream));
                let added = new.filter(|stream| !Registry::contains(states.current, stream));
                self.names
                    .extend(removed.map(|_| NameChange::new(id, old, None)));
                self.names
                    .extend(added.map(|_| NameChange::new(id, None, new)));
            } else if old != new {
                self.names.push(NameChange::new(id, old, new));
            }
        }
    }

    fn compare_decisions(&mut self, fork: &State, restored: &State) {
        let changed_at = |state, name: &str| Some(control::latest(state, name)?.ok()?.record.at_ms);
        for name in control::names(fork) {
            if changed_at(fork, &name) > changed_at(restored, &name) {
                self.reverted_plugins.push(name.to_string());
            }
        }
        let targets =
            |state| BTreeSet::from_iter(hold::holds(state).into_iter().map(|hold| hold.target));
        let (before, after) = (targets(fork), targets(restored));
        self.released_holds = before.difference(&after).map(ToString::to_string).collect();
    }

    fn compare_keys(
        &mut self,
        States {
            current, restored, ..
        }: &States<'_>,
    ) {
        let changed =
            (current.kv_scan("", None)).filter(|&(key, value)| restored.kv_get(key) != Some(value));
        let added = (restored.kv_scan("", None)).filter(|(key, _)| current.kv_get(key).is_none());
        for (key, _) in changed.chain(added) {
            match key
                .strip_prefix(PLUGIN_KEYS)
                .and_then(|rest| rest.split_once('/'))
            {
                Some((plugin, _)) => *self.plugin_keys.entry(plugin.to_owned()).or_default() += 1,
                None if key.starts_with("aedile/") || Registry::is_picomq_key(key) => {}
                None => self.other_keys += 1,
            }
        }
    }
}

/// The enabled plugins that can trim or delete. `builtins` have the nodes' own settings.
pub(super) fn removing_plugins(state: &State, builtins: &[Builtin]) -> Vec<String> {
    let mut builtins = in_force::builtins(builtins, &[], state);
    builtins.retain(|builtin| {
        let removes =
            |manifest: Manifest| REMOVING_GRANTS.iter().any(|grant| manifest.requests(grant));
        builtin.settings.enabled && Manifest::of_module(&builtin.bytes).is_ok_and(removes)
    });
    let mut names = BTreeSet::from_iter(builtins.into_iter().map(|builtin| builtin.name));
    for name in control::names(state) {
        let Versions {
            live, candidate, ..
        } = Versions::of(state, &name, None);
        let mut records = live
            .into_iter()
            .chain(candidate)
            .map(|revision| revision.record);
        let removes = |grant: &String| REMOVING_GRANTS.contains(&grant.as_str());
        if records.any(|record| {
            record.spec.enabled && !record.removed && record.spec.grants.iter().any(removes)
        }) {
            names.insert(name.to_string());
        }
    }
    names.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_are_counted_once() {
        assert_eq!(count(&[0..10, 5..20, 30..31], &[]), 21);
        assert_eq!(count(&[0..10, 5..20], &[8..12, 19..u64::MAX]), 15);
    }
}
